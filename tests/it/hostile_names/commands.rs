//! Every command meets hostile names: in its arguments, and in a cluster that is full of them.

use std::{collections::BTreeSet, fs, process::Output};

use reqwest::Method;
use serde_json::Value;
use tempfile::TempDir;

use self::Expected::{Advises, Quiet, Shows};
use super::{
    FILE_NAME, MARK, NAME, arguments_of, assert_harmless, encoded, has_intact_names, submit,
};
use crate::{
    backup::commands::command,
    harness::{Server, eventually, run},
    help::commands_below,
    s3_client::Caller,
    site::LIMIT,
};

/// What a command does with the names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Expected {
    /// It need not print any.
    Quiet,
    Shows,
    /// It advises a command that contains one.
    Advises,
}

/// Each command, and its arguments. [`World::run`] replaces the words in capitals.
const COMMANDS: &[(&str, &str, Expected)] = &[
    ("backup create", "-- BACKUP", Shows),
    ("backup generations", "-- BACKUP", Shows),
    ("backup mirror", "--once -- MIRROR", Shows),
    ("backup restore-cluster", "--at=99 -- BACKUP", Advises),
    ("backup retire", "-- FILE", Quiet),
    ("backup serve", "--at=99 -- BACKUP", Advises),
    ("backup verify", "-- BACKUP", Shows),
    ("benchmark", "--collection=FILE", Shows),
    ("changes", "--once --changes-token-file=FILE", Shows),
    ("check", "-- FILE", Shows),
    ("cluster accept-copy", "-- FILE", Shows),
    ("cluster balance", "--dry-run", Quiet),
    ("cluster drain", "-- FILE", Shows),
    ("cluster events", "", Shows),
    ("cluster finalize-upgrade", "", Quiet),
    ("cluster forget", "-- FILE", Shows),
    ("cluster maintenance", "--for=0s -- FILE", Shows),
    ("cluster masters add", "-- FILE", Shows),
    ("cluster masters list", "", Quiet),
    ("cluster masters remove", "-- FILE", Shows),
    ("cluster masters transfer", "--to=FILE", Shows),
    ("cluster new-secret", "-- NEW", Shows),
    ("cluster prepare-stop", "--timeout=1s -- FILE", Shows),
    ("cluster recover", "--survivor=FILE", Shows),
    ("cluster set-replication", "-- FILE", Shows),
    ("cluster wait", "--timeout=1s", Quiet),
    ("collection delete", "-- NAME", Shows),
    ("collection list", "", Shows),
    ("collection replication", "-- FILE 000", Shows),
    ("completions", "-- FILE", Shows),
    ("delete", "-- FILE", Shows),
    ("export", "--to=NEW -- FILE", Shows),
    ("get", "FID --output=FILE/NAME", Shows),
    ("import-ec", "--to=NEW -- FILE", Shows),
    ("lookup", "-- FILE", Shows),
    ("ls", "", Shows),
    ("man", "-- FILE/NAME", Shows),
    ("master", "--dir=FILE", Shows),
    ("minio", "server --address=FILE data", Shows),
    ("put", "--replication=000 -- FILE", Shows),
    ("restore", "s3://bucket/FILE --from=BACKUP", Advises),
    ("s3", "--s3-key-file=FILE", Shows),
    ("s3 apply", "-- FILE", Shows),
    ("s3 can-i", "--user=FILE s3:GetObject bucket/FILE", Shows),
    ("s3 catalog migrate", "--to=FILE", Shows),
    ("s3 catalog prune", "", Quiet),
    ("s3 catalog replace", "--with=FILE", Shows),
    ("s3 catalog status", "", Quiet),
    ("s3 catalog test", "-- FILE", Shows),
    ("s3 check", "", Quiet),
    ("s3 confirm-clock", "", Quiet),
    ("s3 dialect", "-- FILE", Shows),
    ("s3 env", "--endpoint=http://127.0.0.1/NAME", Advises),
    ("s3 group add", "-- FILE", Shows),
    ("s3 group add-user", "-- FILE NAME", Shows),
    ("s3 group delete", "-- FILE", Shows),
    ("s3 group disable", "-- FILE", Shows),
    ("s3 group enable", "-- FILE", Shows),
    ("s3 group list", "", Quiet),
    ("s3 group remove-user", "-- FILE NAME", Shows),
    ("s3 import", "-- FILE NAME", Shows),
    ("s3 key add", "--bucket=FILE", Shows),
    ("s3 key delete", "-- FILE", Shows),
    ("s3 key list", "", Shows),
    ("s3 key rotate", "-- FILE", Shows),
    ("s3 master-key add", "--key-file=NEW", Shows),
    ("s3 master-key list", "--forget=FILE", Quiet),
    ("s3 policy attach", "--user=NAME -- FILE", Shows),
    ("s3 policy delete", "-- FILE", Shows),
    ("s3 policy detach", "--user=NAME -- FILE", Shows),
    ("s3 policy list", "", Quiet),
    ("s3 policy set", "-- NAME FILE", Shows),
    ("s3 provider delete", "-- FILE", Shows),
    ("s3 provider list", "", Quiet),
    ("s3 provider set", "-- FILE", Shows),
    ("s3 purge", "", Quiet),
    ("s3 rebuild", "--into-bucket=FILE", Quiet),
    ("s3 replication check", "-- FILE", Shows),
    ("s3 role delete", "-- FILE", Shows),
    ("s3 role list", "", Quiet),
    ("s3 role set", "-- FILE", Shows),
    ("s3 set-quota", "--size=1GB -- FILE", Quiet),
    ("s3 target add", "--webhook=FILE -- NAME", Quiet),
    ("s3 target list", "", Quiet),
    ("s3 target pause", "-- FILE", Shows),
    ("s3 target remove", "-- FILE", Shows),
    ("s3 target resume", "-- FILE", Shows),
    ("s3 target test", "-- FILE", Shows),
    ("s3 usage", "-- FILE", Quiet),
    ("s3 user add", "-- FILE", Shows),
    ("s3 user delete", "-- FILE", Shows),
    ("s3 user delete-policy", "--name=NAME -- FILE", Shows),
    ("s3 user disable", "-- FILE", Shows),
    ("s3 user enable", "-- FILE", Shows),
    ("s3 user list", "", Quiet),
    ("s3 user set-policy", "--bucket=NAME -- FILE", Shows),
    ("server", "--dir=FILE", Shows),
    ("status", "--verbose", Advises),
    ("undelete", "-- FILE", Shows),
    ("volume", "--dir=FILE", Shows),
    ("volume decode", "-- FILE", Shows),
    ("volume delete", "VOLUME", Quiet),
    ("volume encode", "-- FILE", Shows),
    ("volume move", "VOLUME --from=FILE --to=NAME", Shows),
    ("volume repair", "VOLUME --from=FILE", Shows),
    ("volume restore", "VOLUME --at=99 --from=BACKUP", Advises),
    ("volume scrub", "", Quiet),
    ("volume shards", "", Quiet),
    ("volume show", "VOLUME", Shows),
    ("volume vacuum", "", Quiet),
];

/// A server with hostile names of a rack, a collection, a file and an object, and a directory with a
/// file and a backup of such names.
struct World {
    server: Server,
    dir: TempDir,
    fid: String,
}

impl World {
    fn with_a_file() -> Self {
        let builder = Server::builder().flag("--default-replication=001");
        let server = builder.flag(format!("--rack={FILE_NAME}")).start();
        let fid = submit(&server, NAME);
        let world = Self { server, dir: tempfile::tempdir().unwrap(), fid };
        fs::write(world.dir.path().join(FILE_NAME), "text").unwrap();
        world
    }

    fn new() -> Self {
        let world = Self::with_a_file();
        world.succeed("collection replication", "s3 000 --yes");
        let root = Caller::of(&world.server);
        root.put("/bucket", Vec::new());
        let versioning =
            "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
        root.put("/bucket?versioning=", versioning.into());
        let object = format!("/bucket/{}", encoded(FILE_NAME).replace("%2D", "-"));
        root.put(&object, b"an object".to_vec());
        assert_eq!(root.send(Method::DELETE, &object, &[], Vec::new()).status, 204);
        world.succeed("backup create", "-- BACKUP");
        eventually("the advice to replicate", LIMIT, || {
            world.succeed("status", "").contains("REPLICATION_BELOW_DEFAULT").then_some(())
        });
        world
    }

    fn run(&self, words: &str, arguments: &str) -> Output {
        let volume = self.fid.split(',').next().unwrap();
        let fill = |argument: &str| {
            argument
                .replace("FID", &self.fid)
                .replace("VOLUME", volume)
                .replace("BACKUP", "FILE.backup")
                .replace("MIRROR", "FILE.mirror")
                .replace("NEW", &format!("FILE.{}", words.replace(' ', "-")))
                .replace("FILE", FILE_NAME)
                .replace("NAME", NAME)
        };
        let arguments = arguments.split_whitespace().map(fill);
        run(command(&self.server, words).args(arguments).current_dir(&self.dir))
    }

    #[track_caller]
    fn succeed(&self, words: &str, arguments: &str) -> String {
        let output = self.run(words, arguments);
        assert!(output.status.success(), "{words}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Checks what a command has printed, and returns what it did with the names.
fn observe(output: Output) -> Expected {
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_harmless(&text);
    let quoted =
        text.match_indices("`dulse ").filter_map(|(at, _)| text[at + 1..].split('`').next());
    let advised = quoted.chain(text.lines().filter(|line| line.starts_with("export ")));
    if advised.filter(|command| command.contains(MARK) && has_intact_names(command)).count() > 0 {
        Advises
    } else if text.contains(MARK) {
        Shows
    } else {
        Quiet
    }
}

#[test]
fn every_command_has_a_row() {
    let rows: BTreeSet<String> = COMMANDS.iter().map(|(words, ..)| (*words).to_owned()).collect();
    let unmatched = &rows ^ &commands_below("");
    assert!(unmatched.is_empty(), "add or remove the rows of {unmatched:?}");
}

#[test]
#[ignore = "scenario"]
fn scenario_every_command_escapes_names_and_quotes_them_in_its_advice() {
    let world = World::new();
    let mut surprises = Vec::new();
    for (words, arguments, expected) in COMMANDS {
        let output = world.run(words, arguments);
        let observed = observe(output.clone());
        if observed != *expected && *expected != Quiet {
            surprises.push(format!("{words}: {observed:?} instead of {expected:?}: {output:?}"));
        }
    }
    assert!(surprises.is_empty(), "{}", surprises.join("\n"));
    assert_harmless(&(world.server.stdout() + &world.server.stderr()));
}

#[test]
fn json_has_the_exact_names_and_a_download_the_exact_bytes() {
    let world = World::with_a_file();
    assert_harmless(&world.succeed("ls", ""));
    let listed: Value = serde_json::from_str(&world.succeed("ls", "--json")).unwrap();
    assert_eq!(listed["collection"], NAME);
    assert!(FILE_NAME.ends_with(listed["name"].as_str().unwrap()), "{listed}");
    fs::write(world.dir.path().join(FILE_NAME), FILE_NAME).unwrap();
    let stored = world.succeed("put", "--json --replication=000 -- FILE");
    assert_harmless(&stored);
    let stored: Value = serde_json::from_str(&stored).unwrap();
    assert_eq!(stored["path"], FILE_NAME);
    assert_eq!(
        world.succeed("get", &format!("{} -o -", stored["fid"].as_str().unwrap())),
        FILE_NAME
    );
}

#[test]
fn a_log_escapes_a_path_and_quotes_it_in_its_advice() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join(FILE_NAME);
    fs::write(&secret, "a secret that others can read".replace(' ', "_").repeat(2)).unwrap();
    fs::set_permissions(&secret, std::os::unix::fs::PermissionsExt::from_mode(0o644)).unwrap();
    let secret = secret.to_str().unwrap();
    let log = Server::builder().flag(format!("--cluster-secret-file={secret}")).start().stderr();
    assert_harmless(&log);
    let advice = log.split('`').find(|it| it.starts_with("chmod ")).expect(&log);
    assert_eq!(arguments_of(advice), ["600", secret]);
}
