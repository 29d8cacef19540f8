//! The step of a compaction that keeps recent tombstones, and raises the floor for the others.
//!
//! Kept tombstones follow the live needles, and precede the log. They have their original stamps, which
//! may be older than those of the records before them.

use dulse_shared::id::{Cookie, NeedleKey};

use super::{copy::Copy, error::CompactionError};
use crate::{
    engine::{
        key_floor::{DropRule, assigned_key},
        log::is_filler_key,
        map::Entry,
        records::{LiveEntry, RecordReader, Scanner, tombstone_entries},
    },
    format::{CURRENT_VERSION, IndexRow, Offset, RowSize, encode_tombstone},
};

/// The number of index rows, and the maximum number of tombstones, in one write.
pub(super) const ROWS_AT_ONCE: usize = 8192;
/// The size of the reads of tombstones, which mostly lie together.
const READ_BYTES: u64 = 4 << 10;

impl Copy<'_> {
    /// Writes the tombstones to keep among those that existed when the compaction began. The live
    /// needles must have been copied. A key that was deleted since then has its tombstone in the log.
    pub(super) fn keep_tombstones(
        &mut self,
        pace: &mut dyn FnMut(u64) -> bool,
    ) -> Result<(), CompactionError> {
        let volume = self.volume;
        let Some(rule) = DropRule::of(volume) else { return Ok(()) };
        let newest = volume.log().last_ts;
        let (reader, revision) = {
            let published = volume.published();
            let reader =
                RecordReader::new(published.dat.clone(), CURRENT_VERSION, published.own_from);
            (reader, published.revision)
        };
        let mut reader = reader.reading_ahead(READ_BYTES, self.copied_to);
        let start = self.len;
        let mut from = 0;
        while from < self.copied_to {
            let found = tombstone_entries(volume, revision, from..self.copied_to);
            let (entries, end) = found.ok_or(CompactionError::Busy)?;
            for batch in entries.chunks(ROWS_AT_ONCE) {
                let mut records = Vec::new();
                for &LiveEntry { offset, key, .. } in batch {
                    let Some(assigned) = self.assigned_if_forgotten(key) else { continue };
                    let (cookie, ts) = match reader.indexed_frame(offset, key, 0) {
                        Ok((head, tail)) => (head.header().cookie, tail.ts),
                        Err(_) if is_filler_key(key) => continue,
                        // The delete cannot be newer than the file's last record.
                        Err(_) => (Cookie(0), newest),
                    };
                    if rule.drops(assigned, ts) {
                        self.deleted.floor = self.deleted.floor.max(assigned);
                    } else {
                        self.deleted.kept_tombstones += 1;
                        records.extend(encode_tombstone(key, cookie, ts));
                    }
                }
                self.write(&mut records)?;
                if !pace(reader.take_cost()) {
                    return Err(CompactionError::Stopped);
                }
            }
            from = end;
        }
        self.enter_tombstones(start)?;
        self.begin_log_after_own_records(start);
        Ok(())
    }

    /// The [`assigned_key`] of a deleted key, unless the new file has a record of it already.
    fn assigned_if_forgotten(&self, key: NeedleKey) -> Option<u64> {
        if self.map.lookup(key).is_some() { None } else { assigned_key(self.volume, key) }
    }

    /// Reads the tombstones from `start` on back from the disk, and adds them to the new map and
    /// index.
    pub(super) fn enter_tombstones(&mut self, start: u64) -> Result<(), CompactionError> {
        if start == self.len {
            return Ok(());
        }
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

    pub(super) fn enter(&mut self, IndexRow { key, offset, size }: IndexRow) {
        let entry = Entry { offset, size };
        let before = self.map.insert(key, entry);
        self.counters.moved(key, before, entry, CURRENT_VERSION);
    }
}
