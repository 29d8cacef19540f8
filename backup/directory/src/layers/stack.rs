//! A base and its increments during a run. New and merged files are staged, so the published ones stay intact.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    file::{self, Line},
    merge::{CatalogRows, Merge},
    reader::CatalogFiles,
};
use crate::{
    BackupDir, FileEntry,
    backup_file::BackupFile,
    files::{at, remove},
    names::Rows,
};

/// A file is merged with the newer ones unless it is more than this many times as large as they are together. So
/// their number is logarithmic, and so is the number of times that a row is rewritten.
const SIZE_RATIO: u64 = 2;
const UNFINISHED: &str = "layer.tmp";

/// All methods block.
#[derive(Clone, Debug)]
pub struct Layers {
    rows: Rows,
    /// Oldest first.
    pub(crate) files: Vec<(PathBuf, FileEntry)>,
    /// Keeps the next run out while a thread of a cancelled one still writes.
    dir: Arc<BackupDir>,
}

impl Layers {
    /// Existing files, of which only the lengths are checked.
    pub(crate) fn open(
        dir: &Arc<BackupDir>,
        rows: Rows,
        location: &Path,
        entries: &[FileEntry],
    ) -> io::Result<Self> {
        let paths = (0..).map(|number| location.join(rows.file_name(number)));
        let files: Vec<(PathBuf, FileEntry)> = paths.zip(entries.iter().copied()).collect();
        files.iter().try_for_each(|(path, entry)| entry.check_length(path))?;
        Ok(Self { rows, files, dir: dir.clone() })
    }

    pub fn entries(&self) -> Vec<FileEntry> {
        self.files.iter().map(|(_, entry)| *entry).collect()
    }

    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|(_, entry)| entry.bytes).sum()
    }

    /// The values of those of the sorted `keys` that have a row. Nothing is verified.
    pub fn get(&self, keys: Vec<&str>) -> io::Result<BTreeMap<String, Arc<str>>> {
        CatalogFiles::new(open_all(&self.files)?).get(keys)
    }

    /// The rows from a key on. Nothing is verified.
    pub fn rows_from(&self, key: &str) -> io::Result<CatalogRows> {
        CatalogFiles::new(open_all(&self.files)?).rows_from(key)
    }

    pub fn verified_rows(&self) -> io::Result<CatalogRows> {
        CatalogFiles::new(open_all(&self.files)?).verified_rows()
    }

    /// Adds an increment from lines in key order.
    pub fn push(&mut self, lines: &mut dyn Iterator<Item = io::Result<Line>>) -> io::Result<()> {
        let mut lines = lines.peekable();
        if lines.peek().is_none() {
            return Ok(());
        }
        self.replace_from(self.files.len(), &mut lines)?;
        let mut newer_bytes = self.bytes();
        let too_small = self.files.iter().position(|(_, entry)| {
            newer_bytes -= entry.bytes;
            entry.bytes <= newer_bytes * SIZE_RATIO
        });
        too_small.map_or(Ok(()), |first| self.merge_from(first))
    }

    /// Leaves one file, without the rows that were replaced or deleted.
    pub fn compact(&mut self) -> io::Result<()> {
        self.merge_from(0)
    }

    fn merge_from(&mut self, first: usize) -> io::Result<()> {
        match self.files.get(first..) {
            Some(files @ [_, _, ..]) => {
                let mut merged = Merge::verifying(&open_all(files)?)?;
                self.replace_from(first, &mut merged)
            }
            _ => Ok(()),
        }
    }

    fn replace_from(
        &mut self,
        first: usize,
        lines: &mut dyn Iterator<Item = io::Result<Line>>,
    ) -> io::Result<()> {
        let staging = self.dir.staging();
        let unfinished = staging.join(UNFINISHED);
        let path = staging.join(self.rows.file_name(first));
        remove(&unfinished)?;
        let mut lines = lines.filter(|line| first > 0 || !matches!(line, Ok((_, None))));
        let written = file::write(&unfinished, &mut lines).map_err(at(&path));
        // On a full disk, the next run needs the space.
        let entry = written.inspect_err(|_| drop(remove(&unfinished)))?;
        fs::rename(unfinished, &path)?;
        self.files.truncate(first);
        self.files.push((path, entry));
        Ok(())
    }
}

fn open_all(files: &[(PathBuf, FileEntry)]) -> io::Result<Vec<BackupFile>> {
    files.iter().map(|(path, entry)| BackupFile::open(path, *entry)).collect()
}
