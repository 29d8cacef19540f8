//! Lists the volumes and the leftover files of a data directory.
//!
//! A directory with neither is an error: a mistyped path or an unmounted disk must not pass for a
//! healthy directory.

use std::{collections::BTreeSet, io, path::Path};

use crate::{
    disk::{DirEntry, Disk, IDENTITY_FILE, VolumeName, parse_shard_name},
    engine::{
        check::Finding,
        open::{Leftovers, find_leftovers, stray_names},
    },
};

/// Why a directory cannot be processed, as a message that says what to do.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct OfflineError(pub String);

impl OfflineError {
    /// Returns a function that turns an I/O error at `path` into a message with advice.
    pub(super) fn at(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.display().to_string();
        move |error| {
            Self(match error.kind() {
                io::ErrorKind::NotFound => {
                    format!(
                        "{path} does not exist: check the data directory's path and that its disk \
                         is mounted"
                    )
                }
                io::ErrorKind::NotADirectory => format!(
                    "{path} is not a directory: specify the data directory that contains the \
                     volume files"
                ),
                io::ErrorKind::WouldBlock => format!(
                    "{path} is in use by another dulse process: stop it first, or use a copy made \
                     while it was stopped"
                ),
                _ => format!("cannot access {path}: {error}; check its permissions and the disk"),
            })
        }
    }
}

/// The volumes and leftover files in a data directory.
#[derive(Debug)]
pub struct Directory {
    /// The directory's volumes, sorted by id.
    pub volumes: Vec<VolumeName>,
    /// Findings that belong to no volume.
    pub findings: Vec<Finding>,
}

impl Directory {
    /// Lists the directory `dir`. Fails if it contains no files of a volume or a server.
    pub fn read(disk: &dyn Disk, dir: &Path) -> Result<Self, OfflineError> {
        let entries = disk.list(dir).map_err(OfflineError::at(dir))?;
        let files: BTreeSet<&str> = entries.iter().filter_map(file_name).collect();
        let mut volumes: Vec<_> =
            files.iter().filter_map(|name| VolumeName::parse_dat(name)).collect();
        volumes.sort_by(|a, b| (a.id, a.collection.as_str()).cmp(&(b.id, b.collection.as_str())));
        let mut findings = Vec::new();
        for (_, leftovers) in find_leftovers(&files) {
            match leftovers {
                Leftovers::Unmade(files) => findings.extend(files.into_iter().map(Finding::Stray)),
                Leftovers::Lost(beside) => findings.push(Finding::NoVolumeFile(beside.join(", "))),
            }
        }
        for name in &volumes {
            let strays = stray_names(name).filter(|stray| files.contains(stray.as_str()));
            findings.extend(strays.map(Finding::Stray));
        }
        let is_ours = |name: &&str| *name == IDENTITY_FILE || parse_shard_name(name).is_some();
        if volumes.is_empty() && findings.is_empty() && !files.iter().any(is_ours) {
            return Err(OfflineError(format!(
                "{} contains no volumes and no {IDENTITY_FILE}: check that it is the data \
                 directory and that its disk is mounted",
                dir.display()
            )));
        }
        Ok(Self { volumes, findings })
    }
}

fn file_name(entry: &DirEntry) -> Option<&str> {
    (!entry.is_dir).then_some(entry.name.as_str())
}
