//! Data that the release 0.1.1 (6194be87) wrote opens without loss, with its identities, roster and
//! backup, and no upgrade step moves a volume.
//!
//! `tests/fixtures/write_clusters.py` packs each store with the responses of the release.

#[cfg(target_os = "linux")]
mod rival;

use std::fs;

use serde_json::Value;

use crate::{
    compat::release_stores::{
        Expected, Unpacked, await_finding, identities::Identities, upgrade::verify_upgrade,
    },
    harness::Server,
};

const RELEASE: &str = "6194be87";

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

/// Only the stored roster knows the address of a server that has not reported.
#[test]
#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
#[ignore = "scenario"]
fn scenario_the_roster_names_a_server_that_does_not_return() {
    let unpacked = Unpacked::new(RELEASE, "cluster");
    let expected: Expected = unpacked.expected();
    let (absent, others) = expected.commands.split_last().unwrap();
    let host = absent.iter().find_map(|word| word.strip_prefix("--ip=")).unwrap();
    await_finding(&unpacked.start(others)[0], "SERVER_GONE", host);
}

#[test]
fn a_mirror_is_restored_and_promoted_without_its_deleted_volumes() {
    let unpacked = Unpacked::new(RELEASE, "several-disks");
    let manifest = fs::read(unpacked.path().join("mirror/backup.json")).unwrap();
    let manifest: Value = serde_json::from_slice(&manifest).unwrap();
    assert_eq!(manifest["format"], 4);
    let volumes = manifest["backup"]["volumes"].as_array().unwrap();
    assert!(volumes.iter().any(|volume| volume["collection"] == "deleted"));
    let verified = unpacked.admin("", &["backup", "verify", "mirror"]);
    assert!(verified.status.success(), "{verified:?}");
    let verify = |server: Server| {
        unpacked.expected::<Expected>().verify_data(&server);
        unpacked.expected::<Identities>().verify(&unpacked, &server);
    };

    let server = unpacked.new_server().start();
    let restore = ["backup", "restore-cluster", "mirror", "--replication=000"];
    let restored = unpacked.admin(&server.master_address(), &restore);
    assert!(restored.status.success(), "{restored:?}");
    verify(server);
    verify(unpacked.new_server().dir(unpacked.path().join("mirror")).start());
}

fn upgrade(name: &str) {
    let unpacked = Unpacked::new(RELEASE, name);
    let identities: Identities = unpacked.expected();
    verify_upgrade(&unpacked, |server| identities.verify(&unpacked, server));
}
