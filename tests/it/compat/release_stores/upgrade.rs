//! Upgrades a store of 3f9cc79b or a later release, and resumes its imports, events and replication.

use std::{collections::BTreeSet, fs, os::unix::fs::FileExt, sync::Arc, thread::sleep};

use axum::{Router, http::HeaderMap, routing::post};
use parking_lot::Mutex;
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;
use tokio::{net::TcpListener, task::JoinHandle};

use super::{
    Expected, LIMIT, LOWEST_LEVEL, Unpacked, WATCH, ask, crash, feature_level, send_to_fid,
};
use crate::{
    harness::{Server, eventually},
    http::{runtime, send},
    s3_client::{Caller, elements},
    s3_postgres::{NO_URL, URL},
};

/// Fields of `dulse s3 target list --json` that depend on the time.
const VOLATILE_FIELDS: [&str; 4] = ["last_scan_age_secs", "lag_secs", "failures", "last_error"];

/// The objects that are stored before and after the upgrade is finalized.
pub const WRITES: [&str; 2] = ["before", "after"];

/// The fields of `expected.json` beside those of [`Expected`].
#[derive(Deserialize)]
struct Features {
    /// The arguments of the server that is the import's source and the replication's destination.
    remote_command: Vec<String>,
    remote_key: Value,
    /// The only file of the collection `large`. It has one replica.
    large_fid: String,
    /// The lines of `dulse s3 target list --json`.
    targets: Vec<Value>,
    /// The messages that the release sent, and the webhook rejected.
    pending_events: Vec<Value>,
}

/// Verifies a store before the upgrade is finalized, afterwards, and after a crash. Then resumes its work.
///
/// `verify_more` checks what only this release has stored, at the first level and at the last. Returns what
/// the store's mirror then has, which includes the objects in [`WRITES`].
pub fn verify_upgrade(unpacked: &Unpacked, verify_more: impl Fn(&Server)) -> Expected {
    let mut expected: Expected = unpacked.expected();
    let features: Features = unpacked.expected();
    let remote = unpacked.builder(&features.remote_command).env(URL, NO_URL).start();
    let servers = unpacked.start(&expected.commands);
    let master = servers[0].master_address();
    let succeeds = |words: &[&str]| {
        eventually(&words.join(" "), LIMIT, || {
            unpacked.admin(&master, words).status.success().then_some(())
        });
    };

    expected.verify(&servers[0]);
    features.verify_targets(unpacked, &master);
    assert_eq!(ask(&servers[0], "/cluster/health")["mirrors"][0]["name"], "standby");
    assert_eq!(feature_level(&servers[0]), LOWEST_LEVEL);
    verify_more(&servers[0]);
    expected.write(&servers[0], WRITES[0]);

    unpacked.finalize(&servers[0]);
    expected.write(&servers[0], WRITES[1]);
    succeeds(&["backup", "mirror", "mirror", "--name=standby", "--once", "--keep-last=2"]);
    succeeds(&["backup", "verify", "mirror"]);
    let listing = unpacked.json_lines("", &["backup", "generations", "mirror", "--json"]);
    let release = &listing[0]["generations"][0];
    assert_eq!((&release["number"], &release["state"]), (&1.into(), &"complete".into()));
    sleep(WATCH);
    expected.verify(&servers[0]);

    let servers = crash(servers);
    expected.verify(&servers[0]);
    expected.verify_writes(&servers[0], &WRITES);
    expected.verify_catalog(unpacked, &master);
    features.verify_targets(unpacked, &master);
    verify_more(&servers[0]);

    features.import_again(unpacked, &master, &remote);
    let webhook = Webhook::start(features.target("hook")["url"].as_str().unwrap());
    succeeds(&["s3", "target", "resume", "hook"]);
    succeeds(&["s3", "target", "resume", "offsite"]);
    features.await_events(unpacked, &webhook);
    features.await_replication(&remote);
    succeeds(&["s3", "replication", "check", "replicated"]);
    features.read_beside_a_corrupt_block(unpacked, &servers[0], &expected);
    features.restore_in_part(unpacked, &servers[0], &expected);
    expected
}

impl Features {
    fn target(&self, name: &str) -> &Value {
        self.targets.iter().find(|target| target["name"] == name).unwrap()
    }

    fn verify_targets(&self, unpacked: &Unpacked, master: &str) {
        let found = unpacked.json_lines(master, &["s3", "target", "list", "--json"]);
        assert_eq!(found.len(), self.targets.len());
        for (found, target) in found.iter().zip(&self.targets) {
            for (field, value) in target.as_object().unwrap() {
                if !VOLATILE_FIELDS.contains(&field.as_str()) {
                    assert_eq!(found[field], *value, "{field} of {}", target["name"]);
                }
            }
        }
    }

    /// Repeats the import. Without their stored origins, the imported versions would be rejected as
    /// local writes.
    fn import_again(&self, unpacked: &Unpacked, master: &str, remote: &Server) {
        Caller::new(remote, &self.remote_key).put("/imported/history", b"third".to_vec());
        let source = remote.s3_url();
        let key = self.remote_key["access_key"].as_str().unwrap();
        let key = ["--source-access-key", key, "--source-secret-key-file", "remote.secret"];
        let words = [&["s3", "import", "--json", &source, "imported"][..], &key].concat();
        let counts = unpacked.json_lines(master, &words).pop().unwrap();
        assert_eq!(["listed", "copied", "failures"].map(|name| &counts[name]), [5, 1, 0]);
    }

    fn await_events(&self, unpacked: &Unpacked, webhook: &Webhook) {
        let token = fs::read_to_string(unpacked.path().join("token")).unwrap();
        let request = |message: &Value| (format!("Bearer {token}"), message.to_string());
        let pending: BTreeSet<_> = self.pending_events.iter().map(request).collect();
        eventually("the pending events are sent", LIMIT, || {
            (webhook.received.lock().len() >= pending.len()).then_some(())
        });
        assert_eq!(*webhook.received.lock(), pending);
    }

    /// Waits until the pending versions arrive, and asserts that those the release had copied are
    /// not sent again.
    fn await_replication(&self, remote: &Server) {
        let caller = Caller::new(remote, &self.remote_key);
        let content = |key: &str| {
            let answer = caller.get(&format!("/replicated/{key}"));
            (answer.status == 200).then(|| answer.text())
        };
        let current = [Some("copied"), None, Some("pending"), Some("pending")];
        eventually("the pending versions are copied", LIMIT, || {
            let found = ["copied", "deleted", "new", "overwritten"].map(content);
            (found.each_ref().map(Option::as_deref) == current).then_some(())
        });
        let keys = elements(&caller.get("/replicated?versions").text(), "Key");
        assert_eq!(keys.iter().filter(|key| *key == "copied").count(), 1, "{keys:?}");
    }

    /// Only stored block checksums can verify a range of a needle that is corrupt elsewhere.
    fn read_beside_a_corrupt_block(&self, unpacked: &Unpacked, server: &Server, all: &Expected) {
        let file = format!("large_{}.dat", self.large_fid.split_once(',').unwrap().0);
        let dirs = fs::read_dir(unpacked.path()).unwrap().map(|entry| entry.unwrap().path());
        let mut replicas = dirs.filter(|dir| !dir.ends_with("mirror")).map(|dir| dir.join(&file));
        let replica = replicas.find(|path| path.exists()).unwrap();
        let replica = fs::OpenOptions::new().write(true).open(replica).unwrap();
        replica.write_all_at(b"corrupt", 500_000).unwrap();

        let url = format!("{}/{}", server.master_url(), self.large_fid);
        let url = send(Method::GET, &url, &[], Vec::new()).header("location").unwrap();
        let range = |range| send(Method::GET, &url, &[("range", range)], Vec::new());
        let text = all.files[&self.large_fid].as_ref().unwrap();
        assert_eq!(range("bytes=65530-65549").body, text.as_bytes()[65_530..65_550]);
        range("bytes=500000-500001").error(500, "corrupt");
    }

    /// The generation that the release has written returns an overwritten object, and repairs the
    /// file that [`Self::read_beside_a_corrupt_block`] has corrupted.
    fn restore_in_part(&self, unpacked: &Unpacked, server: &Server, all: &Expected) {
        for target in ["s3://imported/history", &self.large_fid] {
            let words = ["restore", target, "--from=mirror", "--at=1", "--overwrite"];
            let output = unpacked.succeed(&server.master_address(), &words);
            assert!(output.contains(" 1 replaced"), "{output}");
        }
        let root = Caller::new(server, &all.keys["root"]);
        assert_eq!(root.get("/imported/history").text(), "second");
        let file = send_to_fid(server, &Method::GET, &self.large_fid).text();
        assert!(Some(file) == all.files[&self.large_fid]);
    }
}

/// Accepts every event, at the URL that the release has stored.
struct Webhook {
    /// The `Authorization` header and the message of each request.
    received: Arc<Mutex<BTreeSet<(String, String)>>>,
    task: JoinHandle<()>,
}

impl Webhook {
    fn start(url: &str) -> Self {
        let address = url.trim_start_matches("http://").trim_end_matches('/');
        let listener = runtime().block_on(TcpListener::bind(address)).unwrap();
        let received: Arc<Mutex<BTreeSet<_>>> = Arc::default();
        let shared = received.clone();
        let record = async move |headers: HeaderMap, body: String| {
            let message: Value = serde_json::from_str(&body).unwrap();
            let authorization = headers["authorization"].to_str().unwrap().to_owned();
            shared.lock().insert((authorization, message.to_string()));
        };
        let app = Router::new().route("/", post(record));
        let task = runtime().spawn(async { axum::serve(listener, app).await.unwrap() });
        Self { received, task }
    }
}

impl Drop for Webhook {
    fn drop(&mut self) {
        self.task.abort();
    }
}
