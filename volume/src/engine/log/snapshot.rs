//! A point-in-time view of a volume's files, for a transfer to another replica or to a backup.

use std::{io, sync::Arc};

use dulse_shared::id::LogIndex;
use serde::{Deserialize, Serialize};

use super::{
    index_file::ExtendedIndex,
    sidecar::{Checkpoint, FileFacts},
    volume_log::Log,
};
use crate::{
    disk::VolumeFile,
    engine::{verified::Place, volume::Volume},
    format::{IndexRow, OffsetWidth},
    replica::LogExtent,
};

/// The metadata that accompanies a volume's files when they are transferred to another replica or a
/// backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Snapshot {
    /// The length of `.dat` in bytes. `idx_len` is that of `.idx`.
    pub dat_len: u64,
    pub idx_len: u64,
    /// Whether the index has 5-byte offsets.
    pub is_large: bool,
    pub file: FileFacts,
    pub log: LogExtent,
    /// The number of records that were repaired in place. An earlier transfer may hold their corrupt
    /// bytes.
    #[serde(default)]
    pub mended: u64,
}

impl Snapshot {
    /// Takes a snapshot like [`Volume::snapshot`], but with index rows for the uncommitted records
    /// too. Without its row, the receiver cannot tell the key and the length of a record whose
    /// header is corrupt.
    pub fn with_pending_rows(volume: &Volume) -> io::Result<(Self, [Arc<dyn VolumeFile>; 2])> {
        let log = volume.log();
        let (mut snapshot, [dat, file]) = Self::of(volume, &log)?;
        let mut rows = Vec::new();
        log.pending_rows().for_each(|row| row.write_to(&mut rows, volume.width));
        let idx = ExtendedIndex { file, file_len: snapshot.idx_len, rows: rows.into() };
        snapshot.idx_len = idx.len()?;
        Ok((snapshot, [dat, Arc::new(idx)]))
    }

    pub(super) fn of(volume: &Volume, log: &Log) -> io::Result<(Self, [Arc<dyn VolumeFile>; 2])> {
        if volume.has_gaps {
            return Err(io::Error::other("this replica is damaged, and lacks part of its log"));
        }
        let published = volume.published();
        // Corrupt records are transferred in place, so that all replicas have the same number of
        // records.
        let checkpoint = Checkpoint::of_copy(log.end);
        let revision = published.revision;
        let own_from = published.own_from;
        let snapshot = Self {
            dat_len: log.end,
            idx_len: log.idx.len(),
            is_large: volume.width == OffsetWidth::Five,
            file: FileFacts {
                revision,
                own_from,
                log: log.start,
                checkpoint,
                deleted: published.deleted,
                kept_after: log.kept_after,
            },
            log: log.replica.log().clone(),
            mended: log.repaired_records,
        };
        let idx = log.idx.open_to_read(volume)?;
        Ok((snapshot, [published.dat.clone(), idx]))
    }

    /// Takes a snapshot of the records that readers see. On a primary, those are the committed ones.
    pub(in crate::engine) fn of_committed(
        volume: &Volume,
        log: &Log,
    ) -> io::Result<(Self, [Arc<dyn VolumeFile>; 2])> {
        let (mut snapshot, files) = Self::of(volume, log)?;
        snapshot.log.end = log.indexed;
        snapshot.dat_len = volume.published().end;
        snapshot.file.checkpoint = Checkpoint::of_copy(snapshot.dat_len);
        Ok((snapshot, files))
    }

    pub(in crate::engine) fn width(&self) -> OffsetWidth {
        if self.is_large { OffsetWidth::Five } else { OffsetWidth::Four }
    }
}

impl Volume {
    /// Takes a snapshot of the volume, and returns it with the `.dat` and `.idx` files. Appends do
    /// not change their bytes up to the snapshot's lengths.
    pub fn snapshot(&self) -> io::Result<(Snapshot, [Arc<dyn VolumeFile>; 2])> {
        Snapshot::of(self, &self.log())
    }
}

impl Log {
    /// The index rows that the uncommitted records will get.
    pub(in crate::engine) fn pending_rows(&self) -> impl Iterator<Item = IndexRow> {
        self.pending.records().map(|record| record.row)
    }

    /// The log index and the location of the first record that `other` does not share, if both logs
    /// reach back that far.
    pub(in crate::engine) fn divergence_from(
        &mut self,
        volume: &Volume,
        other: &LogExtent,
    ) -> Option<(LogIndex, Place)> {
        let index = other.parting(self.replica.log())?;
        let offset = self.offset_of(volume, index).ok()?;
        Some((index, Place { revision: volume.published().revision, offset }))
    }
}
