//! Data that the release 3f9cc79b wrote opens without loss, its queues are delivered, and no
//! upgrade step moves a volume.
//!
//! `tests/fixtures/write_clusters.py` packs each store with the responses of the release.

use std::fs;

use serde_json::Value;

use crate::{
    compat::release_stores::{Expected, LIMIT, Unpacked, placements, upgrade::verify_upgrade},
    harness::{Server, eventually},
    s3_postgres::{NO_URL, URL},
};

const RELEASE: &str = "3f9cc79b";

#[test]
#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
#[ignore = "scenario"]
fn scenario_a_server_with_several_disks_opens_whole_and_stays_in_place() {
    upgrade("several-disks");
}

#[test]
#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
#[ignore = "scenario"]
fn scenario_a_cluster_opens_whole_and_stays_in_place() {
    upgrade("cluster");
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn an_s3_catalog_in_postgres_opens_whole() {
    upgrade("postgres");
}

/// Volumes follow a raised default only if the masters have recorded that the previous one was implicit.
#[test]
#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
#[ignore = "scenario"]
fn scenario_the_recorded_default_replication_still_lets_volumes_follow_a_raise() {
    let unpacked = Unpacked::new(RELEASE, "cluster");
    let mut expected: Expected = unpacked.expected();
    let masters = expected.commands.iter_mut().filter(|arguments| arguments[0] == "server");
    masters.for_each(|arguments| arguments.push("--default-replication=002".to_owned()));
    let servers = unpacked.start(&expected.commands);

    let replicated = expected.volumes.iter().filter(|(_, placement)| placement.code.is_none());
    let (raised, single): (Vec<_>, Vec<_>) =
        replicated.partition(|(_, placement)| placement.replication == "001");
    assert!(!raised.is_empty() && !single.is_empty());
    let found = eventually("the volumes have three replicas", LIMIT, || {
        let found = placements(&servers[0]);
        raised.iter().all(|(id, _)| found[id].replicas.len() == 3).then_some(found)
    });
    single.iter().for_each(|(id, placement)| assert_eq!(found[id], **placement, "volume {id}"));
    expected.verify_data(&servers[0]);
}

#[test]
fn a_mirror_is_intact_and_can_be_promoted() {
    let unpacked = Unpacked::new(RELEASE, "several-disks");
    let expected: Expected = unpacked.expected();
    let manifest = fs::read(unpacked.path().join("mirror/backup.json")).unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&manifest).unwrap()["format"], 3);
    let verified = unpacked.admin("", &["backup", "verify", "mirror"]);
    assert!(verified.status.success(), "{verified:?}");

    let keys = unpacked.path().join("master.keys");
    let server = Server::builder().dir(unpacked.path().join("mirror")).env(URL, NO_URL);
    expected.verify_data(&server.flag(format!("--s3-key-file={}", keys.display())).start());
}

fn upgrade(name: &str) {
    verify_upgrade(&Unpacked::new(RELEASE, name), |_| ());
}
