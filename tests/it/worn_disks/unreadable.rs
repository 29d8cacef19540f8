//! Replicas that are too damaged to be the source of a copy.

use dulse_volume::disk::simulated::{BAD_SECTOR_BYTES, Fault, Operation};
use rustix::io::Errno;

use super::{
    cluster::Cluster,
    damage::{Damage, Kind},
    server::Ending,
    volume::{DELETED_KEYS, Volume},
};
use crate::needles::body;

/// The server with the primary, which is the damaged replica.
const WORN: usize = 0;
const OTHER: usize = 1;

/// More bad sectors in a row than one file may have.
fn with_too_many_bad_sectors() -> (Cluster, Volume) {
    let cluster = Cluster::start(2, 0);
    let mut volume = Volume::create(&cluster, 1, 2, "too many bad sectors".to_owned());
    let start = volume.size_bytes(&cluster, WORN).unwrap().next_multiple_of(BAD_SECTOR_BYTES);
    for _ in 0..12 {
        let key = volume.new_key();
        volume.write(&cluster, key, Some(body(key, 500_000))).unwrap();
    }
    let range = start..start + 1_280 * BAD_SECTOR_BYTES;
    let damage = Damage { server: WORN, extension: "dat", kind: Kind::BadSectors, range };
    volume.damage(&cluster, &[WORN, OTHER], &damage);
    (cluster, volume)
}

/// A lasting error that counts as no bad sector, in the record of `key`.
fn with_lasting_error(key: u64) -> (Cluster, Volume) {
    let cluster = Cluster::start(2, 0);
    let mut volume = Volume::create(&cluster, 1, 2, format!("a lasting error at {key:x}"));
    let dat = volume.dat(&cluster, WORN);
    let record = dat.records.iter().find(|record| record.key == key).unwrap();
    let start = record.range.start.next_multiple_of(BAD_SECTOR_BYTES);
    cluster.servers[WORN].disk.set_medium_error(Errno::TIMEDOUT.raw_os_error());
    let range = start..start + BAD_SECTOR_BYTES;
    let damage = Damage { server: WORN, extension: "dat", kind: Kind::BadSectors, range };
    volume.damage(&cluster, &[WORN, OTHER], &damage);
    (cluster, volume)
}

fn await_finding(cluster: &Cluster, volume: &Volume, words: &str) -> String {
    volume.expect(cluster, words, || {
        cluster.findings().into_iter().find(|it| it.contains(words)).ok_or_else(String::new)
    })
}

/// Waits until the worn server has no replica, and verifies the others without it.
fn verify_replaced(mut cluster: Cluster, volume: &Volume) {
    volume.expect(&cluster, "the worn replica is discarded", || {
        volume.dat(&cluster, WORN).bytes.is_empty().then_some(()).ok_or_else(String::new)
    });
    cluster.servers[WORN].end(Ending::Stop);
    volume.verify(&cluster).unwrap();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_primary_with_too_many_bad_sectors_is_drained_from_the_other_replica() {
    let (mut cluster, volume) = with_too_many_bad_sectors();
    cluster.add_server();
    let text = volume.drain(&cluster, WORN).unwrap();
    assert!(text.contains("can be shut down") && !text.contains("cannot move"), "{text}");
    verify_replaced(cluster, &volume);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_primary_with_a_lasting_error_among_deleted_files_is_moved_from_the_other_replica() {
    let (mut cluster, volume) = with_lasting_error(DELETED_KEYS.start);
    let target = cluster.add_server();
    let words = volume.move_words(&cluster, WORN, target);
    let (is_success, text) =
        volume.repeat(&cluster, &words, |end| Some((end.is_success, end.text()))).unwrap();
    assert_eq!(is_success, Some(true), "{text}");
    verify_replaced(cluster, &volume);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_unreadable_replica_is_replaced_without_a_command_once_a_server_can_take_it() {
    let (mut cluster, mut volume) = with_lasting_error(1);
    volume.scrub(&cluster).unwrap();
    let finding = await_finding(&cluster, &volume, "so add a volume server");
    assert!(
        finding.contains(&cluster.address(WORN)) && !finding.contains("in_progress"),
        "{finding}"
    );
    let findings = cluster.findings().concat();
    assert!(!findings.contains("repaired from it automatically"), "{findings}");
    volume.write(&cluster, volume.new_key(), Some(b"still writable".to_vec())).unwrap();
    cluster.add_server();
    verify_replaced(cluster, &volume);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_intact_replica_moves_away_from_an_unreadable_one_which_is_replaced_too() {
    let (mut cluster, volume) = with_lasting_error(1);
    let target = cluster.add_server();
    volume.complete(&cluster, &volume.move_words(&cluster, OTHER, target)).unwrap();
    verify_replaced(cluster, &volume);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_replica_whose_repair_needs_its_lost_index_is_replaced() {
    let mut cluster = Cluster::start(2, 0);
    let mut volume = Volume::create(&cluster, 1, 2, "records and index".to_owned());
    for (extension, sectors) in [("dat", 2), ("idx", 1)] {
        let range = 0..sectors * BAD_SECTOR_BYTES;
        let damage = Damage { server: WORN, extension, kind: Kind::BadSectors, range };
        volume.damage(&cluster, &[WORN, OTHER], &damage);
    }
    cluster.add_server();
    volume.scrub(&cluster).unwrap();
    verify_replaced(cluster, &volume);
}

/// OpenZFS reads a block before it overwrites a part of it, and fails with `ECKSUM` if that is corrupt.
#[test]
#[ignore = "scenario"]
fn scenario_a_replica_whose_repairs_keep_failing_is_replaced() {
    /// The number of `ECKSUM` on Linux, where it is `EBADE`.
    const ECKSUM: i32 = 52;
    let mut cluster = Cluster::start(2, 0);
    let mut volume = Volume::create(&cluster, 1, 2, "failing repairs".to_owned());
    let dat = volume.dat(&cluster, WORN);
    let start = dat.records.iter().find(|record| record.key == 1).unwrap().range.start + 100;
    let damage =
        Damage { server: WORN, extension: "dat", kind: Kind::Garbage, range: start..start + 8 };
    volume.damage(&cluster, &[WORN, OTHER], &damage);
    for _ in 0..1_000 {
        cluster.servers[WORN].disk.plan(Operation::Write, Some("dat"), 0, Fault::Fails(ECKSUM));
    }
    cluster.add_server();
    volume.scrub(&cluster).unwrap();
    verify_replaced(cluster, &volume);
}
