//! Data that the release 26a5cf9d wrote at feature level 5 opens without loss, and no upgrade step
//! moves a volume.
//!
//! `tests/fixtures/write_clusters.py` packs each store with the responses of the release. Its
//! mirror has backup format 5, with two increments of the catalog.

mod imported;
#[cfg(target_os = "linux")]
mod marks;

use std::fs;

use crate::compat::release_stores::{
    Expected, Unpacked,
    identities::Identities,
    mirror::{mirror_manifest, verify_upgrade_with_mirror},
};

const RELEASE: &str = "26a5cf9d";

#[test]
#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
#[ignore = "scenario"]
fn scenario_a_server_with_several_disks_opens_whole_and_continues_its_mirror() {
    verify_upgrade_with_mirror(&Unpacked::new(RELEASE, "several-disks"));
}

#[test]
#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
#[ignore = "scenario"]
fn scenario_a_cluster_opens_whole_and_continues_its_mirror() {
    verify_upgrade_with_mirror(&Unpacked::new(RELEASE, "cluster"));
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn an_s3_catalog_of_schema_3_opens_whole_and_continues_its_mirror() {
    let unpacked = Unpacked::new(RELEASE, "postgres");
    let dump = fs::read_to_string(unpacked.path().join("catalog.sql")).unwrap();
    assert!(dump.contains("INSERT INTO dulse_schema VALUES (3);"));
    verify_upgrade_with_mirror(&unpacked);
}

#[test]
fn a_mirror_is_intact_and_is_restored_with_its_increments() {
    let unpacked = Unpacked::new(RELEASE, "several-disks");
    let manifest = mirror_manifest(&unpacked);
    assert_eq!(manifest["format"], 5);
    assert_eq!(manifest["backup"]["increments"]["catalog"].as_array().unwrap().len(), 2);
    unpacked.succeed("", &["backup", "verify", "mirror"]);

    let server = unpacked.new_server().start();
    let restore = ["backup", "restore-cluster", "mirror", "--replication=000"];
    unpacked.succeed(&server.master_address(), &restore);
    unpacked.expected::<Expected>().verify_data(&server);
    unpacked.expected::<Identities>().verify(&unpacked, &server);
}
