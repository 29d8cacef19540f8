//! Merges the lines of several sorted files into one sequence.

use std::{io, sync::Arc};

use super::file::{Line, Lines};
use crate::directory::{backup_file::BackupFile, files::at};

/// An iterator over several sorted files that yields the newest line of each key, in key order.
#[derive(Debug)]
pub(crate) struct Merge {
    /// The reader and the next line of each file, oldest file first.
    files: Vec<(Lines, Option<Line>)>,
}

impl Merge {
    /// Starts a merge at the key `from`. `files` must be ordered oldest first.
    pub(super) fn open(files: &[BackupFile], from: &str) -> io::Result<Self> {
        let open = |file| {
            let mut lines = Lines::near(file, from)?;
            loop {
                let line = lines.next_line()?;
                if line.as_ref().is_none_or(|(key, _)| **key >= *from) {
                    return Ok((lines, line));
                }
            }
        };
        let files = files.iter().map(|file| open(file).map_err(at(file.path())));
        Ok(Self { files: files.collect::<io::Result<_>>()? })
    }

    /// Starts a merge that verifies each file as it reads it. A checksum mismatch shows only at the
    /// end, so no line can be trusted until the last has been read.
    pub(super) fn verifying(files: &[BackupFile]) -> io::Result<Self> {
        let files = files.iter().map(|file| {
            let mut lines = Lines::verifying(file);
            lines.next_line().map(|line| (lines, line)).map_err(at(file.path()))
        });
        Ok(Self { files: files.collect::<io::Result<_>>()? })
    }

    fn next_line(&mut self) -> io::Result<Option<Line>> {
        let keys = self.files.iter().filter_map(|(_, line)| Some(&line.as_ref()?.0));
        let Some(first) = keys.min().cloned() else { return Ok(None) };
        let mut newest = None;
        for (lines, next) in &mut self.files {
            if next.as_ref().is_some_and(|(key, _)| *key == first) {
                newest = std::mem::replace(next, lines.next_line()?);
            }
        }
        Ok(newest)
    }
}

impl Iterator for Merge {
    type Item = io::Result<Line>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_line().transpose()
    }
}

/// An iterator over the keys and values of a catalog export, with its increments applied.
#[derive(Debug)]
pub struct CatalogRows(pub(crate) Merge);

impl Iterator for CatalogRows {
    type Item = io::Result<(String, Arc<str>)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.find_map(|line| line.map(|(key, value)| Some((key, value?))).transpose())
    }
}
