//! A base file and its increments, as a run updates them. New and merged files are staged, so the
//! published files stay intact.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    file::{
        Line, {self},
    },
    merge::{CatalogRows, Merge},
    reader::CatalogFiles,
};
use crate::directory::{
    BackupDir, FileEntry,
    backup_file::BackupFile,
    files::{at, remove},
    names::LayerKind,
};

/// The size ratio that triggers a merge: a file is merged with all newer files unless it is more
/// than this many times their total size. This keeps both the number of files and the rewrites of
/// each row logarithmic.
const SIZE_RATIO: u64 = 2;
const UNFINISHED: &str = "layer.tmp";

/// A sorted map of rows, stored as a base file and increments, that a run can update. All methods
/// block.
#[derive(Clone, Debug)]
pub struct Layers {
    rows: LayerKind,
    /// The base file and the increments, oldest first.
    pub(crate) files: Vec<(PathBuf, FileEntry)>,
    /// The locked directory. Holding it keeps the next run out while a thread of a cancelled run
    /// still writes.
    dir: Arc<BackupDir>,
}

impl Layers {
    /// Opens existing files in `location`. Their lengths are checked, but not their checksums.
    pub(crate) fn open(
        dir: &Arc<BackupDir>,
        rows: LayerKind,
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

    /// Looks up `keys`, which must be sorted, and returns the rows that exist. Checksums are not
    /// verified.
    pub fn get(&self, keys: Vec<&str>) -> io::Result<BTreeMap<String, Arc<str>>> {
        CatalogFiles::new(open_all(&self.files)?).get(keys)
    }

    /// Returns the rows from `key` onward. Checksums are not verified.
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

    /// Merges all files into one, dropping the rows that were replaced or deleted.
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
        // Remove the partial file, because on a full disk the next run needs the space.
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
