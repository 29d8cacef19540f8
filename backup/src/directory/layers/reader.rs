//! Reads a base and its increments as one sorted map.

use std::{collections::BTreeMap, io, path::Path, sync::Arc};

use super::{
    file,
    merge::{CatalogRows, Merge},
};
use crate::directory::{FileEntry, backup_file::BackupFile, files::at, names::LayerKind};

/// The open files of a catalog, oldest first. All methods block, and may run on several threads at once.
#[derive(Clone, Debug)]
pub struct CatalogFiles(Vec<BackupFile>);

impl CatalogFiles {
    pub(crate) fn new(files: Vec<BackupFile>) -> Self {
        Self(files)
    }

    /// Opens a base and its increments in a directory. Only their lengths are checked.
    pub fn open(dir: &Path, entries: &[FileEntry]) -> io::Result<Self> {
        let files = entries.iter().enumerate().map(|(number, entry)| {
            BackupFile::open(&dir.join(LayerKind::Catalog.file_name(number)), *entry)
        });
        files.collect::<io::Result<_>>().map(Self)
    }

    /// The base file, followed by its increments.
    pub fn files(&self) -> &[BackupFile] {
        &self.0
    }

    /// Reads the files, and checks their checksums.
    pub fn verify(&self) -> io::Result<()> {
        self.0.iter().try_for_each(|file| file.verify().map(drop))
    }

    /// Looks up `keys`, which must be sorted, and returns the rows that exist. Checksums are not
    /// verified.
    pub fn get(&self, mut keys: Vec<&str>) -> io::Result<BTreeMap<String, Arc<str>>> {
        let mut newest = BTreeMap::new();
        for layer in self.0.iter().rev() {
            let mut lines = Vec::new();
            file::find(layer, 0..layer.entry().bytes, &keys, &mut lines)
                .map_err(at(layer.path()))?;
            newest.extend(lines);
            keys.retain(|key| !newest.contains_key(*key));
        }
        Ok(newest.into_iter().filter_map(|(key, value)| Some((key, value?))).collect())
    }

    /// Returns the rows from `key` onward. Checksums are not verified.
    pub fn rows_from(&self, key: &str) -> io::Result<CatalogRows> {
        Merge::open(&self.0, key).map(CatalogRows)
    }

    /// Verifies the checksums, then returns all rows.
    pub fn verified_rows(&self) -> io::Result<CatalogRows> {
        self.verify()?;
        self.rows_from("")
    }
}
