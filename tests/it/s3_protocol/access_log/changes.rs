//! Changes that no request makes: those of commands, declarations and lifecycle rules.

use std::{fs, path::PathBuf, time::Duration};

use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    harness::{Server, ServerBuilder, dulse, eventually, run},
    http::get,
    masters::{Addresses, ready},
    s3_client::Caller,
};

const LIMIT: Duration = Duration::from_secs(30);
const SECRET: &str = "hunter2hunter2";
const POLICY: &str = r#"{"Version": "2012-10-17",
    "Statement": {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}}"#;
const TRUST: &str = r#"{"Version": "2012-10-17",
    "Statement": {"Effect": "Allow", "Principal": {"AWS": "app"}, "Action": "sts:AssumeRole"}}"#;
const DECLARATION: &str = "[[users]]\nname = 'declared'\nsecret-key-file = 'secret'\n\
    [[buckets]]\nname = 'declared'\nlifecycle = [{ Status = 'Enabled', Filter = { Prefix = 'tmp/' }, \
    Expiration = { Date = '2020-01-01T00:00:00Z' } }]";

/// The commands that change S3: each with its arguments, and with a change that its line must list.
const CHANGING: &[(&str, &str, &str)] = &[
    ("s3 apply", "s3.toml", "create bucket declared"),
    ("s3 set-quota", "declared --size=1GB", "update bucket declared"),
    ("s3 user add", "app", "create user app"),
    ("s3 user set-policy", "app policy.json", "update user app"),
    ("s3 user delete-policy", "app", "update user app"),
    ("s3 user disable", "app", "update user app"),
    ("s3 user enable", "app", "update user app"),
    ("s3 key add", "--user=app", "create access_key DULSE"),
    ("s3 key rotate", "declared", "update access_key declared"),
    ("s3 key delete", "declared", "delete access_key declared"),
    ("s3 group add", "staff", "create group staff"),
    ("s3 group add-user", "staff app", "update user app"),
    ("s3 group remove-user", "staff app", "update user app"),
    ("s3 group disable", "staff", "update group staff"),
    ("s3 group enable", "staff", "update group staff"),
    ("s3 policy set", "mine policy.json", "create policy mine"),
    ("s3 policy attach", "mine --group=staff", "update group staff"),
    ("s3 policy detach", "mine --group=staff", "update group staff"),
    ("s3 policy delete", "mine", "delete policy mine"),
    ("s3 group delete", "staff", "delete group staff"),
    ("s3 role set", "ci --trust=trust.json", "create role ci"),
    ("s3 role delete", "ci", "delete role ci"),
    ("s3 provider set", "https://id.test --audience=a", "create provider id.test"),
    ("s3 provider delete", "https://id.test", "delete provider id.test"),
    ("s3 user delete", "app", "delete user app"),
    ("s3 target add", "hook --webhook={s3}/?{secret} --token-file=secret", "create target hook"),
    ("s3 target pause", "hook", "update target hook"),
    ("s3 target resume", "hook", "update target hook"),
    ("s3 target remove", "hook", "delete target hook"),
    (
        "s3 import",
        "{s3} source --to=declared --source-access-key={key} --source-secret-key-file=root",
        "create object declared",
    ),
    ("restore", "s3://source --to=restored --from=backup", "create bucket restored"),
    ("s3 dialect", "minio --yes", "create dialect"),
    ("s3 purge", "--yes", "update catalog"),
    ("s3 confirm-clock", "--yes", "update catalog"),
    ("s3 rebuild", "", "update catalog"),
];
/// Destructive commands, each with the end of its event.
const DESTRUCTIVE: &[(&str, &str, &str)] = &[
    ("s3 purge", "--yes", "purge the S3 quarantine"),
    ("volume delete", "{volume} --yes", "delete volume {volume}"),
    ("collection delete", "logs --yes", "delete collection \"logs\""),
    ("cluster set-replication", "000 --yes", "set the default replication to 000"),
];
/// Commands that change something only after a loss or an upgrade, which one healthy server cannot show.
const AFTER_A_LOSS: &str = "backup restore-cluster, cluster accept-copy, cluster finalize-upgrade, \
    cluster forget, cluster masters remove, cluster recover, s3 catalog prune, s3 catalog replace, s3 check, \
    s3 master-key list, volume repair";
/// Commands that change no object, setting or identity, and give up no data.
const HARMLESS: &str = "backup create, backup generations, backup mirror, backup retire, backup serve, \
    backup verify, cluster balance, cluster drain, cluster events, cluster maintenance, cluster masters add, \
    cluster masters list, cluster masters transfer, cluster new-secret, cluster prepare-stop, \
    cluster wait, collection list, collection replication, s3 can-i, \
    s3 catalog migrate, s3 catalog status, s3 catalog test, s3 env, s3 group list, s3 key list, s3 master-key add, \
    s3 policy list, s3 provider list, s3 replication check, s3 role list, s3 target list, s3 target test, s3 usage, \
    s3 user list, volume decode, volume encode, volume move, volume restore, volume scrub, volume shards, \
    volume show, volume vacuum";

/// A server with an access log, and the files that its commands read.
struct Site {
    server: Server,
    dir: TempDir,
}

impl Site {
    fn start(configure: impl FnOnce(ServerBuilder, PathBuf) -> ServerBuilder) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let files = [
            ("secret", SECRET),
            ("policy.json", POLICY),
            ("trust.json", TRUST),
            ("s3.toml", DECLARATION),
        ];
        files.iter().for_each(|(name, text)| fs::write(dir.path().join(name), text).unwrap());
        let log = format!("--s3-access-log={}", dir.path().join("access.log").display());
        let server = configure(Server::builder().flag(log), dir.path().to_owned()).start();
        Self { server, dir }
    }

    /// Runs a command and returns its output, as an error if it fails.
    fn run(&self, words: &str) -> Result<String, String> {
        let mut command = dulse();
        command.args(words.split_whitespace()).args(["--master", &self.server.master_address()]);
        let output = run(command.current_dir(self.dir.path()).env("SUDO_USER", "alice"));
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        if output.status.success() { Ok(text) } else { Err(text) }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.dir.path().join("access.log")).unwrap()
    }

    /// Waits for a line with this operation, and with a change that begins with these words.
    fn line(&self, operation: &str, change: &str) -> Value {
        let is_meant = |listed: &Value| {
            let words =
                ["action", "kind", "name", "bucket", "key"].map(|name| listed[name].as_str());
            words.into_iter().flatten().collect::<Vec<_>>().join(" ").starts_with(change)
        };
        eventually(&format!("{change} by {operation}"), LIMIT, || {
            let log = self.log();
            let mut lines = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            lines.rfind(|line| {
                line["operation"] == operation
                    && line["changes"].as_array().is_some_and(|all| all.iter().any(is_meant))
            })
        })
    }
}

#[test]
fn every_command_is_known_to_be_logged_or_harmless() {
    let dir = tempfile::tempdir().unwrap();
    assert!(run(dulse().arg("man").arg(dir.path())).status.success());
    let known = CHANGING.iter().chain(DESTRUCTIVE).map(|(command, ..)| *command);
    let known = known.chain(AFTER_A_LOSS.split(", ")).chain(HARMLESS.split(", "));
    let known: Vec<String> = known.map(|it| format!("dulse-{}.1", it.replace(' ', "-"))).collect();
    let mut commands = 0;
    for page in fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
        let name = page.file_name().into_string().unwrap();
        let groups =
            ["dulse-backup-", "dulse-s3-", "dulse-cluster-", "dulse-volume-", "dulse-collection-"];
        let is_group = fs::read_to_string(page.path()).unwrap().contains(".SH SUBCOMMANDS");
        if groups.iter().any(|group| name.starts_with(group)) && !is_group {
            assert!(known.contains(&name), "{name}: add this command to a list in {}", file!());
            commands += 1;
        }
    }
    assert!(commands > CHANGING.len(), "{commands} commands");
}

#[test]
#[ignore = "scenario"]
fn scenario_every_change_by_a_command_has_a_line_and_every_destructive_one_an_event() {
    let site = Site::start(|builder, _| builder);
    let root = Caller::of(&site.server);
    root.put("/source", Vec::new());
    root.put("/source/a", b"text".to_vec());
    fs::write(site.dir.path().join("root"), &root.secret_key).unwrap();
    site.run("backup create backup").unwrap();
    site.run("put secret --collection=logs").unwrap();
    let fid = site.run("put secret --collection=other").unwrap();
    let fill = |text: &str| {
        let text = text.replace("{s3}", &site.server.s3_url()).replace("{key}", &root.access_key);
        text.replace("{secret}", SECRET).replace("{volume}", fid.split(',').next().unwrap())
    };
    for (command, arguments, change) in CHANGING {
        let printed = site.run(&format!("{command} {}", fill(arguments))).unwrap();
        assert!(!printed.contains("access log"), "{printed}");
        let line = site.line(&format!("dulse {command}"), change);
        assert_eq!(json!([line["source"], line["status"]]), json!(["command", 200]), "{line}");
    }
    let log = site.log() + &site.server.stderr();
    assert!(!log.contains(SECRET) && !log.contains(&root.secret_key));

    site.run("collection delete logs").unwrap_err();
    site.run("volume delete 999 --yes").unwrap_err();
    assert!(!site.run("cluster events").unwrap().contains("delete"));
    for (command, arguments, event) in DESTRUCTIVE {
        site.run(&format!("{command} {}", fill(arguments))).unwrap();
        let events = site.run("cluster events").unwrap();
        assert!(events.contains(&format!("carried out: {}\n", fill(event))), "{events}");
    }
}

#[test]
fn a_new_administrator_is_logged_and_a_command_takes_its_permission_away() {
    let site = Site::start(|builder, _| builder.flag("--s3-buckets=documents"));
    site.run("s3 user add wiki --bucket=* --right=all").unwrap();
    let line = site.line("dulse s3 user add", "create user wiki");
    assert_eq!(line["changes"][0]["values"], json!({"rights": [["*", "all"]]}));
    assert!(line["user"].as_str().unwrap().starts_with("alice@"), "{line}");
    assert!(site.server.stderr().contains("create user \"wiki\""));

    let refusal = site.run("s3 user set-policy wiki --bucket=documents --right=read").unwrap_err();
    assert!(refusal.contains("on every bucket"), "{refusal}");
    for (command, permissions, may_read, may_write) in [
        ("delete-policy wiki --bucket=*", "no permissions", false, false),
        (
            "set-policy wiki --bucket=documents,b-2 --right=write",
            "b-2:write documents:write",
            true,
            true,
        ),
        (
            "set-policy wiki --bucket=documents --right=read",
            "b-2:write documents:read",
            true,
            false,
        ),
        ("delete-policy wiki --bucket=documents,b-2", "no permissions", false, false),
    ] {
        assert_eq!(site.run(&format!("s3 user {command}")), Ok(format!("wiki  {permissions}\n")));
        let may = |request: &str| site.run(&format!("s3 can-i --user=wiki {request}")).is_ok();
        let verdicts = ["GetObject documents/a", "PutObject documents/a", "CreateBucket new"];
        assert_eq!(verdicts.map(may), [may_read, may_write, false], "{command}");
    }
    let refusal = site.run("s3 user delete-policy wiki --bucket=documents").unwrap_err();
    assert!(refusal.contains("no built-in permission"), "{refusal}");
    site.run("s3 user set-policy wiki policy.json --bucket=documents").unwrap_err();

    let added = site.run("s3 key add").unwrap();
    let tenant = added.split_whitespace().next().unwrap();
    let refusal = site.run(&format!("s3 user set-policy {tenant} --bucket=documents")).unwrap_err();
    assert!(refusal.contains("its own buckets"), "{refusal}");
}

#[test]
#[ignore = "scenario"]
fn scenario_declarations_and_lifecycle_rules_get_lines_with_the_fields_of_a_request() {
    let site = Site::start(|builder, dir| {
        let file = dir.join("s3.toml");
        builder.flag(format!("--s3-apply={}", file.display())).env("DULSE_S3_GC_GRACE", "1s")
    });
    let root = Caller::of(&site.server);
    assert_eq!(root.send(Method::PUT, "/declared/tmp/a", &[], Vec::new()).status, 200);
    let request = site.line("PutObject", "create object declared tmp/a");
    let declaration = site.line("ApplyDeclaration", "create access_key declared");
    let expiry = site.line("ApplyLifecycleRule", "delete object declared tmp/a");
    let sources = json!([request["source"], declaration["source"], expiry["source"]]);
    assert_eq!(sources, json!([null, "declaration", "lifecycle"]));
    assert_eq!(json!([expiry["bucket"], expiry["key"]]), json!(["declared", "tmp/a"]));
    for (name, value) in request.as_object().unwrap() {
        for other in [&declaration, &expiry].map(|line| line.get(name).unwrap()) {
            let is_optional = ["remote", "principal", "user"].contains(&&**name);
            let is_same_type = std::mem::discriminant(other) == std::mem::discriminant(value);
            assert!(is_same_type || (is_optional && other.is_null()), "{name}: {other}");
        }
    }
    assert!(!site.log().contains(SECRET));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_line_waits_for_the_gateway_that_logs_and_an_event_reaches_every_master() {
    let dir = tempfile::tempdir().unwrap();
    let log = format!("--s3-access-log={}", dir.path().join("access.log").display());
    let addresses = Addresses::choose();
    let starting = vec![addresses.both(0, &[&log]), addresses.both(1, &[]), addresses.both(2, &[])];
    let mut servers = ready(starting);
    addresses.leader(&[0, 1, 2]);
    let site = Site { server: servers.remove(1), dir };
    site.run("cluster wait").unwrap();
    site.run("s3 purge --yes").unwrap();
    for n in 0..3 {
        let events = get(&format!("{}/cluster/events?kinds=all", addresses.url(n))).text();
        assert!(events.contains("carried out: purge"), "master {n}: {events}");
    }
    site.line("dulse s3 purge", "update catalog");

    assert!(servers[0].terminate().success());
    addresses.leader(&[1, 2]);
    let printed = site.run("s3 user add late").unwrap();
    assert!(printed.contains("may lack") && printed.contains("create user \"late\""), "{printed}");
    servers[0].restart();
    site.line("dulse s3 user add", "create user late");

    let (port, cluster_port) = addresses.ports[0];
    site.run(&format!("cluster masters remove 127.0.0.1:{port}.{cluster_port}")).unwrap();
    let events = get(&format!("{}/cluster/events?kinds=all", addresses.url(2))).text();
    assert!(events.contains("carried out: remove master"), "{events}");
}
