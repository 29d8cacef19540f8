//! Runs a store that `tests/fixtures/write_clusters.py` packed, and compares it with the responses of the
//! release that wrote it.

pub mod identities;
pub mod master_dir;
pub mod mirror;
pub mod no_master;
pub mod upgrade;

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    process::{Command, Output},
    sync::{LazyLock, OnceLock},
    thread::{available_parallelism, sleep},
    time::Duration,
};

use dulse_shared::wire::FeatureLevel;
use reqwest::Method;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{
    harness::{Role, Server, ServerBuilder, dulse, eventually, run},
    http::{Answer, attempt, get, runtime, send},
    masters::submit,
    s3_client::{Caller, xml_content},
    s3_postgres::{NO_URL, URL},
    test_database::{new_schema, sql},
};

/// The level that every store has once its servers are ready.
pub const LOWEST_LEVEL: u64 = FeatureLevel::LOWEST.0 as u64;
pub const LIMIT: Duration = Duration::from_secs(90);
/// How long to watch for unwanted changes: long enough for many planner runs.
/// `scripts/check upgrade` watches for longer.
pub const WATCH: Duration = Duration::from_secs(3);
/// On a busy machine, a server that starts late must not count as lost.
const REPAIR_DELAY: &str = "--repair-delay=10m";

/// The tests of all releases begin together. If too many stores run at once, their heartbeats time out.
static RUNNING_STORES: LazyLock<Semaphore> = LazyLock::new(|| {
    let cores = available_parallelism().map_or(1, usize::from);
    Semaphore::new((cores / 2).max(2))
});

#[derive(Deserialize)]
pub struct Expected {
    /// The arguments of each process, with paths relative to the archive's root.
    pub commands: Vec<Vec<String>>,
    /// The content of each fid, or none if it was deleted.
    pub files: BTreeMap<String, Option<String>>,
    /// The credentials, by user.
    pub keys: BTreeMap<String, Value>,
    /// The lines of `dulse s3 user list --json`.
    users: Vec<Value>,
    exchanges: Vec<Exchange>,
    pub volumes: BTreeMap<u64, Placement>,
}

/// An S3 request without a body, and its response.
#[derive(Deserialize)]
pub struct Exchange {
    /// The user, or `None` for an anonymous request.
    user: Option<String>,
    method: String,
    target: String,
    request_headers: BTreeMap<String, String>,
    status: u16,
    headers: BTreeMap<String, String>,
    /// The body, or `None` for an error.
    body: Option<String>,
}

/// The location of a volume's replicas and shards, by server id.
#[derive(Deserialize, PartialEq, Debug)]
pub struct Placement {
    pub replication: String,
    pub code: Option<String>,
    pub replicas: Vec<String>,
    pub shards: Vec<String>,
}

/// An unpacked copy of a store, which must outlive its servers.
pub struct Unpacked {
    dir: TempDir,
    catalog_url: String,
    /// The masters have stored their addresses, so only one copy of a store can run on a machine.
    _lock: fs::File,
    /// A permit of [`RUNNING_STORES`], held from the store's first start.
    permit: OnceLock<SemaphorePermit<'static>>,
}

impl Unpacked {
    pub fn new(release: &str, name: &str) -> Self {
        Self::at_addresses_of(release, name, &format!("{release}-{name}"))
    }

    /// Unpacks a store that continues the store `origin`, which is named `RELEASE-NAME`.
    pub fn at_addresses_of(release: &str, name: &str, origin: &str) -> Self {
        let lock = std::env::temp_dir().join(format!("dulse-fixture-{origin}.lock"));
        let lock = fs::File::open(&lock).or_else(|_| fs::File::create(&lock)).unwrap();
        lock.lock().unwrap();

        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures");
        let archive = fixtures.join(format!("{release}/{name}.tar.gz"));
        let dir = tempfile::tempdir().unwrap();
        let unpacked = run(Command::new("tar").arg("-xzf").arg(archive).current_dir(&dir));
        assert!(unpacked.status.success(), "{unpacked:?}");
        let dirs = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().path());
        dirs.filter(|dir| dir.join("disks.json").exists()).for_each(|dir| relocate_roster(&dir));

        let mut catalog_url = NO_URL.to_owned();
        let dump = dir.path().join("catalog.sql");
        if dump.exists() {
            catalog_url = new_schema();
            sql(&catalog_url, &format!("\\include '{}'", dump.display()));
        }
        Self { dir, catalog_url, _lock: lock, permit: OnceLock::new() }
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }

    /// The URL of the schema with the store's catalog, or one that selects the masters' catalog.
    pub fn catalog_url(&self) -> &str {
        &self.catalog_url
    }

    pub fn expected<T: DeserializeOwned>(&self) -> T {
        serde_json::from_slice(&fs::read(self.path().join("expected.json")).unwrap()).unwrap()
    }

    /// Starts the store's processes with the arguments that they had under the release.
    pub fn start(&self, commands: &[Vec<String>]) -> Vec<Server> {
        all_ready(self.spawn(commands))
    }

    /// Like [`Self::start`], without waiting.
    pub fn spawn(&self, commands: &[Vec<String>]) -> Vec<Server> {
        self.permit.get_or_init(|| runtime().block_on(RUNNING_STORES.acquire()).unwrap());
        let spawn =
            |arguments: &Vec<String>| self.builder(arguments).env(URL, &self.catalog_url).spawn();
        commands.iter().map(spawn).collect()
    }

    /// A process whose paths are relative to the archive's root.
    pub fn builder(&self, arguments: &[String]) -> ServerBuilder {
        let server = match arguments[0].as_str() {
            "server" => Server::builder().flag(REPAIR_DELAY),
            "master" => Server::builder().role(Role::Master),
            _ => Server::builder().role(Role::Volume),
        };
        let in_root = ["env", "-C", self.path().to_str().unwrap()];
        let server = server.no_dir().default_ports().run_by(&in_root);
        arguments[1..].iter().fold(server, ServerBuilder::flag)
    }

    /// The server of a new cluster, with the store's secrets.
    pub fn new_server(&self) -> ServerBuilder {
        let root = self.path().display();
        Server::builder()
            .env(URL, NO_URL)
            .flag(format!("--s3-key-file={root}/master.keys"))
            .flag(format!("--cluster-secret-file={root}/cluster.secret"))
    }

    /// Runs a command in the archive's root.
    pub fn admin(&self, master: &str, words: &[&str]) -> Output {
        run(dulse()
            .args(words)
            .current_dir(self.path())
            .env("DULSE_MASTER", master)
            .env("DULSE_CLUSTER_SECRET_FILE", "cluster.secret")
            .env("DULSE_S3_KEY_FILE", "master.keys")
            .env(URL, &self.catalog_url))
    }

    /// Raises the cluster to the highest feature level.
    pub fn finalize(&self, master: &Server) {
        eventually("the upgrade is finalized", LIMIT, || {
            let output = self.admin(&master.master_address(), &["cluster", "finalize-upgrade"]);
            output.status.success().then_some(())
        });
        assert_eq!(feature_level(master), u64::from(FeatureLevel::HIGHEST.0));
    }

    /// Runs a command that has to succeed, and returns its output.
    #[track_caller]
    pub fn succeed(&self, master: &str, words: &[&str]) -> String {
        let output = self.admin(master, words);
        assert!(output.status.success(), "{words:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// The rows that a command prints with `--json`.
    #[track_caller]
    pub fn json_lines(&self, master: &str, words: &[&str]) -> Vec<Value> {
        let text = self.succeed(master, words);
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
    }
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

/// Asserts that each row has its stored fields. A later release may add fields.
#[track_caller]
pub fn assert_same_rows(found: &[Value], stored: &[Value]) {
    assert_eq!(found.len(), stored.len(), "{found:?}");
    for (row, stored) in found.iter().zip(stored) {
        for (field, value) in stored.as_object().unwrap() {
            assert_eq!(row.get(field), Some(value), "{field} of {row}");
        }
    }
}

/// Kills all servers at once, and starts them again.
pub fn crash(mut servers: Vec<Server>) -> Vec<Server> {
    servers.iter_mut().for_each(|server| server.kill9());
    servers.iter_mut().for_each(|server| server.spawn());
    all_ready(servers)
}

/// Waits until all servers are ready. On a busy machine, a store with many volumes and masters
/// takes longer than the harness allows a new server.
fn all_ready(servers: Vec<Server>) -> Vec<Server> {
    let is_ready = |server: &Server| server.stdout().lines().any(|line| line == "ready");
    eventually("the servers are ready", LIMIT, || servers.iter().all(is_ready).then_some(()));
    servers
}

pub fn ask(server: &Server, path: &str) -> Value {
    get(&format!("{}{path}", server.master_url())).json()
}

pub fn feature_level(server: &Server) -> u64 {
    ask(server, "/cluster/health")["feature_level"].as_u64().unwrap()
}

/// The level that a volume server has stored.
pub fn stored_level(dir: &Path) -> u64 {
    let identity: Value =
        serde_json::from_slice(&fs::read(dir.join("dulse.json")).unwrap()).unwrap();
    identity["version"].as_u64().unwrap()
}

/// Waits for a finding that has this code, and whose sentence contains `text`.
pub fn await_finding(master: &Server, code: &str, text: &str) {
    let is_it = |it: &Value| it["code"] == code && it["sentence"].to_string().contains(text);
    eventually(&format!("{code} says {text}"), LIMIT, || {
        ask(master, "/cluster/health")["findings"].as_array()?.iter().any(is_it).then_some(())
    });
}

/// Sends a request to a volume server that has the fid, until the response is definite.
pub fn send_to_fid(server: &Server, method: &Method, fid: &str) -> Answer {
    eventually(&format!("{method} {fid}"), LIMIT, || {
        let lookup = get(&format!("{}/{fid}", server.master_url()));
        if lookup.status == 404 {
            return Some(lookup);
        }
        let url = lookup.header("location")?;
        attempt(method.clone(), &url, &[], Vec::new()).ok().filter(|answer| answer.status < 500)
    })
}

/// Whether the cluster is healthy, apart from an unconfirmed clock. A fixture that was written over
/// five days ago asks for that confirmation once it has run for a while, and giving it would end
/// the fixture's retention periods and sessions.
pub fn is_healthy_for_its_age(health: &Value) -> bool {
    let findings = health["findings"].as_array().map(Vec::as_slice);
    health["verdict"] == "healthy"
        || matches!(findings, Some([only]) if only["code"] == "S3_CLOCK_UNCONFIRMED")
}

/// The placement of every volume, once the cluster is healthy.
pub fn placements(server: &Server) -> BTreeMap<u64, Placement> {
    // The verdict is the leader's, but a follower lists only the replicas and shards that were reported to itself.
    let is_complete = |view: &Value| {
        let mut volumes = view["volumes"].as_array().into_iter().flatten();
        volumes.all(|volume| volume["state"] != "server_gone" && volume["state"] != "not_there")
    };
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let has_shards =
        |volume: &Value| list(&volume["shards"]).iter().all(|shard| shard["state"] == "intact");
    let (view, coding) = eventually("the cluster is healthy", LIMIT, || {
        sleep(Duration::from_millis(50));
        let view = ask(server, "/ui/status.json");
        if !is_healthy_for_its_age(&view["health"]) || !is_complete(&view) {
            return None;
        }
        let coding = ask(server, "/cluster/erasure-coding");
        list(&coding["volumes"]).iter().all(has_shards).then_some((view, coding))
    });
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
    pub fn verify(&self, server: &Server) {
        // The masters delete a coded volume without live files.
        let mut kept: Vec<_> = self.volumes.iter().collect();
        kept.retain(|(id, placement)| placement.code.is_none() || !self.is_emptied(**id));
        // A lookup omits a server whose heartbeat is late, but a volume that has moved stays different.
        eventually("every volume is in its place", LIMIT, || {
            let found = placements(server);
            let moved = kept.iter().find(|(id, placement)| found.get(*id) != Some(*placement));
            if let Some((id, placement)) = moved {
                println!("volume {id} should be {placement:?}, and is {:?}", found.get(*id));
            }
            moved.is_none().then_some(())
        });
        self.verify_data(server);
    }

    pub fn verify_data(&self, server: &Server) {
        for (fid, content) in &self.files {
            let answer = send_to_fid(server, &Method::GET, fid);
            assert_eq!(&(answer.status != 404).then(|| answer.text()), content, "{fid}");
        }
        self.verify_objects(server);
    }

    /// Repeats the recorded S3 requests at a server's gateway.
    pub fn verify_objects(&self, server: &Server) {
        let s3_url = server.s3_url();
        self.exchanges.iter().for_each(|exchange| exchange.verify(&s3_url, &self.keys));
    }

    /// Whether the volume had files by fid, and all of them are deleted.
    fn is_emptied(&self, volume: u64) -> bool {
        let prefix = format!("{volume},");
        let mut files = self.files.iter().filter(|(fid, _)| fid.starts_with(&prefix)).peekable();
        files.peek().is_some() && files.all(|(_, content)| content.is_none())
    }

    /// Stores a file and an object called `name`, and deletes a file of a coded volume.
    pub fn write(&mut self, server: &Server, name: &str) {
        let caller = Caller::new(server, &self.keys["root"]);
        // When the clock of a store that was off for days catches up, its open batch is sealed as abandoned.
        let put =
            || Some(caller.send(Method::PUT, &format!("/encrypted/{name}"), &[], name.into()));
        let stored = eventually("an upload", LIMIT, || put().filter(|it| it.status != 503));
        assert_eq!(stored.status, 200, "{}", stored.text());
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

    /// Reads the objects that [`Self::write`] stored.
    pub fn verify_writes(&self, server: &Server, names: &[&str]) {
        let caller = Caller::new(server, &self.keys["root"]);
        for name in names {
            let object = caller.get(&format!("/encrypted/{name}"));
            assert_eq!(object.text(), *name);
            assert_eq!(object.header("x-amz-server-side-encryption").as_deref(), Some("AES256"));
        }
    }

    /// Asserts that the users are unchanged, and that every object has its data.
    pub fn verify_catalog(&self, unpacked: &Unpacked, master: &str) {
        assert_same_rows(
            &unpacked.json_lines(master, &["s3", "user", "list", "--json"]),
            &self.users,
        );
        let checked = unpacked.admin(master, &["s3", "check"]);
        assert!(checked.status.success(), "{checked:?}");
    }
}

impl Exchange {
    pub fn verify(&self, s3_url: &str, keys: &BTreeMap<String, Value>) {
        let Self { user, method, target, .. } = self;
        let what = format!("{method} {target} by {user:?}");
        let method: Method = method.parse().unwrap();
        let headers: Vec<(&str, &str)> =
            self.request_headers.iter().map(|(name, value)| (&**name, &**value)).collect();
        let answer = eventually(&what, LIMIT, || {
            let answer = match user {
                Some(user) => {
                    Caller::at(s3_url, &keys[user]).send(method.clone(), target, &headers, vec![])
                }
                None => send(method.clone(), &format!("{s3_url}{target}"), &headers, vec![]),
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
