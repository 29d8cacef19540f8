//! Opens a generation's catalog, and records its damage for the next run.
//!
//! A damaged catalog is never read in part, because a skipped row would revive the row that it
//! replaces in an earlier file.

use std::{io, ops::RangeInclusive};

use dulse_shared::eprintln;

use super::Generation;
use crate::directory::{
    backup_file::BackupFile, damage::Damage, layers::CatalogFiles, names::LayerKind,
    published::PublishedState, selection::At,
};

/// A catalog file that is missing, unreadable or corrupt.
struct BadFile {
    name: String,
    error: io::Error,
}

impl Generation {
    /// Returns the catalog's files, after verifying their checksums. `None` if the backup has no
    /// catalog.
    ///
    /// Damage is added to the directory's damage note, so that the next run exports the catalog
    /// again. The error then says where an intact catalog is.
    pub fn catalog(&self) -> io::Result<Option<CatalogFiles>> {
        self.open_catalog(true).map_err(|BadFile { name, error }| {
            // A file that this user may not read is not known to be damaged.
            if error.kind() == io::ErrorKind::PermissionDenied {
                return error;
            }
            match PublishedState::read(&self.dir) {
                Ok(published) => {
                    let remedy = self.record_damage(&published, &name);
                    io::Error::new(error.kind(), format!("{error}; {remedy}"))
                }
                Err(unlisted) => io::Error::new(error.kind(), format!("{error}; {unlisted}")),
            }
        })
    }

    /// Returns the catalog's files, after checking only their lengths. `None` if the backup has no
    /// catalog.
    pub fn unverified_catalog(&self) -> io::Result<Option<CatalogFiles>> {
        self.open_catalog(false).map_err(|bad| bad.error)
    }

    fn open_catalog(&self, verifies: bool) -> Result<Option<CatalogFiles>, BadFile> {
        if self.manifest.catalog.is_none() {
            return Ok(None);
        }
        let mut files = Vec::new();
        for (number, entry) in self.manifest.catalog_layers().into_iter().enumerate() {
            let name = LayerKind::Catalog.file_name(number);
            let opened = self.file(&name).and_then(|file| BackupFile::whole(file, entry));
            let checked = opened
                .and_then(|file| if verifies { file.verify().map(|_| file) } else { Ok(file) });
            files.push(checked.map_err(|error| BadFile { name, error })?);
        }
        Ok(Some(CatalogFiles::new(files)))
    }

    /// Notes that a catalog file of this generation is damaged, and returns the remedy.
    fn record_damage(&self, published: &PublishedState, name: &str) -> String {
        let history = &published.history;
        // A run may have expired this generation since it was opened.
        let is_listed = history
            .generations
            .iter()
            .any(|it| it.number == self.number && it.started_ms == self.manifest.started_ms);
        let mut damaged = Vec::new();
        if is_listed {
            let users = history.users_of(name, self.number);
            if let Err(error) = Damage::note_catalog(&self.dir, published, &users) {
                eprintln!(
                    "cannot tell the next backup run that the S3 catalog is damaged ({error}): run \
                     `dulse backup verify` where the directory is writable"
                );
            }
            damaged.push(users);
        }
        match self.newest_intact_catalog(published, damaged) {
            Some(number) => format!(
                "the newest generation with an intact S3 catalog is {number}: pass `--at {number}`"
            ),
            None => {
                "no generation has an intact S3 catalog: restore the volumes into a new cluster \
                     with `dulse backup restore-cluster --may-lose`, then run `dulse s3 rebuild`"
                    .to_owned()
            }
        }
    }

    /// Finds the newest generation whose catalog is intact. Those in `damaged` are not read, so a
    /// bad file is read once, however many generations use it.
    fn newest_intact_catalog(
        &self,
        published: &PublishedState,
        mut damaged: Vec<RangeInclusive<u64>>,
    ) -> Option<u64> {
        let history = &published.history;
        for number in history.generations.iter().rev().map(|generation| generation.number) {
            if damaged.iter().any(|users| users.contains(&number)) {
                continue;
            }
            let Ok(other) = Self::open(&self.dir, Some(At::Number(number))) else { continue };
            match other.open_catalog(true) {
                Ok(Some(_)) => return Some(number),
                Ok(None) => {}
                Err(bad) => damaged.push(history.users_of(&bad.name, number)),
            }
        }
        None
    }
}
