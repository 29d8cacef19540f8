//! Data that the release 1cc7fb4e wrote at feature level 9 opens without loss, and no upgrade step
//! moves a volume.
//!
//! `write_clusters.py` and `write_layouts.py` in `tests/fixtures` pack each store with the responses of
//! the release.

#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
mod deleted;
#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
mod level_8;

use crate::compat::release_stores::{
    Unpacked, master_dir, mirror::verify_upgrade_with_mirror, no_master,
};

const RELEASE: &str = "1cc7fb4e";

#[test]
#[cfg(not(target_os = "macos"))] // It needs loopback addresses other than 127.0.0.1.
#[ignore = "scenario"]
fn scenario_a_server_with_several_disks_opens_whole_and_continues_its_mirror() {
    verify_upgrade_with_mirror(&Unpacked::new(RELEASE, "several-disks"));
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "needs loopback addresses other than 127.0.0.1")]
fn a_cluster_opens_whole_and_continues_its_mirror() {
    verify_upgrade_with_mirror(&Unpacked::new(RELEASE, "cluster"));
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn an_s3_catalog_in_postgres_opens_whole_and_continues_its_mirror() {
    verify_upgrade_with_mirror(&Unpacked::new(RELEASE, "postgres"));
}

#[test]
fn a_server_needs_its_master_dir_and_opens_whole_with_it() {
    master_dir::verify_upgrade(RELEASE);
}

#[test]
fn a_master_starts_from_its_stored_page_checksums() {
    master_dir::verify_page_checksums(RELEASE);
}

#[test]
fn a_backup_keeps_its_deferred_generations_until_the_deferral_ends() {
    master_dir::verify_deferral(RELEASE);
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "needs loopback addresses other than 127.0.0.1")]
fn a_machine_with_several_disks_and_no_master_opens_whole() {
    no_master::verify_upgrade(RELEASE, 3);
}
