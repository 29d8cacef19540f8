//! Missing, truncated and corrupt shards.

use dulse_volume::{
    disk::simulated::{EIO, Fault, Operation},
    offline::seaweedfs_ec::Outcome,
};

use crate::fixture::{Fixture, OUT, PLAIN, SMALL, Spec, path, shard};

const CHECKSUMMED: Spec = Spec { has_checksums: true, ..PLAIN };
/// Offsets in shard 0, both in needle 1.
const COOKIE: usize = 8;
const DATA: usize = 40;

#[test]
fn four_missing_shards_are_reconstructed_and_five_are_too_many() {
    let fixture = Fixture::new(PLAIN);
    fixture.remove_shards([0, 4, 9, 11]);
    assert!(fixture.assert_imports().contains("their cookies and metadata are not"));
    let fixture = Fixture::new(PLAIN);
    fixture.remove_shards([0, 4, 9, 11, 13]);
    fixture.assert_fails("found 9 of 14, but 10 are required (missing: [0, 4, 9, 11, 13])");
}

#[test]
fn truncated_shards_are_used_as_far_as_they_go() {
    let fixture = Fixture::new(PLAIN);
    fixture.remove_everywhere("vif");
    fixture.remove_shards([1, 12]);
    fixture.edit(&shard(2), |bytes| bytes.truncate(5 * SMALL));
    fixture.edit(&shard(3), |bytes| bytes.truncate(5 * SMALL + 7));
    // Only the start of the truncated shards can repair this.
    fixture.edit(&shard(0), |bytes| bytes[COOKIE] ^= 1);
    assert!(fixture.assert_imports().contains("pics_7.ec03 is truncated"));
}

#[test]
fn an_unreadable_block_is_reconstructed() {
    let fixture = Fixture::new(PLAIN);
    fixture.disk.plan(Operation::Read, Some("ec04"), 2, Fault::Fails(EIO));
    assert!(fixture.assert_imports().contains("pics_7.ec04 is unreadable at offset"));
}

#[test]
fn parity_locates_two_corrupt_shards() {
    let fixture = Fixture::new(PLAIN);
    for number in [0, 11] {
        fixture.edit(&shard(number), |bytes| bytes.iter_mut().for_each(|byte| *byte ^= 0x5a));
    }
    let warnings = fixture.assert_imports();
    assert_eq!(warnings.matches("has a parity mismatch").count(), 2, "{warnings}");
}

#[test]
fn unlabelled_shards_of_another_encoding_are_not_used() {
    for needles in [40, 59, 80] {
        let fixture = Fixture::new(PLAIN);
        let other = Fixture::new(Spec { needles, ..PLAIN });
        fixture.remove_everywhere("vif");
        for number in [9, 10] {
            fixture.disk.put(&shard(number), other.disk.contents(&shard(number)).unwrap());
        }
        assert!(fixture.assert_imports().contains("pics_7.ec10"));
    }
}

#[test]
fn checksums_locate_as_many_corrupt_shards_as_there_are_spares() {
    let fixture = Fixture::new(CHECKSUMMED);
    for number in [0, 1, 2, 10] {
        fixture.edit(&shard(number), |bytes| bytes[COOKIE] ^= 1);
    }
    assert_eq!(fixture.assert_imports().matches("has a checksum mismatch").count(), 4);
}

#[test]
fn an_intact_duplicate_replaces_a_corrupt_shard() {
    let fixture = Fixture::new(CHECKSUMMED);
    fixture.remove_shards(10..14);
    fixture.disk.put(&path(2, "ec00"), fixture.disk.contents(&shard(0)).unwrap());
    fixture.edit(&shard(0), |bytes| bytes[COOKIE] ^= 1);
    assert!(fixture.assert_imports().contains("/server0/pics_7.ec00 has a checksum mismatch"));
}

#[test]
fn with_one_spare_shard_the_needles_checksums_locate_a_corrupt_one() {
    let fixture = Fixture::new(PLAIN);
    fixture.remove_shards([5, 12, 13]);
    fixture.edit(&shard(1), |bytes| bytes.iter_mut().for_each(|byte| *byte ^= 0x5a));
    let report = fixture.run(OUT, true).unwrap();
    // A record whose unchecked bytes alone lie in that shard has two valid readings.
    assert!(report.problems.len() <= 2, "{report:?}");
    assert_eq!(report.needles + report.problems.len(), fixture.live.len() as u64);
    assert!(report.warnings.concat().contains("too few spare shards"), "{report:?}");
}

#[test]
fn a_corrupt_cookie_that_cannot_be_repaired_is_reported() {
    for (spec, missing, words) in [
        (PLAIN, 11..14, "needle 1 is unrecoverable: the shards disagree"),
        (CHECKSUMMED, 10..14, "pics_7.ec00 is corrupt and no spare shard can repair it"),
    ] {
        let fixture = Fixture::new(spec);
        fixture.remove_shards(missing);
        fixture.edit(&shard(0), |bytes| bytes[COOKIE] ^= 1);
        fixture.assert_fails(words);
    }
}

#[test]
fn salvage_omits_only_the_unrecoverable_needles() {
    let mut fixture = Fixture::new(PLAIN);
    fixture.remove_shards(10..14);
    fixture.edit(&shard(0), |bytes| bytes[DATA] ^= 1);
    fixture.assert_fails("needle 1 is unrecoverable: checksum mismatch");
    let report = fixture.run(OUT, true).unwrap();
    assert_eq!((report.outcome, report.problems.len()), (Outcome::Imported, 1));
    fixture.live.remove(&1);
    fixture.assert_output();
}

/// One spare shard detects a flip, and two repair it.
#[test]
fn no_flipped_bit_reaches_the_output_while_a_shard_is_spare() {
    let spec = Spec { shards: (3, 2), needles: 6, ..PLAIN };
    let len = Fixture::new(spec).disk.contents(&shard(0)).unwrap().len();
    let mut repaired = 0;
    let mut refused = 0;
    for (number, offset) in (0..len).map(|offset| (1 + offset % 3, offset)) {
        let flipped = || {
            let fixture = Fixture::new(spec);
            fixture.edit(&shard(number), |bytes| bytes[offset] ^= 1 << (offset % 8));
            fixture
        };
        flipped().assert_imports();
        let fixture = flipped();
        fixture.remove_shards([0]);
        if fixture.run(OUT, false).is_ok_and(|report| report.outcome == Outcome::Imported) {
            fixture.assert_output();
            repaired += 1;
        } else {
            refused += 1;
        }
    }
    assert!(repaired > 0 && refused > 0, "{repaired} repaired, {refused} refused");
}
