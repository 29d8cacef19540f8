//! Repairs a corrupt record in place. A record's bytes are identical on every replica, so any
//! intact one can overwrite it.

use std::io;

use super::{
    append::{AppendError, RecordBytes, append_records},
    existing::read_ends,
    outbox::Records,
};
use crate::{
    engine::{records::Scanner, volume::Volume},
    format::record_len,
    replica::Event,
};
use dulse_shared::{
    id::{NeedleKey, Ts},
    wire::Epoch,
};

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

/// Locates this replica's copy of another replica's corrupt record `bad`. `None` unless the copy is
/// intact and the same version.
pub fn intact_record(volume: &Volume, bad: &BadRecord) -> io::Result<Option<Records>> {
    let BadRecord { key, len, ts, epoch } = *bad;
    let Some(found) = volume.locate(key) else { return Ok(None) };
    let start = found.offset;
    let end = found.offset + len;
    let own_from = if found.is_own { start } else { end };
    let mut scanner = Scanner::new(&*found.dat, volume.version(), own_from, start, end);
    let config = volume.config();
    let is_current = config.epoch == epoch
        && config.members.contains(&volume.me)
        && !volume.published().has_newer(key);
    let is_same = scanner.record_at(start)?.is_ok_and(|record| {
        (record.key, record.len) == (key, len) && ts.map_or(is_current, |ts| record.ts == ts)
    });
    Ok(is_same.then(|| Records { dat: found.dat.clone(), range: start..end }))
}

/// Overwrites a corrupt record with `record`. Returns whether the needle is no longer corrupt.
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
        let written = append_records(&*found.dat, &[record], 0, found.offset);
        log.repaired_records += 1;
        written.map_err(|(AppendError::Volume(error) | AppendError::Spool(error))| error)?;
        found.dat.sync_data().inspect_err(|error| {
            volume.fail("syncing the volume file", error);
            log.replica.step(Event::DiskFailed, &mut Vec::new());
        })?;
    }
    Ok(bad_record(volume, bad.key).is_none())
}
