//! Computes what a backup's copy of a volume lacks: the committed records after its cursor, or the
//! whole files.
//!
//! Neither is sent to a backup that has records which this volume has lost.

use std::{io, ops::Range, sync::Arc};

use dulse_shared::{
    id::LogIndex,
    wire::mirror::{ENDING_BYTES, KnownCopy, TailCursor, TailHeader, TailRequest},
};

use super::{index_file::IndexFile, snapshot::Snapshot};
use crate::{
    disk::{VolumeFile, read_exact_at},
    engine::volume::Volume,
};

/// The response to a backup's request for a volume's new data: a header, and the file ranges to
/// send.
pub(crate) struct Increment {
    pub(crate) header: TailHeader,
    /// The file ranges that follow the header, in order.
    pub(crate) ranges: Vec<(Arc<dyn VolumeFile>, Range<u64>)>,
}

/// A snapshot of the committed part of a volume. Appends and compactions do not change it, so it is
/// read without a lock.
pub(crate) struct Committed {
    snapshot: Snapshot,
    dat: Arc<dyn VolumeFile>,
    idx: Arc<dyn VolumeFile>,
    /// The digest of the live needles. `None` if the index file is broken and lacks rows.
    digest: Option<u64>,
    /// The end of the log, including the uncommitted records.
    pub(crate) appended: LogIndex,
}

/// How a volume's log relates to a backup's copy of it.
enum BackupRelation {
    /// The backup lacks exactly the records from this file offset on.
    From(u64),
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
        Ok(Self { snapshot, dat, idx, digest, appended })
    }

    /// The index after the last committed record.
    pub(crate) fn end(&self) -> LogIndex {
        self.snapshot.log.end
    }

    /// Works out what the backup that sent `request` lacks. Blocks on the disk.
    pub(crate) fn increment(self, request: &TailRequest) -> io::Result<Increment> {
        let Snapshot { dat_len, idx_len, .. } = self.snapshot;
        let descent =
            request.copy.map_or(Ok(BackupRelation::Compacted), |copy| self.descent(&copy))?;
        let cursor = self.cursor()?;
        let (header, ranges) = match descent {
            BackupRelation::Diverged => (TailHeader::Diverged, Vec::new()),
            _ if request.whole => (
                TailHeader::Whole { snapshot: serde_json::to_string(&self.snapshot)?, cursor },
                vec![(self.dat, 0..dat_len), (self.idx, 0..idx_len)],
            ),
            BackupRelation::From(start) if start <= dat_len => (
                TailHeader::Records { bytes: dat_len - start, cursor, volume_bytes: dat_len },
                vec![(self.dat, start..dat_len)],
            ),
            BackupRelation::From(_) | BackupRelation::Compacted => {
                (TailHeader::Compacted, Vec::new())
            }
        };
        Ok(Increment { header, ranges })
    }

    fn cursor(&self) -> io::Result<TailCursor> {
        let Snapshot { log, dat_len, .. } = &self.snapshot;
        Ok(TailCursor {
            next: log.end,
            epoch: log.history.epoch_before(log.end),
            ending: if log.end > log.begin { self.ending_at(*dat_len)? } else { None },
            digest: self.digest,
        })
    }

    fn descent(&self, copy: &KnownCopy) -> io::Result<BackupRelation> {
        let by_log = self.descent_by_log(&copy.cursor)?;
        let (BackupRelation::Diverged, Some((len, ending))) = (&by_log, copy.file) else {
            return Ok(by_log);
        };
        // A restored volume has a new log, but has lost nothing if its file begins with the
        // backup's copy.
        let log_start = self.snapshot.file.log.offset;
        if len > log_start || self.ending_at(len)? != Some(ending) {
            return Ok(BackupRelation::Diverged);
        }
        Ok(if len == log_start { BackupRelation::From(len) } else { BackupRelation::Compacted })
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
        let offset = self.offset_of(next)?;
        if next > log.begin && contradicts(cursor.ending, self.ending_at(offset)?) {
            return Ok(BackupRelation::Diverged);
        }
        Ok(BackupRelation::From(offset))
    }

    /// The file offset of the record at log index `index`. This relies on the index file ending
    /// with one row for each committed record, in log order.
    fn offset_of(&self, index: LogIndex) -> io::Result<u64> {
        if index == self.end() {
            return Ok(self.snapshot.dat_len);
        }
        let idx =
            IndexFile::over(self.idx.clone(), self.snapshot.width(), self.snapshot.idx_len, 0);
        Ok(idx.row_before_end(self.end().0 - index.0)?.offset.as_bytes())
    }

    /// The checksum of the bytes just before `offset`, which identifies the record that ends there.
    /// `None` if no record can end at this offset.
    fn ending_at(&self, offset: u64) -> io::Result<Option<u32>> {
        let mut bytes = [0; ENDING_BYTES];
        if !(ENDING_BYTES as u64..=self.snapshot.dat_len).contains(&offset) {
            return Ok(None);
        }
        read_exact_at(&*self.dat, &mut bytes, offset - ENDING_BYTES as u64)?;
        Ok(Some(crc32c::crc32c(&bytes)))
    }
}

/// Whether both values are known, and differ.
fn contradicts<T: PartialEq>(one: Option<T>, other: Option<T>) -> bool {
    one.zip(other).is_some_and(|(one, other)| one != other)
}
