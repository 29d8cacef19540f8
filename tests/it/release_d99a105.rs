//! Data that the release d99a105 wrote opens whole, and no upgrade step moves a volume.
//!
//! `tests/fixtures/write_clusters.py` packs each store with the responses of the release.

use std::{collections::BTreeMap, fs, path::Path, process::Command, thread::sleep, time::Duration};

use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    harness::{Role, Server, ServerBuilder, dulse, eventually, run},
    http::{Answer, attempt, get, send},
    masters::{ready, submit},
    s3_client::{Caller, xml_content},
};

const LIMIT: Duration = Duration::from_secs(90);
const RELEASE_LEVEL: u64 = 2;
/// The planners run many times meanwhile. `scripts/check s3-upgrade` watches for longer.
const WATCH: Duration = Duration::from_secs(3);
/// On a busy machine, a server that starts late must not count as lost.
const REPAIR_DELAY: &str = "--repair-delay=10m";

#[derive(Deserialize)]
struct Expected {
    /// The arguments of each process, with paths relative to the archive's root.
    commands: Vec<Vec<String>>,
    /// The content of each fid, or none if it was deleted.
    files: BTreeMap<String, Option<String>>,
    /// By user.
    keys: BTreeMap<String, Value>,
    /// The lines of `dulse s3 users --json`.
    users: Vec<Value>,
    exchanges: Vec<Exchange>,
    volumes: BTreeMap<u64, Placement>,
}

/// An S3 request without a body, and its response.
#[derive(Deserialize)]
struct Exchange {
    /// None for an anonymous request.
    user: Option<String>,
    method: String,
    target: String,
    request_headers: BTreeMap<String, String>,
    status: u16,
    headers: BTreeMap<String, String>,
    /// None for an error.
    body: Option<String>,
}

/// Servers are named by their ids.
#[derive(Deserialize, PartialEq, Debug)]
struct Placement {
    replication: String,
    code: Option<String>,
    replicas: Vec<String>,
    shards: Vec<String>,
}

#[test]
fn a_server_with_several_disks_opens_whole_and_stays_in_place() {
    upgrade("several-disks");
}

#[test]
fn a_cluster_opens_whole_and_stays_in_place() {
    upgrade("cluster");
}

fn unpack(name: &str) -> (TempDir, Expected) {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/d99a105");
    let (archive, scratch) =
        (fixtures.join(format!("{name}.tar.gz")), tempfile::tempdir().unwrap());
    let unpacked = run(Command::new("tar").arg("-xzf").arg(archive).current_dir(&scratch));
    assert!(unpacked.status.success(), "{unpacked:?}");
    let dirs = fs::read_dir(&scratch).unwrap().map(|entry| entry.unwrap().path());
    dirs.filter(|dir| dir.join("disks.json").exists()).for_each(|dir| relocate_roster(&dir));
    let expected = fs::read(scratch.path().join("expected.json")).unwrap();
    (scratch, serde_json::from_slice(&expected).unwrap())
}

/// An upgrade leaves the disks where they were, so `disks.json` must name their present paths.
fn relocate_roster(dir: &Path) {
    let path = dir.join("disks.json");
    let text = fs::read_to_string(&path).unwrap();
    let roster: Value = serde_json::from_str(&text).unwrap();
    let stored = roster["disks"].as_object().unwrap().keys().next().unwrap();
    let parent = |dir: &Path| dir.parent().unwrap().display().to_string();
    fs::write(path, text.replace(&parent(Path::new(stored)), &parent(dir))).unwrap();
}

/// Starts a process with the arguments that it had under the release.
fn spawn(arguments: &[String], unpacked: &Path) -> Server {
    let server = match arguments[0].as_str() {
        "server" => Server::builder().flag(REPAIR_DELAY),
        _ => Server::builder().role(Role::Volume),
    };
    let server = server.no_dir().default_ports().run_by(&["env", "-C", unpacked.to_str().unwrap()]);
    arguments[1..].iter().fold(server, ServerBuilder::flag).spawn()
}

/// Verifies a store before the upgrade is finalized, afterwards, and after a crash.
fn upgrade(name: &str) {
    // The masters have stored their addresses, so only one copy of a store can run on a machine.
    let lock = std::env::temp_dir().join(format!("dulse-fixture-{name}.lock"));
    let lock = fs::File::open(&lock).or_else(|_| fs::File::create(&lock)).unwrap();
    lock.lock().unwrap();
    let (unpacked, mut expected) = unpack(name);
    let secret = unpacked.path().join("cluster.secret");
    let servers = expected.commands.iter().map(|arguments| spawn(arguments, unpacked.path()));
    let mut servers = ready(servers.collect());
    let master = servers[0].master_address();
    let admin = |words: &[&str]| {
        run(dulse()
            .args(words)
            .env("DULSE_MASTER", &master)
            .env("DULSE_CLUSTER_SECRET_FILE", &secret))
    };

    expected.verify(&servers[0]);
    assert_eq!(feature_level(&servers[0]), RELEASE_LEVEL);
    expected.write(&servers[0], "before");
    let backup = unpacked.path().join("backup");
    let backup_format = || {
        let back_up = || admin(&["cluster", "backup", backup.to_str().unwrap()]).status.success();
        eventually("a complete backup", LIMIT, || back_up().then_some(()));
        let manifest = fs::read(backup.join("backup.json")).unwrap();
        serde_json::from_slice::<Value>(&manifest).unwrap()["format"].take()
    };
    assert_eq!(backup_format(), 2, "the release can restore it");
    let refused = admin(&["cluster", "mirror", backup.to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("finalize-upgrade"));
    let root = Caller::new(&servers[0], &expected.keys["root"]);
    assert!(try_new_action(&root).text().contains("finalize-upgrade"));

    eventually("the upgrade is finalized", LIMIT, || {
        admin(&["cluster", "finalize-upgrade"]).status.success().then_some(())
    });
    assert!(feature_level(&servers[0]) > RELEASE_LEVEL);
    expected.write(&servers[0], "after");
    assert_eq!(backup_format(), 3);
    eventually("the action is accepted", LIMIT, || {
        (try_new_action(&root).status == 204).then_some(())
    });
    assert_eq!(root.send(Method::DELETE, "/encrypted?policy", &[], Vec::new()).status, 204);
    sleep(WATCH);
    expected.verify(&servers[0]);

    servers.iter_mut().for_each(|server| server.kill9());
    servers.iter_mut().for_each(|server| server.spawn());
    let servers = ready(servers);
    expected.verify(&servers[0]);
    let caller = Caller::new(&servers[0], &expected.keys["root"]);
    for name in ["before", "after"] {
        let object = caller.get(&format!("/encrypted/{name}"));
        assert_eq!(object.text(), name);
        assert_eq!(object.header("x-amz-server-side-encryption").as_deref(), Some("AES256"));
    }
    let users = String::from_utf8(admin(&["s3", "users", "--json"]).stdout).unwrap();
    let users = users.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    assert_eq!(users.collect::<Vec<_>>(), expected.users);
    let checked = admin(&["s3", "check"]);
    assert!(checked.status.success(), "{checked:?}");
}

/// Sets a bucket policy that the release cannot load.
fn try_new_action(caller: &Caller) -> Answer {
    let statement = r#"{"Effect":"Allow","Principal":"*","Action":"s3:Describe*","Resource":"*"}"#;
    caller.send(
        Method::PUT,
        "/encrypted?policy",
        &[],
        format!(r#"{{"Statement":{statement}}}"#).into(),
    )
}

fn ask(server: &Server, path: &str) -> Value {
    get(&format!("{}{path}", server.master_url())).json()
}

fn feature_level(server: &Server) -> u64 {
    ask(server, "/cluster/health")["feature_level"].as_u64().unwrap()
}

/// Sends a request to a volume server that has the fid, until the response is definite.
fn send_to_fid(server: &Server, method: &Method, fid: &str) -> Answer {
    eventually(&format!("{method} {fid}"), LIMIT, || {
        let lookup = get(&format!("{}/{fid}", server.master_url()));
        if lookup.status == 404 {
            return Some(lookup);
        }
        let url = lookup.header("location")?;
        attempt(method.clone(), &url, &[], Vec::new()).ok().filter(|answer| answer.status < 500)
    })
}

/// The placement of every volume, once the cluster is healthy.
fn placements(server: &Server) -> BTreeMap<u64, Placement> {
    let view = eventually("the cluster is healthy", LIMIT, || {
        sleep(Duration::from_millis(50));
        Some(ask(server, "/ui/status.json")).filter(|view| view["health"]["verdict"] == "healthy")
    });
    let coding = ask(server, "/cluster/erasure-coding");
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let find = |among: &Value, field: &str, value: &Value| {
        list(among).into_iter().find(|entry| entry[field] == *value).unwrap_or_default()
    };
    let server_ids = |holders: &Value, field: &str| -> Vec<String> {
        let id = |holder: &Value| text(&find(&view["servers"], "url", &holder[field])["id"]);
        list(holders).iter().map(id).collect()
    };
    let placement = |volume: &Value| {
        let lookup = ask(server, &format!("/dir/lookup?volumeId={}", volume["id"]));
        let mut replicas = server_ids(&lookup["locations"], "url");
        replicas.sort();
        let coded = find(&coding["volumes"], "id", &volume["id"]);
        let placement = Placement {
            replication: text(&volume["replication"]),
            code: coded["code"].as_str().map(str::to_owned),
            replicas,
            shards: server_ids(&coded["shards"], "server"),
        };
        (volume["id"].as_u64().unwrap(), placement)
    };
    list(&view["volumes"]).iter().map(placement).collect()
}

impl Expected {
    fn verify(&self, server: &Server) {
        let found = placements(server);
        for (id, placement) in &self.volumes {
            // The masters delete a coded volume without live files.
            if placement.code.is_none() || !self.is_emptied(*id) {
                assert_eq!(found.get(id), Some(placement), "volume {id}");
            }
        }
        for (fid, content) in &self.files {
            let answer = send_to_fid(server, &Method::GET, fid);
            assert_eq!(&(answer.status != 404).then(|| answer.text()), content, "{fid}");
        }
        self.exchanges.iter().for_each(|exchange| exchange.verify(server, &self.keys));
    }

    /// Whether the volume had files by fid, and all of them are deleted.
    fn is_emptied(&self, volume: u64) -> bool {
        let prefix = format!("{volume},");
        let mut files = self.files.iter().filter(|(fid, _)| fid.starts_with(&prefix)).peekable();
        files.peek().is_some() && files.all(|(_, content)| content.is_none())
    }

    /// Stores a file and an object called `name`, and deletes a file of a coded volume.
    fn write(&mut self, server: &Server, name: &str) {
        let caller = Caller::new(server, &self.keys["root"]);
        caller.put(&format!("/encrypted/{name}"), name.into());
        let fid = submit(&server.master_url(), name);
        assert_eq!(self.files.insert(fid, Some(name.to_owned())), None, "a fid is reused");

        let is_coded = |fid: &str| {
            let volume = self.volumes.get(&fid.split_once(',').unwrap().0.parse().unwrap());
            volume.is_some_and(|volume| volume.code.is_some())
        };
        let mut files = self.files.iter_mut();
        let (fid, content) =
            files.find(|(fid, content)| content.is_some() && is_coded(fid)).unwrap();
        assert_eq!(send_to_fid(server, &Method::DELETE, fid).status, 202);
        *content = None;
    }
}

impl Exchange {
    fn verify(&self, server: &Server, keys: &BTreeMap<String, Value>) {
        let Self { user, method, target, .. } = self;
        let what = format!("{method} {target} by {user:?}");
        let method: Method = method.parse().unwrap();
        let headers: Vec<(&str, &str)> =
            self.request_headers.iter().map(|(name, value)| (&**name, &**value)).collect();
        let answer = eventually(&what, LIMIT, || {
            let answer = match user {
                Some(user) => {
                    Caller::new(server, &keys[user]).send(method.clone(), target, &headers, vec![])
                }
                None => send(method.clone(), &(server.s3_url() + target), &headers, vec![]),
            };
            (answer.status != 503).then_some(answer)
        });
        assert_eq!(answer.status, self.status, "{what}: {}", answer.text());
        for (name, value) in &self.headers {
            assert_eq!(answer.header(name).as_ref(), Some(value), "{name} of {what}");
        }
        if let Some(body) = &self.body {
            assert_eq!(xml_content(&answer.text()), xml_content(body), "{what}");
        }
    }
}
