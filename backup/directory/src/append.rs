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

use super::{BackupDir, FileEntry, VolumeEntry, digest, download::Download, files::is_shared};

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
    /// and the digest from [`IndexTail`].
    pub(crate) async fn append(
        self,
        mut download: Download,
        bytes: u64,
    ) -> io::Result<(VolumeEntry, u64)> {
        self.entry.check_lengths(&self.dir)?;
        let [dat, idx, vif] = self.entry.files;
        let [dat_path, idx_path, _] = self.entry.paths(&self.dir);
        let written = FileDigest { bytes: dat.bytes, crc32c: dat.crc32c.unwrap_or_default() };
        let dat = download.append_to(&dat_path, written, bytes, drop).await?;
        let indexed = spawn_blocking(move || {
            let (idx, needles) = self.extend_index(idx, &idx_path)?;
            Ok((VolumeEntry { files: [dat.into(), idx, vif], ..self.entry.clone() }, needles))
        });
        indexed.await?
    }

    fn extend_index(&self, idx: FileEntry, path: &Path) -> io::Result<(FileEntry, u64)> {
        let before =
            idx.verify(path).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let needles = (self.index_tail)(&self.entry, &self.dir)?;
        File::open(path)?.sync_all()?;
        Ok((digest::of_grown_file(path, before)?.into(), needles))
    }
}
