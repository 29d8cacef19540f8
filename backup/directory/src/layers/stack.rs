//! A base and its increments during a run. New and merged files are staged, so the published ones stay intact.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{
    file::{self, Line},
    merge::{CatalogRows, Merge},
};
use crate::{
    BackupDir, FileEntry,
    files::{at, remove},
};

/// A file is merged with the newer ones unless it is more than this many times as large as they are together. So
/// their number is logarithmic, and so is the number of times that a row is rewritten.
const SIZE_RATIO: u64 = 2;
const UNFINISHED: &str = "layer.tmp";

/// Which rows the files have.
#[derive(Clone, Copy, Debug)]
pub enum Rows {
    Catalog,
    /// The needles that the catalog references. A restore does not need them.
    References,
}

impl Rows {
    fn file_name(self, number: usize) -> String {
        let stem = match self {
            Self::Catalog => "catalog",
            Self::References => "references",
        };
        if number == 0 { format!("{stem}.jsonl") } else { format!("{stem}.{number}.jsonl") }
    }

    fn files_in(self, dir: &Path, entries: &[FileEntry]) -> Vec<(PathBuf, FileEntry)> {
        entries
            .iter()
            .enumerate()
            .map(|(number, entry)| (dir.join(self.file_name(number)), *entry))
            .collect()
    }
}

pub(crate) fn is_layer(file_name: &str) -> bool {
    let number = file_name.split('.').nth(1).and_then(|number| number.parse().ok()).unwrap_or(0);
    [Rows::Catalog, Rows::References].iter().any(|rows| rows.file_name(number) == file_name)
}

/// Opens the files in a directory, after verifying their checksums.
pub(crate) fn read_verified(rows: Rows, dir: &Path, entries: &[FileEntry]) -> io::Result<Merge> {
    merge_verified(&rows.files_in(dir, entries))
}

fn merge_verified(files: &[(PathBuf, FileEntry)]) -> io::Result<Merge> {
    files.iter().try_for_each(|(path, entry)| entry.verify(path).map(drop))?;
    Merge::open(files.iter().map(|(path, _)| path), "")
}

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
        let files = rows.files_in(location, entries);
        files.iter().try_for_each(|(path, entry)| entry.check_length(path))?;
        Ok(Self { rows, files, dir: dir.clone() })
    }

    pub fn entries(&self) -> Vec<FileEntry> {
        self.files.iter().map(|(_, entry)| *entry).collect()
    }

    pub fn bytes(&self) -> u64 {
        self.files.iter().map(|(_, entry)| entry.bytes).sum()
    }

    /// Those of the sorted `keys` that have a row. Nothing is verified.
    pub fn get(&self, mut keys: Vec<&str>) -> io::Result<BTreeMap<String, Arc<str>>> {
        let mut newest = BTreeMap::new();
        for (path, entry) in self.files.iter().rev() {
            let (file, mut lines) = (Arc::new(File::open(path).map_err(at(path))?), Vec::new());
            file::find(&file, 0..entry.bytes, &keys, &mut lines).map_err(at(path))?;
            newest.extend(lines);
            keys.retain(|key| !newest.contains_key(*key));
        }
        Ok(newest.into_iter().filter_map(|(key, value)| Some((key, value?))).collect())
    }

    /// The rows from a key on. Nothing is verified.
    pub fn rows_from(&self, key: &str) -> io::Result<CatalogRows> {
        Merge::open(self.files.iter().map(|(path, _)| path), key).map(CatalogRows)
    }

    pub fn verified_rows(&self) -> io::Result<CatalogRows> {
        merge_verified(&self.files).map(CatalogRows)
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
            Some(files @ [_, _, ..]) => self.replace_from(first, &mut Merge::verifying(files)?),
            _ => Ok(()),
        }
    }

    fn replace_from(
        &mut self,
        first: usize,
        lines: &mut dyn Iterator<Item = io::Result<Line>>,
    ) -> io::Result<()> {
        let staging = self.dir.staging();
        let (unfinished, path) =
            (staging.join(UNFINISHED), staging.join(self.rows.file_name(first)));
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
