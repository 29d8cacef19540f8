//! A rollback is noticed although its only evidence is that of an old feature level, and raising the
//! level does not erase it.
//!
//! The fixtures have each store after its rollback, before any server has
//! started on it.

use std::{collections::BTreeMap, fs, thread::sleep};

use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use super::RELEASE;
use crate::{
    compat::release_stores::{LIMIT, Unpacked, WATCH, ask, await_finding, send_to_fid},
    harness::{Role, Server, ServerBuilder, eventually, free_port},
    http::{attempt, get},
    s3_client::Caller,
    s3_postgres::URL,
};

const OUTDATED: &str = "S3_CATALOG_OUTDATED";

#[derive(Deserialize)]
struct OlderCatalog {
    key: Value,
    /// The content of each path that the catalog has.
    kept_objects: BTreeMap<String, String>,
    /// The content of each path that only the volumes have.
    lost_objects: BTreeMap<String, String>,
}

#[derive(Deserialize)]
struct OlderVolume {
    /// The content of each fid in the volume's newer files, or none if it was deleted.
    files: BTreeMap<String, Option<String>>,
}

/// A refused server does not print its addresses, so the tests choose them.
struct Ports {
    master: u16,
    master_cluster: u16,
    volume: u16,
}

impl Ports {
    fn free() -> Self {
        Self { master: free_port(), master_cluster: free_port(), volume: free_port() }
    }
}

/// The status waits for the lease of the gateway that was killed.
#[test]
#[ignore = "scenario"]
fn scenario_catalog_position_reveals_a_rolled_back_master() {
    verify_outdated_catalog("rolled-back-master");
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn the_epoch_row_reveals_a_rolled_back_database() {
    verify_outdated_catalog("rolled-back-database");
}

#[test]
fn log_ends_reveal_the_older_files_of_a_single_server() {
    let unpacked = Unpacked::new(RELEASE, "rolled-back-volume");
    let expected: OlderVolume = unpacked.expected();
    let ports = Ports::free();
    let mut server = builder(&unpacked, Role::Server, "data")
        .port("master-port", ports.master)
        .port("master-cluster-port", ports.master_cluster)
        .port("volume-port", ports.volume)
        .spawn();
    expected.assert_refused(&unpacked, &ports);
    server.kill9();
    server.spawn();
    expected.assert_refused(&unpacked, &ports);

    server.kill9();
    put_newer_files_back(&unpacked);
    server.restart();
    expected.assert_served(&unpacked, &server);
}

#[test]
#[ignore = "scenario"]
fn scenario_log_ends_reveal_the_older_files_of_a_volume_server() {
    let unpacked = Unpacked::new(RELEASE, "rolled-back-volume");
    let expected: OlderVolume = unpacked.expected();
    let ports = Ports::free();
    let mut master = builder(&unpacked, Role::Master, "data/master")
        .port("port", ports.master)
        .port("cluster-port", ports.master_cluster)
        .start();
    // Alone, the master has the chance to raise the level before it hears of the older files.
    try_to_finalize(&unpacked, &ports);
    sleep(WATCH);
    let volume_server = builder(&unpacked, Role::Volume, "data").port("port", ports.volume);
    let mut volume_server = volume_server.master_of(&master).spawn();
    expected.assert_refused(&unpacked, &ports);
    volume_server.kill9();
    master.kill9();
    master.restart();
    volume_server.spawn();
    expected.assert_refused(&unpacked, &ports);

    volume_server.kill9();
    put_newer_files_back(&unpacked);
    volume_server.restart();
    expected.assert_served(&unpacked, &master);
}

fn builder(unpacked: &Unpacked, role: Role, dir: &str) -> ServerBuilder {
    Server::builder()
        .role(role)
        .dir(unpacked.path().join(dir))
        .env(URL, unpacked.catalog_url())
        .flag(format!("--cluster-secret-file={}/cluster.secret", unpacked.path().display()))
}

/// Nothing is deleted on the word of the older catalog, and a rebuild restores what it lacks.
fn verify_outdated_catalog(name: &str) {
    let unpacked = Unpacked::new(RELEASE, name);
    let expected: OlderCatalog = unpacked.expected();
    // The store has no encrypted objects, but its commands are given a key file.
    unpacked.succeed("", &["s3", "master-key", "add", "default", "--key-file=master.keys"]);
    let mut server = builder(&unpacked, Role::Server, "data").flag("--s3-gc-grace=1s").start();
    let master = server.master_address();
    let caller = Caller::new(&server, &expected.key);
    let assert_paused = |server: &Server| {
        await_finding(server, OUTDATED, "dulse s3 rebuild");
        let purge = unpacked.admin(&master, &["s3", "purge", "--yes"]);
        let message = String::from_utf8_lossy(&purge.stderr);
        assert!(!purge.status.success() && message.contains("dulse s3 rebuild"), "{purge:?}");
    };

    assert_paused(&server);
    unpacked.finalize(&server);
    server.kill9();
    server.restart();
    assert_paused(&server);
    for path in expected.lost_objects.keys() {
        assert_eq!(caller.get(&format!("/{path}")).status, 404, "the catalog has {path}");
    }
    sleep(WATCH);

    unpacked.succeed(&master, &["s3", "rebuild", "--replace"]);
    for (path, text) in expected.kept_objects.iter().chain(&expected.lost_objects) {
        assert_eq!(caller.get(&format!("/{path}")).text(), *text, "{path}");
    }
    unpacked.succeed(&master, &["s3", "check"]);
    eventually("the catalog is current", LIMIT, || {
        (!ask(&server, "/cluster/health").to_string().contains(OUTDATED)).then_some(())
    });
}

/// The command may fail, but it must not make the older files count as current.
fn try_to_finalize(unpacked: &Unpacked, ports: &Ports) {
    let master = format!("127.0.0.1:{}.{}", ports.master, ports.master_cluster);
    unpacked.admin(&master, &["cluster", "finalize-upgrade"]);
}

fn put_newer_files_back(unpacked: &Unpacked) {
    for entry in fs::read_dir(unpacked.path().join("newer")).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), unpacked.path().join("data").join(entry.file_name())).unwrap();
    }
}

impl OlderVolume {
    /// The older files would serve the deleted file, and answer 404 for the later ones.
    fn assert_refused(&self, unpacked: &Unpacked, ports: &Ports) {
        let health_url = format!("http://127.0.0.1:{}/cluster/health", ports.master);
        let remedy = format!("dulse cluster accept-copy 127.0.0.1:{}", ports.volume);
        eventually("the status offers to accept the older files", LIMIT, || {
            let health = attempt(Method::GET, &health_url, &[], Vec::new()).ok()?;
            health.text().contains(&remedy).then_some(())
        });
        try_to_finalize(unpacked, ports);
        sleep(WATCH);
        for fid in self.files.keys() {
            let answer = get(&format!("http://127.0.0.1:{}/{fid}", ports.volume));
            assert_eq!(answer.status, 503, "{fid}: {}", answer.text());
        }
    }

    fn assert_served(&self, unpacked: &Unpacked, master: &Server) {
        unpacked.finalize(master);
        for (fid, content) in &self.files {
            let answer = send_to_fid(master, &Method::GET, fid);
            assert_eq!(&(answer.status != 404).then(|| answer.text()), content, "{fid}");
        }
    }
}
