//! A compaction whose output is a stub: the base takes the place of the live records.
//!
//! A base may hold needles that were deleted after it was encoded. Each gets a tombstone before the log begins.
//! A replica that switches late may also have needles that were restored since, and keeps them. So the stub
//! reads as an ordinary volume file with the same live needles. The swap compares their digest.

use std::io;

use dulse_shared::id::{NeedleKey, Ts};

use super::{copy::Copy, error::CompactionError, tombstones::ROWS_AT_ONCE};
use crate::{
    disk::Stub,
    engine::{
        map::Entry,
        records::{RecordReader, Scanner},
        volume::Volume,
    },
    erasure::{BaseReader, BaseRow, Descriptor},
    format::{CURRENT_VERSION, RowSize, encode_tombstone},
};

impl Copy<'_> {
    /// Makes the new file a stub of the erasure-coded `base`, with a tombstone for each needle that
    /// this replica has deleted since the encoding.
    pub(super) fn take_base(&mut self, base: &BaseReader) -> Result<(), CompactionError> {
        let descriptor = &base.descriptor;
        if descriptor.records_start != self.len {
            return Err(io::Error::other("the shards have a different superblock length").into());
        }
        check_is_not_newer(self.volume, descriptor)?;
        let newer_from = newer_from(self.volume, descriptor, self.copied_to)?;
        self.dat = Stub::create(self.dat.clone(), self.superblock, base)?;
        self.claim.consume(descriptor.rows_bytes())?;
        self.len = descriptor.records_end;
        let dat = self.dat.clone();
        let mut old = {
            let published = self.volume.published();
            RecordReader::new(published.dat.clone(), CURRENT_VERSION, published.own_from)
        };
        let stub = dat.stub().ok_or(CompactionError::Differs)?;
        let mut rows = Vec::with_capacity(ROWS_AT_ONCE);
        stub.rows(|row| {
            rows.push(row);
            if rows.len() == ROWS_AT_ONCE { self.enter_rows(&mut rows, &mut old) } else { Ok(()) }
        })?;
        self.enter_rows(&mut rows, &mut old)?;
        self.enter_tombstones(descriptor.records_end)?;
        self.copy_newer(newer_from, descriptor.newest_stamp, descriptor.own_from)
    }

    /// Adds rows of the base to the new map and index, and writes a tombstone for each needle that
    /// is no longer live.
    fn enter_rows(&mut self, rows: &mut Vec<BaseRow>, old: &mut RecordReader) -> io::Result<()> {
        let mut tombstones = Vec::new();
        for row in rows.iter() {
            let here = self.volume.published().map.lookup(row.key);
            if here.is_none_or(|entry| entry.size != RowSize::Live(row.size)) {
                // The stamp is that of the delete, or 0 if a vacuum has dropped its tombstone.
                let delete = here.and_then(|Entry { offset, size }| {
                    old.indexed_frame(offset.as_bytes(), row.key, size.body_len()).ok()
                });
                let ts = delete.map_or_else(Ts::default, |(_, tail)| tail.ts);
                tombstones.extend(encode_tombstone(row.key, row.cookie, ts));
            }
            self.enter(row.index_row());
        }
        self.append_rows(rows.drain(..).map(|row| row.index_row()))?;
        self.write(&mut tombstones)
    }
}

/// Fails if this replica is a stub of newer shards, which the digest cannot detect if the needles' sizes
/// are equal. Masters that were restored from an old directory may name an earlier shard generation.
fn check_is_not_newer(volume: &Volume, base: &Descriptor) -> io::Result<()> {
    let dat = volume.published().dat.clone();
    if dat.stub().is_some_and(|stub| stub.descriptor().encoded_in > base.encoded_in) {
        return Err(io::Error::other(
            "this replica is newer than the shards, so the masters may have an outdated state: run \
             `dulse volume decode`",
        ));
    }
    Ok(())
}

/// An offset from which on the records before `end` include all live ones that are newer than the shards.
fn newer_from(volume: &Volume, base: &Descriptor, end: u64) -> io::Result<u64> {
    let (dat, own_from) = {
        let published = volume.published();
        (published.dat.clone(), published.own_from)
    };
    let first_local = dat.stub().map_or(0, |stub| stub.descriptor().records_end);
    let Some(last) = last_live_offset(volume, end).filter(|offset| *offset >= first_local) else {
        return Ok(end);
    };
    // Timestamps increase within a file, and a corrupt record that is not newer is intact in the shards.
    let newest = Scanner::new(&*dat, CURRENT_VERSION, own_from, last, end).record_at(last)?;
    let has_newer = match newest {
        Ok(record) => record.ts > base.newest_stamp,
        Err(_) => dat.stub().is_some(),
    };
    Ok(if has_newer { first_local } else { end })
}

fn last_live_offset(volume: &Volume, end: u64) -> Option<u64> {
    let mut last = None;
    let mut next = NeedleKey::new(1);
    while let Some(first) = next {
        let piece = volume.published().piece(first);
        let live = piece.entries.iter().filter(|(_, entry)| entry.size != RowSize::Tombstone);
        last =
            last.max(live.map(|(_, entry)| entry.offset.as_bytes()).filter(|at| *at < end).max());
        next = piece.next;
    }
    last
}
