//! Every command survives a standard output that nobody reads, and with `--json` prints only JSON.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, PipeWriter, Write},
    path::Path,
    process::{Child, Command, ExitStatus, Stdio},
    time::Duration,
};

use reqwest::Method;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tempfile::TempDir;

use self::Ending::{Fails, Finishes, Serves, Stops};
use crate::{
    backup::commands::command,
    harness::{Server, dulse, eventually, free_port},
    help::{commands_below, help_of},
    http::attempt,
    masters::submit,
    needles::stopped_server,
    s3_client::Caller,
};

/// A command that takes longer is broken, however slow the machine.
const LIMIT: Duration = Duration::from_secs(120);
/// The exit code of a program that SIGPIPE has ended.
const CLOSED_PIPE: i32 = 141;

/// How a command ends if its standard output is a closed pipe.
#[derive(Clone, Copy, Debug)]
enum Ending {
    /// The command stops at its first output, with [`CLOSED_PIPE`].
    Stops,
    /// The command does its work, and exits with 0.
    Finishes,
    /// The command exits with 1, and its message has this text. Most such commands need more than
    /// one healthy server to succeed.
    Fails(&'static str),
    /// The command runs a server, which responds on the port `PROBED` until it is stopped.
    Serves,
}

/// Each command with its arguments, in the order in which they run. [`World::expand`] replaces the
/// words in capitals.
const COMMANDS: &[(&str, &str, Ending)] = &[
    ("completions", "bash", Stops),
    ("man", ".", Finishes),
    ("put", "policy.json --collection=pictures", Stops),
    ("get", "FID", Stops),
    ("delete", "FID", Finishes),
    ("undelete", "DELETED", Finishes),
    ("ls", "", Stops),
    ("ls", "--deleted", Stops),
    ("lookup", "FID", Stops),
    ("changes", "--once --changes-token-file=token", Stops),
    ("status", "", Stops),
    ("minio", "collection list", Stops),
    ("benchmark", "--count=2", Fails("cannot write standard output")),
    ("backup create", "backup --name=nightly", Finishes),
    ("backup generations", "backup", Stops),
    ("backup verify", "backup", Stops),
    ("backup serve", "backup", Fails("cannot print the access key")),
    ("backup mirror", "mirror --once", Finishes),
    ("backup restore-cluster", "backup", Fails("S3 data of its own")),
    ("backup retire", "nightly", Stops),
    ("restore", "s3://photos --from=backup", Finishes),
    ("check", "STOPPED", Stops),
    ("export", "STOPPED --to=exported", Stops),
    ("import-ec", "shards --to=imported", Finishes),
    ("cluster wait", "--timeout=100s", Finishes),
    ("cluster events", "", Stops),
    ("cluster masters list", "", Stops),
    ("cluster masters add", "MASTER", Stops),
    ("cluster masters remove", "MASTER", Fails("it is the leader")),
    ("cluster masters transfer", "", Fails("this is the only master")),
    ("cluster maintenance", "SERVER --for=0s", Stops),
    ("cluster balance", "--dry-run", Stops),
    ("cluster drain", "SERVER --cancel", Stops),
    ("cluster forget", "SERVER", Fails("while it is running")),
    ("cluster accept-copy", "SERVER", Fails("nothing to accept")),
    ("cluster set-replication", "000", Stops),
    ("cluster recover", "--from=PORTS --dry-run", Stops),
    ("cluster finalize-upgrade", "", Stops),
    ("cluster new-secret", "cluster.secret", Finishes),
    ("collection list", "", Stops),
    ("collection replication", "pictures 000", Stops),
    ("collection delete", "pictures", Stops),
    ("volume show", "VOLUME", Stops),
    ("volume scrub", "", Stops),
    ("volume vacuum", "", Stops),
    ("volume vacuum", "--erase", Stops),
    ("volume repair", "VOLUME", Stops),
    ("volume shards", "", Stops),
    ("volume encode", "VOLUME", Fails("failure domains")),
    ("volume decode", "VOLUME", Stops),
    ("volume move", "VOLUME --to=SERVER", Stops),
    ("volume delete", "VOLUME", Stops),
    ("volume restore", "VOLUME --from=backup", Fails("has a replica")),
    ("s3 env", "--endpoint=ENDPOINT", Finishes),
    ("s3 apply", "s3.toml", Finishes),
    ("s3 dialect", "", Finishes),
    ("s3 usage", "", Finishes),
    ("s3 set-quota", "photos --size=1GB", Finishes),
    (
        "s3 import",
        "ENDPOINT photos --to=copy --source-access-key=ROOT --source-secret-key-file=root",
        Finishes,
    ),
    ("s3 user add", "app", Finishes),
    ("s3 user set-policy", "app policy.json", Finishes),
    ("s3 user list", "", Finishes),
    ("s3 can-i", "--user=app s3:GetObject photos/cat", Finishes),
    ("s3 user delete-policy", "app", Finishes),
    ("s3 user disable", "app", Finishes),
    ("s3 user enable", "app", Finishes),
    ("s3 key add", "", Finishes),
    ("s3 key list", "", Finishes),
    ("s3 key rotate", "KEY", Finishes),
    ("s3 key delete", "KEY", Finishes),
    ("s3 group add", "staff", Finishes),
    ("s3 group add-user", "staff app", Finishes),
    ("s3 group list", "", Finishes),
    ("s3 group remove-user", "staff app", Finishes),
    ("s3 group disable", "staff", Finishes),
    ("s3 group enable", "staff", Finishes),
    ("s3 policy set", "mine policy.json", Finishes),
    ("s3 policy attach", "mine --group=staff", Finishes),
    ("s3 policy list", "", Finishes),
    ("s3 policy detach", "mine --group=staff", Finishes),
    ("s3 policy delete", "mine", Finishes),
    ("s3 group delete", "staff", Finishes),
    ("s3 role set", "ci --trust=trust.json", Finishes),
    ("s3 role list", "", Finishes),
    ("s3 role delete", "ci", Finishes),
    ("s3 provider set", "https://SERVER --audience=dulse", Finishes),
    ("s3 provider list", "", Finishes),
    ("s3 provider delete", "https://SERVER", Finishes),
    ("s3 user delete", "app", Finishes),
    ("s3 target add", "hook --webhook=ENDPOINT", Finishes),
    ("s3 target list", "", Finishes),
    ("s3 target test", "hook", Fails("the webhook responded")),
    ("s3 target pause", "hook", Finishes),
    ("s3 target resume", "hook", Finishes),
    ("s3 target remove", "hook", Finishes),
    ("s3 replication check", "photos", Fails("no replication configuration")),
    ("s3 master-key add", "--key-file=keys", Finishes),
    ("s3 master-key list", "", Finishes),
    ("s3 catalog status", "", Finishes),
    ("s3 catalog migrate", "--abort", Finishes),
    ("s3 catalog prune", "", Fails("needs the database")),
    ("s3 catalog replace", "--with=embedded", Fails("add --yes")),
    (
        "s3 catalog test",
        "--catalog-url=postgres://dulse@127.0.0.1:FREE/dulse",
        Fails("is unavailable"),
    ),
    ("s3 check", "", Finishes),
    ("s3 rebuild", "", Finishes),
    ("s3 purge", "", Finishes),
    ("s3 confirm-clock", "", Fails("nothing was changed")),
    ("s3 confirm-clock", "--yes", Finishes),
    ("cluster prepare-stop", "SERVER", Finishes),
    ("s3", "--s3-port=PROBED", Serves),
    ("volume", "--dir=volume --port=PROBED --cluster-port=FREE", Serves),
    ("master", "--dir=master --port=PROBED --cluster-port=FREE", Serves),
    (
        "server",
        "--dir=server --master-port=FREE --master-cluster-port=FREE --volume-port=PROBED \
         --volume-cluster-port=FREE --s3-port=FREE",
        Serves,
    ),
];

const FILES: [(&str, &str); 4] = [
    ("token", "the-token-of-the-change-feed"),
    ("s3.toml", "[[buckets]]\nname = 'copy'"),
    (
        "policy.json",
        r#"{"Version": "2012-10-17",
            "Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}}"#,
    ),
    (
        "trust.json",
        r#"{"Version": "2012-10-17",
            "Statement": {"Effect": "Allow", "Principal": {"AWS": "app"}, "Action": "sts:AssumeRole"}}"#,
    ),
];

/// A server with a file and an object, and the directory in which the commands run.
struct World {
    server: Server,
    /// The offline commands read the directory of this server.
    stopped: Server,
    dir: TempDir,
    volume: String,
    root_key: String,
}

impl World {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let (stopped, _) = stopped_server();
        write_shards(&stopped, &dir.path().join("shards"));
        for (name, text) in FILES {
            fs::write(dir.path().join(name), text).unwrap();
        }
        let token = format!("--changes-token-file={}", dir.path().join("token").display());
        // The rows about the catalog expect the embedded one, even where other tests use PostgreSQL.
        let server = Server::builder().flag(token).env("DULSE_CATALOG_URL", "").start();
        let fid = submit(&server.master_url(), "a file");
        let volume = fid.split(',').next().unwrap().to_owned();
        let root = Caller::of(&server);
        root.put("/photos", Vec::new());
        root.put("/photos/cat", b"an object".to_vec());

        let mut world = Self { server, stopped, dir, volume, root_key: String::new() };
        let key = world.json_of("s3 key list");
        world.root_key = key["access_key"].as_str().unwrap().to_owned();
        fs::write(world.dir.path().join("root"), key["secret_key"].as_str().unwrap()).unwrap();
        world
    }

    fn command(&self, words: &str) -> Command {
        let mut command = command(&self.server, words);
        command.current_dir(&self.dir);
        command
    }

    /// Runs a command that must succeed and print one JSON value.
    fn json_of(&self, words: &str) -> Value {
        let (ended, stdout) = run_with_output(self.command(words).arg("--json"));
        assert!(ended.status.success(), "{words}: {ended:?}");
        serde_json::from_str(&stdout).unwrap()
    }

    /// The command of a row. Each call has its own fids, keys and free ports.
    fn expand(&self, words: &str, arguments: &str, probed: u16) -> Command {
        let new_fid = || submit(&self.server.master_url(), "a file");
        let deleted_fid = || {
            let fid = new_fid();
            self.json_of(&format!("delete {fid}"));
            fid
        };
        let new_key = || self.json_of("s3 key add")["access_key"].as_str().unwrap().to_owned();
        let values: [(&str, &dyn Fn() -> String); 12] = [
            ("FID", &new_fid),
            ("DELETED", &deleted_fid),
            ("KEY", &new_key),
            ("ROOT", &|| self.root_key.clone()),
            ("VOLUME", &|| self.volume.clone()),
            ("MASTER", &|| self.server.master_address()),
            ("SERVER", &|| self.server.volume_url().replace("http://", "")),
            ("PORTS", &|| self.server.volume_address()),
            ("ENDPOINT", &|| self.server.s3_url()),
            ("STOPPED", &|| self.stopped.dir().display().to_string()),
            ("FREE", &|| free_port().to_string()),
            ("PROBED", &|| probed.to_string()),
        ];
        let expand = |argument: &str| match values.iter().find(|it| argument.contains(it.0)) {
            Some((name, value)) => argument.replace(name, &value()),
            None => argument.to_owned(),
        };
        let mut command = self.command(words);
        command.args(arguments.split_whitespace().map(expand));
        command
    }

    /// Runs a row with a closed pipe, and describes an ending other than the expected one.
    fn check_closed_pipe(&self, words: &str, arguments: &str, ending: Ending) -> Option<String> {
        let probed = free_port();
        let running = Running::start(&mut self.expand(words, arguments, probed), closed_pipe());
        let ended =
            if let Serves = ending { running.stop_once_ready(probed) } else { running.wait() };
        let is_expected = match ending {
            Stops => ended.status.code() == Some(CLOSED_PIPE),
            Finishes | Serves => ended.status.success(),
            Fails(text) => ended.status.code() == Some(1) && ended.stderr.contains(text),
        };
        let is_right = is_expected && !ended.stderr.contains("panicked");
        (!is_right).then(|| format!("{words} {arguments}: expected {ending:?}, got {ended:?}"))
    }

    /// Runs a row with `--json`, and describes a wrong exit code, or output that is not JSON lines.
    fn check_json(&self, words: &str, arguments: &str, ending: Ending) -> Option<String> {
        let (ended, stdout) = run_with_output(self.expand(words, arguments, 0).arg("--json"));
        let may_fail = matches!(ending, Fails(_));
        let is_expected = ended.status.success() || (may_fail && ended.status.code() == Some(1));
        let is_json = stdout.lines().all(|line| serde_json::from_str::<Value>(line).is_ok());
        let is_right = is_expected && is_json && !ended.stderr.contains("panicked");
        (!is_right).then(|| format!("{words} {arguments} --json: {ended:?} after {stdout:?}"))
    }
}

/// Writes the largest volume of a stopped server as SeaweedFS's 1+1 code, whose shards are the volume
/// file itself, padded to a whole block.
fn write_shards(stopped: &Server, dir: &Path) {
    let files = fs::read_dir(stopped.dir()).unwrap().map(|entry| entry.unwrap().path());
    let dats = files.filter(|path| path.extension().is_some_and(|it| it == "dat"));
    let dat = dats.max_by_key(|dat| fs::metadata(dat).unwrap().len()).unwrap();
    let mut shard = fs::read(&dat).unwrap();
    shard.resize(1 << 20, 0);
    let idx = fs::read(dat.with_extension("idx")).unwrap();
    let mut rows: Vec<&[u8]> = idx.chunks(16).collect();
    rows.sort_unstable();

    fs::create_dir(dir).unwrap();
    fs::write(dir.join("7.ec01"), shard).unwrap();
    fs::write(dir.join("7.ecx"), rows.concat()).unwrap();
    let vif = r#"{"ecShardConfig": {"dataShards": 1, "parityShards": 1}}"#;
    fs::write(dir.join("7.vif"), vif).unwrap();
}

/// A running command. Dropping it kills it.
struct Running {
    child: Child,
    description: String,
    stderr: tempfile::NamedTempFile,
}

#[derive(Debug)]
struct Ended {
    status: ExitStatus,
    stderr: String,
}

impl Running {
    fn start(command: &mut Command, stdout: impl Into<Stdio>) -> Self {
        let stderr = tempfile::NamedTempFile::new().unwrap();
        command.stdin(Stdio::null()).stdout(stdout).stderr(stderr.reopen().unwrap());
        Self { child: command.spawn().unwrap(), description: format!("{command:?}"), stderr }
    }

    fn wait(mut self) -> Ended {
        let status = eventually(&self.description, LIMIT, || self.child.try_wait().unwrap());
        Ended { status, stderr: fs::read_to_string(&self.stderr).unwrap() }
    }

    /// Stops a server once it reports on `port` that it is ready, unless it has ended by itself.
    fn stop_once_ready(mut self, port: u16) -> Ended {
        let url = format!("http://127.0.0.1:{port}/readyz");
        let is_ready = eventually(&self.description, LIMIT, || {
            if self.child.try_wait().unwrap().is_some() {
                return Some(false);
            }
            let answer = attempt(Method::GET, &url, &[], Vec::new()).ok()?;
            (answer.status == 200).then_some(true)
        });
        if is_ready {
            kill_process(Pid::from_child(&self.child), Signal::TERM).unwrap();
        }
        self.wait()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn run_with_output(command: &mut Command) -> (Ended, String) {
    let stdout = tempfile::NamedTempFile::new().unwrap();
    let ended = Running::start(command, File::create(&stdout).unwrap()).wait();
    (ended, fs::read_to_string(&stdout).unwrap())
}

/// A pipe without a reader.
fn closed_pipe() -> PipeWriter {
    let (reader, mut writer) = io::pipe().unwrap();
    drop(reader);
    // A process that another test is starting has a copy of the reader, until it runs its program.
    eventually("the end of the reader", LIMIT, || writer.write(b"x").err());
    writer
}

fn has_json_flag(words: &str) -> bool {
    help_of(words).lines().any(|line| line.starts_with("      --json"))
}

#[test]
fn every_command_has_a_row() {
    let rows: BTreeSet<String> = COMMANDS.iter().map(|(words, ..)| (*words).to_owned()).collect();
    let unmatched = &rows ^ &commands_below("");
    assert!(unmatched.is_empty(), "add or remove the rows of {unmatched:?}");
}

#[test]
#[ignore = "scenario"]
fn scenario_every_command_survives_a_closed_pipe_and_prints_only_json_with_that_flag() {
    let world = World::new();
    let mut surprises = Vec::new();
    let mut json_rows = 0;
    for &(words, arguments, ending) in COMMANDS {
        surprises.extend(world.check_closed_pipe(words, arguments, ending));
        if has_json_flag(words) {
            json_rows += 1;
            surprises.extend(world.check_json(words, arguments, ending));
        }
    }
    assert!(surprises.is_empty(), "{}", surprises.join("\n"));
    assert!(json_rows > 0, "the help of no command lists --json");
}

#[test]
#[cfg(target_os = "linux")]
fn a_command_whose_output_is_lost_on_a_full_disk_fails() {
    let server = Server::builder().start();
    for words in ["s3 key list", "s3 key add", "collection list"] {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let ended = Running::start(&mut command(&server, words), full).wait();
        let has_cause = ended.stderr.contains("cannot write standard output");
        assert!(ended.status.code() == Some(1) && has_cause, "{words}: {ended:?}");
    }
}

#[test]
fn help_and_errors_keep_their_exit_codes_if_both_outputs_are_closed_pipes() {
    let dir = tempfile::tempdir().unwrap();
    for (line, code) in [
        ("--help", 0),
        ("--version", 0),
        ("s3 key add -h", 0),
        ("completions zsh", CLOSED_PIPE),
        ("no-such-command", 2),
        ("check missing", 1),
        ("s3 master-key add --key-file=keys", 0),
    ] {
        let mut command = dulse();
        command.args(line.split(' ')).current_dir(&dir);
        let status = command.stdout(closed_pipe()).stderr(closed_pipe()).status().unwrap();
        assert_eq!(status.code(), Some(code), "{line}");
    }
}
