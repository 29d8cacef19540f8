//! Repairs a corrupt record in place. A record's bytes are identical on every replica, so any
//! intact one can overwrite it.

use std::{io, ops::Range, sync::Arc};

use super::{append::RecordBytes, buffered::BufferedRecords, existing::read_ends, outbox::Records};
use crate::{
    disk::{CACHED_AS_ONE_BYTES, VolumeFile, read_exact_at, write_unless_bad_edges},
    engine::{
        records::Scanner,
        volume::{Located, Volume},
    },
    format::{Version, record_len},
    replica::Event,
};
use dulse_shared::{
    id::{NeedleKey, Ts},
    wire::Epoch,
};

/// The size and the alignment of the writes of a repair, so that none ends inside a sector.
const PIECE_BYTES: u64 = 256 << 10;

/// Identifies a corrupt record to other replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BadRecord {
    pub key: NeedleKey,
    /// The record's length in bytes.
    pub len: u64,
    /// The record's timestamp, which identifies the needle's version. `None` if it is no longer
    /// readable.
    pub ts: Option<Ts>,
    /// The current epoch of the replica that has the corrupt record. Without a timestamp, only
    /// members of the same epoch know which version is meant.
    pub epoch: Epoch,
}

/// Verifies a needle from the disk, and describes its record if that is corrupt or unreadable.
pub fn bad_record(volume: &Volume, key: NeedleKey) -> Option<BadRecord> {
    volume.scrub_needles(&[key], &|_| true);
    let found = volume.locate(key)?;
    let ts = read_ends(volume, key, &found).ok().map(|ends| ends.ts);
    let len = record_len(found.body_len(), volume.version());
    let epoch = volume.config().epoch;
    let is_bad = volume.scrubbed().has_bad_needle_at(found.place());
    is_bad.then_some(BadRecord { key, len, ts, epoch })
}

/// Whether this replica's version of `key` is the one that every member of `epoch` has.
pub(crate) fn is_current_for(volume: &Volume, key: NeedleKey, epoch: Epoch) -> bool {
    let config = volume.config();
    config.epoch == epoch
        && config.members.contains(&volume.me)
        && !volume.has_gaps
        && !volume.published().has_newer(key)
}

/// Locates this replica's copy of another replica's corrupt record `bad`. `None` unless the copy is
/// intact and the same version.
pub fn intact_record(volume: &Volume, bad: &BadRecord) -> io::Result<Option<Records>> {
    let BadRecord { key, len, ts, epoch } = *bad;
    let Some(found) = volume.locate(key) else { return Ok(None) };
    let start = found.offset;
    let end = found.offset + len;
    let own_from = if found.is_own { start } else { end };
    let mut scanner = Scanner::new(&*found.dat, volume.version(), own_from, start, end);
    let is_current = is_current_for(volume, key, epoch);
    let is_same = scanner.record_at(start)?.is_ok_and(|record| {
        (record.key, record.len) == (key, len) && ts.map_or(is_current, |ts| record.ts == ts)
    });
    Ok(is_same.then(|| Records { dat: found.dat.clone(), range: start..end }))
}

/// Overwrites a corrupt record with `record`, which must verify. Returns whether the needle is no
/// longer corrupt. A part of it that shares a bad sector with other bytes is only kept, for the
/// repair of that sector.
pub fn repair_record(volume: &Volume, bad: &BadRecord, record: &RecordBytes) -> io::Result<bool> {
    {
        // The lock excludes appends and truncations, and keeps this sync's error apart from that of
        // another write.
        let mut log = volume.log();
        let Some(found) = volume.locate(bad.key) else { return Ok(true) };
        let is_bad = volume.scrubbed().has_bad_needle_at(found.place());
        if !is_bad || record_len(found.body_len(), volume.version()) != record.len() {
            return Ok(!is_bad);
        }
        let copy = BufferedRecords::new(found.offset, [record]);
        require_record(&copy, bad.key, &found, volume.version())?;
        log.repaired_records += 1;
        // Sectors lie in the stored file, whose offsets differ in a stub.
        let (stored, offset) = match found.dat.stub() {
            Some(stub) if !stub.is_in_base(found.offset) => {
                (stub.stored_file(), stub.stored_offset(found.offset))
            }
            _ => (&found.dat, found.offset),
        };
        let copy = BufferedRecords::new(offset, [record]);
        let unwritten = write_copy(&**stored, &copy, offset..offset + record.len())?;
        log.sector_copies.extend(unwritten);
        found.dat.sync_data().inspect_err(|error| {
            volume.fail("syncing the volume file", error);
            log.replica.step(Event::DiskFailed, &mut Vec::new());
        })?;
    }
    let is_repaired = bad_record(volume, bad.key).is_none();
    volume.shared.metrics.repaired_needles.inc_by(is_repaired.into());
    Ok(is_repaired)
}

/// Makes `copy` readable in place of the local record `found`.
pub(crate) fn locate_copy(found: Located, copy: &RecordBytes) -> Located {
    Located { dat: Arc::new(BufferedRecords::new(found.offset, [copy])), ..found }
}

/// Overwrites the corrupt record of `key` at `place` with `record`, which must verify, and reads it
/// back from the disk. The file must have no other writer.
pub(in crate::engine) fn overwrite_record(
    key: NeedleKey,
    place: &Located,
    version: Version,
    record: &RecordBytes,
) -> io::Result<()> {
    let Range { start, end } = place.offset..place.offset + record.len();
    let copy = BufferedRecords::new(start, [record]);
    require_record(&copy, key, place, version)?;
    write_copy(&*place.dat, &copy, start..end)?;
    place.dat.sync_data()?;
    let units = start - start % CACHED_AS_ONE_BYTES..end.next_multiple_of(CACHED_AS_ONE_BYTES);
    place.dat.forget_cached(units)?;
    require_record(&*place.dat, key, place, version)
}

/// Fails unless `file` has an intact record of `key` at the offset of `place`, and of its size.
fn require_record(
    file: &dyn VolumeFile,
    key: NeedleKey,
    place: &Located,
    version: Version,
) -> io::Result<()> {
    let start = place.offset;
    let end = start + record_len(place.body_len(), version);
    let own_from = if place.is_own { start } else { end };
    match Scanner::new(file, version, own_from, start, end).in_small_steps().record_at(start)? {
        Ok(found) if (found.key, found.size) == (key, place.body_len()) => Ok(()),
        _ => Err(io::Error::other(format!("the copy of needle {key} is corrupt"))),
    }
}

/// Copies `range` from `copy` to `dat`. Returns the parts, by offset, that cannot be written
/// because they cover only some of a bad sector.
fn write_copy(
    dat: &dyn VolumeFile,
    copy: &BufferedRecords,
    range: Range<u64>,
) -> io::Result<Vec<(u64, Vec<u8>)>> {
    let mut unwritten = Vec::new();
    let mut start = range.start;
    while start < range.end {
        let end = range.end.min((start + 1).next_multiple_of(PIECE_BYTES));
        let mut bytes = vec![0; (end - start) as usize];
        read_exact_at(copy, &mut bytes, start)?;
        let written = write_unless_bad_edges(dat, &bytes, start)?;
        for edge in [start..written.start, written.end..end] {
            let part = &bytes[(edge.start - start) as usize..(edge.end - start) as usize];
            if !part.is_empty() {
                unwritten.push((edge.start, part.to_vec()));
            }
        }
        start = end;
    }
    Ok(unwritten)
}
