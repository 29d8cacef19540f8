//! A compaction whose output is a stub: the base takes the place of the live records.
//!
//! A base may hold needles that were deleted after it was encoded. Each gets a tombstone before the log begins,
//! so the stub reads as an ordinary volume file with the same live needles. The swap compares their digest.

use std::io;

use dulse_shared::id::{NeedleKey, Ts};

use super::{copy::Copy, error::CompactionError};
use crate::{
    disk::Stub,
    engine::{map::Entry, records::Scanner, volume::Volume},
    erasure::{BaseReader, BaseRow, Descriptor},
    format::{CURRENT_VERSION, IndexRow, Offset, RowSize, encode_tombstone},
};

/// The number of index rows, and the maximum number of tombstones, in one write.
const ROWS_AT_ONCE: usize = 8192;

impl Copy<'_> {
    /// Makes the new file a stub of the erasure-coded `base`, with a tombstone for each needle that
    /// this replica has deleted since the encoding.
    pub(super) fn take_base(&mut self, base: &BaseReader) -> Result<(), CompactionError> {
        let descriptor = &base.descriptor;
        if descriptor.records_start != self.len {
            return Err(io::Error::other("the shards have a different superblock length").into());
        }
        check_is_not_newer(self.volume, descriptor)?;
        self.dat = Stub::create(self.dat.clone(), self.superblock, base)?;
        self.claim.consume(descriptor.rows_bytes())?;
        self.len = descriptor.records_end;
        let dat = self.dat.clone();
        let ts = self.volume.log().last_ts;
        let stub = dat.stub().ok_or(CompactionError::Differs)?;
        let mut rows = Vec::with_capacity(ROWS_AT_ONCE);
        stub.rows(|row| {
            rows.push(row);
            if rows.len() == ROWS_AT_ONCE { self.enter_rows(&mut rows, ts) } else { Ok(()) }
        })?;
        self.enter_rows(&mut rows, ts)?;
        self.enter_tombstones(descriptor.records_end)?;
        self.begin_log(descriptor.own_from);
        Ok(())
    }

    /// Adds rows of the base to the new map and index, and writes a tombstone for each needle that
    /// is no longer live.
    fn enter_rows(&mut self, rows: &mut Vec<BaseRow>, ts: Ts) -> io::Result<()> {
        let mut tombstones = Vec::new();
        for row in rows.iter() {
            let here = self.volume.published().map.lookup(row.key);
            if here.is_none_or(|entry| entry.size != RowSize::Live(row.size)) {
                tombstones.extend(encode_tombstone(row.key, row.cookie, ts));
            }
            self.enter(row.index_row());
        }
        self.append_rows(rows.drain(..).map(|row| row.index_row()))?;
        self.write(&mut tombstones)
    }

    /// Reads the tombstones from `start` on back from the disk, and adds them to the new map and
    /// index.
    fn enter_tombstones(&mut self, start: u64) -> Result<(), CompactionError> {
        let dat = self.dat.clone();
        dat.sync_data()?;
        dat.forget_cached(start..self.len)?;
        let mut scanner = Scanner::new(&*dat, CURRENT_VERSION, start, start, self.len);
        let mut rows = Vec::new();
        while let Some(record) = scanner.advance()? {
            let record = record.map_err(|_| CompactionError::Differs)?;
            let offset = Offset::from_bytes(record.offset).ok_or(CompactionError::Differs)?;
            let row = IndexRow { key: record.key, offset, size: RowSize::Tombstone };
            self.enter(row);
            rows.push(row);
            if rows.len() == ROWS_AT_ONCE {
                self.append_rows(rows.drain(..))?;
            }
        }
        Ok(self.append_rows(rows.into_iter())?)
    }

    fn enter(&mut self, IndexRow { key, offset, size }: IndexRow) {
        let entry = Entry { offset, size };
        let before = self.map.insert(key, entry);
        self.counters.moved(key, before, entry, CURRENT_VERSION);
    }
}

/// Fails if this replica has newer needles than the shards, which the digest cannot detect if their
/// sizes are equal. Masters that were restored from an old directory may name a shard generation
/// from before the volume was decoded and overwritten.
fn check_is_not_newer(volume: &Volume, base: &Descriptor) -> io::Result<()> {
    let (dat, own_from, end) = {
        let published = volume.published();
        (published.dat.clone(), published.own_from, published.end)
    };
    let has_newer_base =
        dat.stub().is_some_and(|stub| stub.descriptor().encoded_in > base.encoded_in);
    let is_local = |offset: &u64| dat.stub().is_none_or(|stub| !stub.is_in_base(*offset));
    // Timestamps increase within a file.
    let newest = match last_live_offset(volume).filter(is_local) {
        Some(offset) => {
            Scanner::new(&*dat, CURRENT_VERSION, own_from, offset, end).record_at(offset)?.ok()
        }
        None => None,
    };
    if has_newer_base || newest.is_some_and(|record| record.ts > base.newest_stamp) {
        return Err(io::Error::other(
            "this replica is newer than the shards, so the masters may have an outdated state: run \
             `dulse volume decode`",
        ));
    }
    Ok(())
}

fn last_live_offset(volume: &Volume) -> Option<u64> {
    let mut last = None;
    let mut next = NeedleKey::new(1);
    while let Some(first) = next {
        let piece = volume.published().piece(first);
        let live = piece.entries.iter().filter(|(_, entry)| entry.size != RowSize::Tombstone);
        last = last.max(live.map(|(_, entry)| entry.offset.as_bytes()).max());
        next = piece.next;
    }
    last
}
