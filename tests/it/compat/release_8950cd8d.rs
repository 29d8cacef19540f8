//! Data that the release 8950cd8d wrote at feature level 6 opens without loss, and no upgrade step
//! moves a volume.
//!
//! `tests/fixtures/write_clusters.py` packs each store with the responses of the release.

mod generations;

use crate::compat::release_stores::{Unpacked, mirror::verify_upgrade_with_mirror};

const RELEASE: &str = "8950cd8d";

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
fn an_s3_catalog_in_postgres_opens_whole_and_continues_its_mirror() {
    verify_upgrade_with_mirror(&Unpacked::new(RELEASE, "postgres"));
}
