//! One replica on a worn disk: damage costs only the records that it hit.

mod gaps;
mod lost_files;
mod restart;
mod running;

use std::{collections::BTreeSet, ops::Range, path::Path};

use dulse_volume::{
    disk::simulated::{BAD_SECTOR_BYTES, SimulatedDisk},
    engine::{
        log::{bad_record, repair_record},
        wear::repair_sectors,
    },
    format::record_len,
    io::reader::ReadError,
};

use crate::{
    harness::{Rig, key},
    mending::fetch,
};

const SECTOR: u64 = BAD_SECTOR_BYTES;
/// The needles of a test's volume. Its index has two sectors.
const KEYS: Range<u64> = 1..301;
/// The needles that are deleted. They fill whole sectors, and so do their tombstones.
const DELETED: Range<u64> = 100..240;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Damage {
    BadSector,
    Garbage,
    Zeros,
}

const DAMAGES: [Damage; 3] = [Damage::BadSector, Damage::Garbage, Damage::Zeros];

impl Damage {
    /// Destroys the sector at `offset` of a file, and returns its range.
    fn apply(self, disk: &SimulatedDisk, path: &Path, offset: u64) -> Range<u64> {
        let start = offset - offset % SECTOR;
        let sector = start..start + SECTOR;
        match self {
            Self::BadSector => disk.add_bad_sector(path, offset),
            Self::Garbage => disk.fill_with_garbage(path, sector.clone()),
            Self::Zeros => disk.fill_with_zeros(path, sector.clone()),
        }
        sector
    }
}

fn text(number: u64) -> Vec<u8> {
    format!("Line {number} of a text that people would store. ").repeat(5).into_bytes()
}

/// A volume without a checkpoint after its first write. A last needle follows the tombstones.
fn filled() -> (SimulatedDisk, Rig) {
    let disk = SimulatedDisk::new(1);
    let rig = Rig::on(&disk);
    fill(&rig);
    (disk, rig)
}

fn fill(rig: &Rig) {
    let last = KEYS.end - 1;
    for number in KEYS.start..last {
        rig.put(number, &text(number)).unwrap();
    }
    for number in DELETED {
        rig.delete(number).unwrap();
    }
    rig.put(last, &text(last)).unwrap();
}

fn at_rest() -> (SimulatedDisk, Rig) {
    let (disk, rig) = filled();
    rig.volume.rest().unwrap();
    (disk, rig)
}

fn record(rig: &Rig, number: u64) -> Range<u64> {
    let found = rig.volume.locate(key(number)).unwrap();
    found.offset..found.offset + record_len(found.body_len(), rig.volume.version())
}

/// An offset in a sector that has only deleted needles.
fn among_deleted(rig: &Rig) -> u64 {
    record(rig, DELETED.start - 1).end + 2 * SECTOR
}

/// An offset in a sector that has tombstones.
fn among_tombstones(rig: &Rig) -> u64 {
    record(rig, KEYS.end - 1).start - SECTOR / 2
}

/// The live needles that lie at least partly in `range`.
fn hit_by(rig: &Rig, range: &Range<u64>) -> BTreeSet<u64> {
    let is_hit = |number: &u64| {
        let record = record(rig, *number);
        record.start < range.end && range.start < record.end
    };
    KEYS.filter(|number| !DELETED.contains(number)).filter(is_hit).collect()
}

/// The needles that read as corrupt. Every other one must read as it was written or deleted.
fn corrupt_needles(rig: &Rig) -> BTreeSet<u64> {
    let is_corrupt = |number: &u64| match rig.read(*number) {
        Err(ReadError::NotFound) if DELETED.contains(number) => false,
        Err(ReadError::Corrupt { .. }) if !DELETED.contains(number) => true,
        Ok(needle) if !DELETED.contains(number) && needle.data == text(*number) => false,
        other => panic!("needle {number}: {other:?}"),
    };
    KEYS.filter(is_corrupt).collect()
}

/// Repairs the volume as a server does, with the intact copies that `may_fetch` allows.
fn repair(rig: &Rig, may_fetch: impl Fn(u64) -> bool) {
    let (_, other) = filled();
    repair_sectors(&rig.volume).unwrap();
    for key in rig.volume.scrubbed().bad_keys().into_iter().filter(|key| may_fetch(key.as_u64())) {
        let mut bad = bad_record(&rig.volume, key).unwrap();
        bad.epoch = other.volume.config().epoch;
        repair_record(&rig.volume, &bad, &fetch(&other, &bad).unwrap()).unwrap();
    }
    repair_sectors(&rig.volume).unwrap();
    rig.volume.scrub_needles(&rig.volume.scrubbed().bad_keys(), &|_| true);
}
