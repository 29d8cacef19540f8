//! Computes what a backup's copy of a volume lacks: the committed records after its cursor, or the
//! whole files.
//!
//! Neither is sent to a backup that has records which this volume has lost. Damage must not pass
//! for such a loss: the ending of a corrupt record is ignored, and index rows count only if they
//! lead from record to record up to the end of the file.

use std::{cell::Cell, io, ops::Range, sync::Arc};

use dulse_shared::{
    id::LogIndex,
    wire::mirror::{
        ENDING_BYTES, KnownCopy, RowsHeader, TailCursor, TailHeader, TailRequest, Tolerance,
    },
};

use super::{
    index_file::{load_rows, surviving_rows},
    sidecar::LogStart,
    snapshot::Snapshot,
};
use crate::{
    disk::{VolumeFile, ZeroFilled, is_bad_sector, read_exact_at},
    engine::{records::Scanner, volume::Volume, wear::zero_filled},
    format::{IndexRow, Version, record_len},
};

/// The response to a backup's request for a volume's new data: a header, and the file ranges to
/// send.
pub(crate) struct Increment {
    pub(crate) header: TailHeader,
    /// The file ranges that follow the header, in order.
    pub(crate) ranges: Vec<(Arc<dyn VolumeFile>, Range<u64>)>,
    /// Whether a needed index row was missing or wrong. The response is then still safe, but may
    /// ask for a whole copy that an intact index would avoid.
    pub(crate) doubts_index: bool,
}

/// A snapshot of the committed part of a volume. Appends and compactions do not change it, so it is
/// read without a lock.
pub(crate) struct Committed {
    snapshot: Snapshot,
    version: Version,
    dat: Arc<dyn VolumeFile>,
    /// `dat` with zeros for its bad sectors.
    zero_filled: Arc<dyn VolumeFile>,
    idx: Arc<dyn VolumeFile>,
    /// The digest of the live needles. `None` if the index file is broken and lacks rows.
    digest: Option<u64>,
    doubts_index: Cell<bool>,
    /// The end of the log, including the uncommitted records.
    pub(crate) appended: LogIndex,
}

/// How a volume's log relates to a backup's copy of it.
enum BackupRelation {
    /// The backup lacks exactly the records from this log index and file offset on.
    From(LogIndex, u64),
    Compacted,
    Diverged,
}

impl Committed {
    /// Takes a snapshot of the committed part of `volume`. Blocks while a batch is written.
    pub(crate) fn of(volume: &Volume) -> io::Result<Self> {
        let log = volume.try_lock_log()?;
        let (mut snapshot, [dat, idx]) = Snapshot::of_committed(volume, &log)?;
        snapshot.log.history.forget_writers();
        let appended = log.replica.log().end;
        let digest = (!log.idx_is_broken).then_some(volume.published().counters.digest);
        let zero_filled = zero_filled(volume, dat.clone(), snapshot.file.revision);
        let version = volume.version();
        let doubts_index = Cell::new(false);
        Ok(Self { snapshot, version, dat, zero_filled, idx, digest, doubts_index, appended })
    }

    /// Marks the index as incomplete, so that no backup appends to its copy of it.
    pub(crate) fn distrust_index(&mut self) {
        self.digest = None;
    }

    /// The index after the last committed record.
    pub(crate) fn end(&self) -> LogIndex {
        self.snapshot.log.end
    }

    /// Works out what the backup that sent `request` lacks. Blocks on the disk.
    pub(crate) fn increment(
        self,
        request: &TailRequest,
        tolerance: Tolerance,
    ) -> io::Result<Increment> {
        let Snapshot { dat_len, idx_len, is_large, .. } = self.snapshot;
        let descent =
            request.copy.map_or(Ok(BackupRelation::Compacted), |copy| self.descent(&copy))?;
        let cursor = || self.cursor(request.copy.map(|copy| copy.cursor));
        let dat = if tolerance.zeros { &self.zero_filled } else { &self.dat }.clone();

        let (header, ranges) = match descent {
            BackupRelation::Diverged => (TailHeader::Diverged, Vec::new()),
            _ if request.whole => {
                let snapshot = serde_json::to_string(&self.snapshot)?;
                let mut idx = self.idx.clone();
                if tolerance.zeros && self.digest.is_none() {
                    idx = Arc::new(ZeroFilled::new(idx));
                }
                let ranges = vec![(dat, 0..dat_len), (idx, 0..idx_len)];
                (TailHeader::Whole { snapshot, cursor: cursor()? }, ranges)
            }
            BackupRelation::From(next, start) if start <= dat_len => {
                let mut ranges = vec![(dat, start..dat_len)];
                let mut rows = None;
                if tolerance.rows {
                    let range = self.rows_from(next);
                    rows = Some(RowsHeader { bytes: range.end - range.start, is_large });
                    ranges.push((self.idx.clone(), range));
                }
                let bytes = dat_len - start;
                (
                    TailHeader::Records { bytes, cursor: cursor()?, volume_bytes: dat_len, rows },
                    ranges,
                )
            }
            BackupRelation::From(..) | BackupRelation::Compacted => {
                (TailHeader::Compacted, Vec::new())
            }
        };

        Ok(Increment { header, ranges, doubts_index: self.doubts_index.get() })
    }

    /// The cursor after the last record. Its ending is left out if that record is corrupt, because
    /// a repair would change it. An ending that the `known` cursor has needs no verification.
    fn cursor(&self, known: Option<TailCursor>) -> io::Result<TailCursor> {
        let Snapshot { log, dat_len, .. } = &self.snapshot;
        let mut ending = if log.end > log.begin { self.ending_at(*dat_len)? } else { None };
        let is_known = known.is_some_and(|known| (known.next, known.ending) == (log.end, ending));
        if ending.is_some() && !is_known && !self.is_intact_before(log.end)? {
            ending = None;
        }
        let epoch = log.history.epoch_before(log.end);
        Ok(TailCursor { next: log.end, epoch, ending, digest: self.digest })
    }

    fn descent(&self, copy: &KnownCopy) -> io::Result<BackupRelation> {
        let by_log = self.descent_by_log(&copy.cursor)?;
        let (BackupRelation::Diverged, Some((len, ending))) = (&by_log, copy.file) else {
            return Ok(by_log);
        };
        // A restored volume has a new log, but has lost nothing if its file begins with the
        // backup's copy.
        let LogStart { offset, index } = self.snapshot.file.log;
        if len > offset || (self.ending_at(len)? != Some(ending) && !self.is_corrupt_up_to(len)?) {
            return Ok(BackupRelation::Diverged);
        }
        Ok(if len == offset { BackupRelation::From(index, len) } else { BackupRelation::Compacted })
    }

    fn descent_by_log(&self, cursor: &TailCursor) -> io::Result<BackupRelation> {
        let log = &self.snapshot.log;
        let next = cursor.next;
        if next > log.end
            || log.history.epoch_before(next) != cursor.epoch
            || (next == log.end && contradicts(cursor.digest, self.digest))
        {
            return Ok(BackupRelation::Diverged);
        }
        if next < log.begin || self.digest.is_none() {
            return Ok(BackupRelation::Compacted);
        }
        let Some(offset) = self.offset_of(next)? else { return Ok(BackupRelation::Compacted) };
        if next > log.begin
            && contradicts(cursor.ending, self.ending_at(offset)?)
            && self.is_intact_before(next)?
        {
            return Ok(BackupRelation::Diverged);
        }
        Ok(BackupRelation::From(next, offset))
    }

    /// The range of the index file with the rows from log index `index` on. This relies on the
    /// file ending with one row for each committed record, in log order.
    fn rows_from(&self, index: LogIndex) -> Range<u64> {
        let idx_len = self.snapshot.idx_len;
        let row_len = self.snapshot.width().row_len() as u64;
        idx_len.saturating_sub((self.end().0 - index.0).saturating_mul(row_len))..idx_len
    }

    /// The file offset of the record at log index `index`. `None` unless each row from there on
    /// ends where the next one begins, and the last at the end of the file.
    fn offset_of(&self, index: LogIndex) -> io::Result<Option<u64>> {
        let Snapshot { dat_len, idx_len, .. } = self.snapshot;
        let mut covered: Option<Range<u64>> = None;
        let mut do_rows_adjoin = true;
        let follow = |row: IndexRow| {
            let offset = row.offset.as_bytes();
            let covered = covered.get_or_insert(offset..offset);
            do_rows_adjoin &= covered.end == offset;
            covered.end = self.end_of(&row);
        };
        let rows = self.rows_from(index);
        let (loaded, _) = load_rows(&*self.idx, self.snapshot.width(), rows, follow)?;
        let covered = covered.unwrap_or(dat_len..dat_len);
        if do_rows_adjoin && loaded == idx_len && covered.end == dat_len {
            return Ok(Some(covered.start));
        }
        self.doubts_index.set(true);
        Ok(None)
    }

    /// Whether the record before log index `index` is known to be intact.
    fn is_intact_before(&self, index: LogIndex) -> io::Result<bool> {
        self.offset_of(LogIndex(index.0 - 1))?.map_or(Ok(false), |offset| self.is_intact(offset))
    }

    /// Whether a corrupt record ends at the file offset `end`.
    fn is_corrupt_up_to(&self, end: u64) -> io::Result<bool> {
        let mut start = None;
        surviving_rows(&*self.idx, self.snapshot.width(), 0..self.snapshot.idx_len, |row| {
            if self.end_of(&row) == end {
                start = Some(row.offset.as_bytes());
            }
        })?;
        let Some(start) = start else {
            self.doubts_index.set(true);
            return Ok(false);
        };
        Ok(!self.is_intact(start)?)
    }

    fn is_intact(&self, offset: u64) -> io::Result<bool> {
        let Snapshot { dat_len, file, .. } = self.snapshot;
        let scanner = Scanner::new(&*self.dat, self.version, file.own_from, offset, dat_len);
        Ok(scanner.in_small_steps().record_at(offset)?.is_ok())
    }

    fn end_of(&self, row: &IndexRow) -> u64 {
        row.offset.as_bytes() + record_len(row.size.body_len(), self.version)
    }

    /// The checksum of the bytes just before `offset`, which identifies the record that ends there.
    /// `None` if no record can end at this offset, or if they lie on a bad sector.
    fn ending_at(&self, offset: u64) -> io::Result<Option<u32>> {
        let mut bytes = [0; ENDING_BYTES];
        if !(ENDING_BYTES as u64..=self.snapshot.dat_len).contains(&offset) {
            return Ok(None);
        }
        match read_exact_at(&*self.dat, &mut bytes, offset - ENDING_BYTES as u64) {
            Err(error) if is_bad_sector(&error) => Ok(None),
            read => read.map(|()| Some(crc32c::crc32c(&bytes))),
        }
    }
}

/// Whether both values are known, and differ.
fn contradicts<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.zip(other).is_some_and(|(one, other)| one != other)
}

#[cfg(test)]
mod tests;
