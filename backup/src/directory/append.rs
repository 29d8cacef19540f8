//! Appends a volume's new records to its copy in the backup, in place.
//!
//! The records become part of the backup only once a manifest has the new file lengths. Until then,
//! opening the directory truncates them.

use std::{
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::wire::FileDigest;
use tokio::task::spawn_blocking;

use super::{
    BackupDir, VolumeEntry, corrupt_records::RecordEngine, digest, download::Download,
    files::is_shared,
};

/// Verifies the records in a directory's `.dat` file beyond the entry's length, and appends their rows to its
/// index. Returns the digest of the volume's live needles, or `InvalidData` if the records are unusable.
pub type IndexTail = fn(&VolumeEntry, &Path) -> io::Result<u64>;

/// Appends new records to the backup's copy of one volume.
pub(crate) struct Appender {
    pub(crate) entry: VolumeEntry,
    pub(crate) dir: PathBuf,
    pub(crate) index_tail: IndexTail,
    /// The directory's lock. It keeps the next run out while a thread of a cancelled run still
    /// writes.
    pub(crate) _lock: Arc<BackupDir>,
}

impl Appender {
    /// Whether the copy's files are hard-linked into another backup, as after `cp -al`.
    pub(crate) fn is_shared(&self) -> bool {
        self.entry.paths(&self.dir).iter().any(|path| is_shared(path))
    }

    /// Appends and indexes `bytes` bytes of the download. Returns the entry with the new lengths,
    /// and the digest from [`IndexTail`]. If the download has index rows, `engine` appends those
    /// instead, and the records are not verified.
    pub(crate) async fn append(
        self,
        mut download: Download,
        bytes: u64,
        engine: Option<RecordEngine>,
    ) -> io::Result<(VolumeEntry, u64)> {
        self.entry.check_lengths(&self.dir)?;
        let [dat_path, ..] = self.entry.paths(&self.dir);
        let dat = download.append_to(&dat_path, self.dat_digest(), bytes, drop).await?;
        let rows = download.rows(bytes).await?;
        let indexed = spawn_blocking(move || match engine.zip(rows) {
            Some((engine, rows)) => {
                self.extend_index(dat, |entry, dir| (engine.append_rows)(entry, dir, &rows))
            }
            None => self.extend_index(dat, self.index_tail),
        });
        indexed.await?
    }

    /// Verifies and indexes the records that the caller has written beyond the entry's length.
    /// Returns the entry with the new lengths. They must be copies of live records, which leave the
    /// digest unchanged.
    pub(crate) async fn index_written(self) -> io::Result<VolumeEntry> {
        let indexed = spawn_blocking(move || {
            let [dat_path, ..] = self.entry.paths(&self.dir);
            let dat = digest::of_grown_file(&dat_path, self.dat_digest())?;
            self.extend_index(dat, self.index_tail)
        });
        match indexed.await?? {
            (entry, 0) => Ok(entry),
            _ => Err(io::Error::other("a corrupt file was overwritten during the run")),
        }
    }

    fn dat_digest(&self) -> FileDigest {
        let [dat, ..] = self.entry.files;
        FileDigest { bytes: dat.bytes, crc32c: dat.crc32c.unwrap_or_default() }
    }

    fn extend_index(
        &self,
        dat: FileDigest,
        index: impl FnOnce(&VolumeEntry, &Path) -> io::Result<u64>,
    ) -> io::Result<(VolumeEntry, u64)> {
        let [_, idx, vif] = self.entry.files;
        let [_, path, _] = self.entry.paths(&self.dir);
        let before =
            idx.verify(&path).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let needles = index(&self.entry, &self.dir)?;
        File::open(&path)?.sync_all()?;
        let idx = digest::of_grown_file(&path, before)?;
        Ok((VolumeEntry { files: [dat.into(), idx.into(), vif], ..self.entry.clone() }, needles))
    }
}
