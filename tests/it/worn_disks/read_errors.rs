//! Read errors as real disks give them: with the medium's own error number, slowly, only for a
//! while, or on a file system that has become read-only.

use std::{collections::BTreeSet, ops::Range};

use dulse_volume::disk::simulated::{BAD_SECTOR_BYTES, Health, MEDIUM_ERRORS};

use super::{
    cluster::Cluster,
    commands::backup_words,
    damage::{Damage, Kind},
    records::overlap,
    volume::{SMALL_KEYS, Volume},
};
use crate::http::get;

/// The server with the failing disk, which has the primary.
const WORN: usize = 0;

/// Makes `count` sectors of the primary bad, from the small files on. Returns their range.
fn add_bad_sectors(cluster: &Cluster, volume: &mut Volume, count: u64) -> Range<u64> {
    let dat = volume.dat(cluster, WORN);
    let first = dat.records.iter().find(|record| record.key == SMALL_KEYS.start).unwrap();
    let start = first.range.start.next_multiple_of(BAD_SECTOR_BYTES);
    let range = start..start + count * BAD_SECTOR_BYTES;
    let damage =
        Damage { server: WORN, extension: "dat", kind: Kind::BadSectors, range: range.clone() };
    let members = volume.await_members(cluster).unwrap();
    volume.damage(cluster, &members, &damage);
    range
}

fn await_finding(cluster: &Cluster, volume: &Volume, text: &str, is_present: bool) {
    volume.expect(cluster, &format!("{text} is reported: {is_present}"), || {
        let health = cluster.ask_master("/cluster/health").to_string();
        if health.contains(text) == is_present { Ok(()) } else { Err(health) }
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_a_bad_sector_is_repaired_and_reported_whatever_its_error_number() {
    let cluster = Cluster::start(2, 0);
    let mut volume = Volume::create(&cluster, 1, 2, "medium errors".to_owned());
    for number in MEDIUM_ERRORS {
        cluster.servers[WORN].disk.set_medium_error(number);
        add_bad_sectors(&cluster, &mut volume, 1);
        volume.verify(&cluster).unwrap();
        assert_eq!(volume.dat(&cluster, WORN).bad_sectors, [], "error {number}");
    }
    await_finding(&cluster, &volume, "at least 3 bad sectors", true);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_backup_of_a_read_only_file_system_lacks_only_the_files_on_its_bad_sector() {
    let cluster = Cluster::start(1, 0);
    let mut volume = Volume::create(&cluster, 1, 1, "read-only".to_owned());
    add_bad_sectors(&cluster, &mut volume, 1);
    cluster.servers[WORN].disk.set_health(Health::ReadOnly);
    let backup = tempfile::tempdir().unwrap();
    volume.complete_or_refuse(&cluster, &backup_words(backup.path())).unwrap();
    volume.verify_backup(&cluster, backup.path());
}

#[test]
#[ignore = "scenario"]
fn scenario_no_read_waits_for_the_search_of_slow_bad_sectors() {
    let cluster = Cluster::start(2, 0);
    let mut volume = Volume::create(&cluster, 1, 2, "slow errors".to_owned());
    let records = volume.dat(&cluster, WORN).records;
    let disk = &cluster.servers[WORN].disk;
    // The first GET fails once through the page cache, and once past it. The search then hangs.
    disk.limit_failed_reads(2);
    let bad = add_bad_sectors(&cluster, &mut volume, 16);
    let live = records.iter().filter(|record| volume.is_live(record));
    let (hit, intact): (Vec<_>, Vec<_>) = live.partition(|record| overlap(&record.range, &bad));

    for record in [hit[0]].into_iter().chain(intact) {
        let response = get(&format!("http://{}/{}", cluster.address(WORN), volume.fid(record.key)));
        assert_eq!((response.status, Some(&response.body[..])), (200, record.data.as_deref()));
    }

    disk.limit_failed_reads(u64::MAX);
    volume.expect(&cluster, "the sectors are repaired without a scrub", || {
        let left = volume.dat(&cluster, WORN).bad_sectors;
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?}")) }
    });
    volume.verify(&cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_files_are_served_again_without_a_scrub_once_their_bad_sectors_become_readable() {
    let cluster = Cluster::start(1, 0);
    let mut volume = Volume::create(&cluster, 1, 1, "passing errors".to_owned());
    add_bad_sectors(&cluster, &mut volume, 8);
    let url = format!("http://{}", cluster.address(WORN));
    assert_eq!(volume.read_all(&cluster, &url), volume.lost);
    await_finding(&cluster, &volume, "VOLUME_CORRUPT", true);

    let server = &cluster.servers[WORN];
    server.disk.revive_bad_sectors(&server.path(volume.id, "dat"));
    await_finding(&cluster, &volume, "VOLUME_CORRUPT", false);
    assert_eq!(volume.read_all(&cluster, &url), BTreeSet::new());
}
