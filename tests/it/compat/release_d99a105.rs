//! Data that the release d99a105 wrote opens without loss, and no upgrade step moves a volume.
//!
//! `tests/fixtures/write_clusters.py` packs each store with the responses of the release.

use std::{fs, thread::sleep};

use serde_json::Value;

use crate::{
    compat::release_stores::{
        Expected, LIMIT, LOWEST_LEVEL, Unpacked, WATCH, crash, feature_level,
    },
    harness::eventually,
};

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

/// Verifies a store before the upgrade is finalized, afterwards, and after a crash.
fn upgrade(name: &str) {
    let unpacked = Unpacked::new("d99a105", name);
    let mut expected: Expected = unpacked.expected();
    let servers = unpacked.start(&expected.commands);
    let master = servers[0].master_address();
    let admin = |words: &[&str]| unpacked.admin(&master, words);

    expected.verify(&servers[0]);
    assert_eq!(feature_level(&servers[0]), LOWEST_LEVEL);
    expected.write(&servers[0], "before");
    let backup = unpacked.path().join("backup");
    let backup_format = || {
        let back_up = || admin(&["backup", "create", backup.to_str().unwrap()]).status.success();
        eventually("a complete backup", LIMIT, || back_up().then_some(()));
        let manifest = fs::read(backup.join("backup.json")).unwrap();
        serde_json::from_slice::<Value>(&manifest).unwrap()["format"].take()
    };
    assert_eq!(backup_format(), 7, "the previous release can restore it");

    unpacked.finalize(&servers[0]);
    expected.write(&servers[0], "after");
    sleep(WATCH);
    expected.verify(&servers[0]);

    let servers = crash(servers);
    expected.verify(&servers[0]);
    expected.verify_writes(&servers[0], &["before", "after"]);
    expected.verify_catalog(&unpacked, &master);
}
