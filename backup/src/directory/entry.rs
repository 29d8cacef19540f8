//! The manifest's entries for volumes and files, and the checks that the files on disk match them.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use dulse_shared::{
    id::{Collection, ReplicaPlacement, VolumeId},
    wire::{DiskType, FileDigest},
};
use serde::{Deserialize, Serialize};

use super::{
    digest,
    files::{at, truncate},
};

/// One volume of a backup.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeEntry {
    /// The volume's id.
    pub id: VolumeId,
    /// The volume's collection.
    pub collection: Collection,
    /// The volume's replication setting. If `None`, the setting in its superblock applies.
    pub placement: Option<ReplicaPlacement>,
    /// The volume's disk type.
    pub disk: DiskType,
    /// The snapshot header that the server sent with the last full copy. `None` if that copy failed
    /// verification, unless it only has corrupt records that the index leads past.
    pub snapshot: Option<String>,
    /// The entries of the volume's `.dat`, `.idx` and `.vif` files, in that order.
    pub files: [FileEntry; 3],
}

/// One file of a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FileEntry {
    /// The file's length.
    pub bytes: u64,
    /// The file's checksum. `None` in backup format 1.
    pub crc32c: Option<u32>,
}

impl VolumeEntry {
    pub(crate) fn new(id: VolumeId, collection: Collection) -> Self {
        let (placement, disk, snapshot, files) = Default::default();
        Self { id, collection, placement, disk, snapshot, files }
    }

    /// The paths of [`Self::files`] in a directory.
    pub fn paths(&self, dir: &Path) -> [PathBuf; 3] {
        self.file_names().map(|name| dir.join(name))
    }

    pub(crate) fn file_names(&self) -> [String; 3] {
        let Self { id, collection, .. } = self;
        let separator = if collection.is_default() { "" } else { "_" };
        ["dat", "idx", "vif"].map(|suffix| format!("{collection}{separator}{id}.{suffix}"))
    }

    /// Checks that the volume's files exist and have the recorded lengths.
    pub fn check_lengths(&self, dir: &Path) -> io::Result<()> {
        self.files.iter().zip(self.paths(dir)).try_for_each(|(file, path)| file.check_length(&path))
    }

    /// Truncates the volume's files to their recorded lengths.
    pub(crate) fn truncate(&self, dir: &Path) -> io::Result<()> {
        for (entry, path) in self.files.iter().zip(self.paths(dir)) {
            if fs::metadata(&path).is_ok_and(|found| found.len() > entry.bytes) {
                truncate(&path, entry.bytes).map_err(at(&path))?;
            }
        }
        Ok(())
    }

    /// Reads the volume's files and verifies their checksums.
    pub fn verify(&self, dir: &Path) -> io::Result<[FileDigest; 3]> {
        let [dat, idx, vif] = self.files;
        let [dat_path, idx_path, vif_path] = self.paths(dir);
        Ok([dat.verify(&dat_path)?, idx.verify(&idx_path)?, vif.verify(&vif_path)?])
    }
}

impl From<FileDigest> for FileEntry {
    fn from(digest: FileDigest) -> Self {
        Self { bytes: digest.bytes, crc32c: Some(digest.crc32c) }
    }
}

impl FileEntry {
    pub(crate) fn check_length(self, path: &Path) -> io::Result<()> {
        fs::metadata(path).and_then(|found| self.check_found_length(found.len())).map_err(at(path))
    }

    pub(crate) fn check_found_length(self, found: u64) -> io::Result<()> {
        if found != self.bytes {
            let message = format!("length mismatch: expected {} bytes, found {found}", self.bytes);
            return Err(io::Error::other(message));
        }
        Ok(())
    }

    pub(crate) fn verify(self, path: &Path) -> io::Result<FileDigest> {
        self.check_length(path)?;
        let found = digest::of_file(path).map_err(at(path))?;
        self.check_checksum(found).map_err(at(path))?;
        Ok(found)
    }

    pub(crate) fn check_checksum(self, found: FileDigest) -> io::Result<()> {
        check_checksum(self.crc32c.unwrap_or(found.crc32c), found.crc32c)
    }
}

pub(crate) fn check_checksum(expected: u32, computed: u32) -> io::Result<()> {
    if expected != computed {
        let message =
            format!("checksum mismatch: expected {expected:08x}, computed {computed:08x}");
        return Err(io::Error::other(message));
    }
    Ok(())
}
