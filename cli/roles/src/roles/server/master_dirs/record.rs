//! The file `master` of a data directory, which names the directories of the server's masters. All
//! I/O here is blocking.
//!
//! The file takes the place of the subdirectory `master`. A release that does not know it therefore
//! fails to start its master, instead of starting an empty one, at any feature level.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use dulse_backup::directory::BackupDir;
use dulse_shared::{
    clock::Clock,
    disk::{create_dir, fsync_dir},
};
use dulse_volume::disk::{RealDisk, durable_replace, read_small_file};
use serde::{Deserialize, Serialize};

use crate::roles::mounts::{self, MASTER_DATABASE};

/// The entry of a data directory that holds a master's state, or else the record of where that is.
pub(in crate::roles::server) const MASTER_DIR: &str = "master";
const VERSION: u32 = 1;

/// The directories of a server's masters, in the order of their ports.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MasterDirs {
    version: u32,
    pub(in crate::roles::server) masters: Vec<MasterDir>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::roles::server) struct MasterDir {
    /// The directory's absolute path.
    pub(in crate::roles::server) dir: PathBuf,
    /// Where the directory's disk was last mounted.
    pub(super) mount_point: Option<PathBuf>,
}

/// Why a data directory's record cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum RecordError {
    #[error(
        "{0} has format {1}, but this version supports only format {VERSION}: install a newer dulse"
    )]
    Newer(PathBuf, u32),
    #[error(
        "cannot read {0}, which names the --master-dir of this server: {1}; pass the directories \
         that have the masters' state as --master-dir, or delete the file if they are lost"
    )]
    Unreadable(PathBuf, String),
}

#[derive(Deserialize)]
struct Header {
    version: u32,
}

impl MasterDirs {
    pub(super) fn new(masters: Vec<MasterDir>) -> Self {
        Self { version: VERSION, masters }
    }

    /// Reads the record in `data_dir`. `None` if it has none.
    pub fn recorded_in(data_dir: &Path) -> Result<Option<Self>, RecordError> {
        let path = data_dir.join(MASTER_DIR);
        if !path.is_file() {
            return Ok(None);
        }
        match Self::load(&path) {
            // A backup has a marker file of the same name.
            Err(RecordError::Unreadable(..)) if BackupDir::is_at(data_dir) => Ok(None),
            loaded => loaded.map(Some),
        }
    }

    fn load(path: &Path) -> Result<Self, RecordError> {
        let unreadable = |why: String| RecordError::Unreadable(path.to_owned(), why);
        let bytes = read_small_file(&RealDisk, path);
        let bytes = bytes.map_err(|error| unreadable(error.to_string()))?.unwrap_or_default();
        match serde_json::from_slice(&bytes) {
            Ok(Header { version }) if version > VERSION => {
                Err(RecordError::Newer(path.to_owned(), version))
            }
            _ => serde_json::from_slice(&bytes).map_err(|error| unreadable(error.to_string())),
        }
    }

    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.masters.iter().map(|master| master.dir.as_path())
    }

    /// Durably records these directories in `data_dir`. What a former master has left there is moved
    /// aside.
    pub(in crate::roles::server) fn record_in(&self, data_dir: &Path) -> io::Result<()> {
        if !Self::recorded_in(data_dir).is_ok_and(|stored| stored.as_ref() == Some(self)) {
            self.store(data_dir)?;
        }
        let is_recorded = |it: &&MasterDir| it.mount_point == mounts::mount_point(&it.dir);
        self.masters.iter().filter(is_recorded).for_each(|it| mounts::complete_move(&it.dir));
        Ok(())
    }

    fn store(&self, data_dir: &Path) -> io::Result<()> {
        create_dir(data_dir)?;
        let path = data_dir.join(MASTER_DIR);
        if path.is_dir() && fs::remove_dir(&path).is_err() {
            set_master_aside(data_dir)?;
        }
        durable_replace(&RealDisk, &path, &serde_json::to_vec_pretty(self)?)
    }

    /// Blocks until the disk of each directory is mounted.
    pub(in crate::roles::server) fn await_disks(&mut self) {
        for master in &mut self.masters {
            mounts::await_disk(&master.dir, || master.check_mounted());
            master.note_mount_point();
        }
    }
}

impl MasterDir {
    /// Fails if the directory's disk is not mounted where it was before.
    pub(in crate::roles::server) fn check_mounted(&self) -> Result<(), String> {
        mounts::check(&self.dir, self.mount_point.as_deref())
    }

    /// Notes where the directory's disk is mounted now, unless that disk is absent.
    pub(super) fn note_mount_point(&mut self) {
        // The mount point is read first, so that a disk that is unmounted in between keeps its own.
        let present = mounts::mount_point(&self.dir);
        if self.check_mounted().is_ok() {
            self.mount_point = present;
        }
    }
}

/// Whether a master has used `dir`.
pub(super) fn has_state(dir: &Path) -> bool {
    dir.join(MASTER_DATABASE).exists()
}

/// Renames a data directory's `master`, if it has one, to make way for a new master or for the
/// record. The old state is kept.
pub(in crate::roles::server) fn set_master_aside(data_dir: &Path) -> io::Result<()> {
    let aside = data_dir.join(format!("{MASTER_DIR}.unused-{}", Clock::System.wall_secs()));
    match fs::rename(data_dir.join(MASTER_DIR), &aside) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        renamed => renamed?,
    }
    tracing::warn!(
        "moved the state of a former master to {}: delete it once the cluster is healthy",
        aside.display()
    );
    fsync_dir(data_dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXTURE: &str = include_str!("../../../../../../tests/fixtures/master-dirs-1.json");

    fn example() -> MasterDirs {
        let master = |ssd: &str| MasterDir {
            dir: Path::new(ssd).join("dulse"),
            mount_point: Some(ssd.into()),
        };
        MasterDirs::new(["/ssd1", "/ssd2", "/ssd3"].map(master).into())
    }

    #[test]
    fn format_1_is_read_and_written_and_a_newer_one_refused() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(MASTER_DIR);
        example().record_in(dir.path()).unwrap();
        assert_eq!(fs::read_to_string(&path).unwrap(), FIXTURE.trim_end());
        assert_eq!(MasterDirs::recorded_in(dir.path()).unwrap(), Some(example()));
        fs::write(&path, r#"{"version":2}"#).unwrap();
        assert!(matches!(MasterDirs::recorded_in(dir.path()), Err(RecordError::Newer(_, 2))));
    }

    #[test]
    fn the_state_of_a_former_master_is_kept_when_the_record_takes_its_place() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join(MASTER_DIR)).unwrap();
        fs::write(dir.path().join(MASTER_DIR).join(MASTER_DATABASE), "").unwrap();
        example().record_in(dir.path()).unwrap();
        assert_eq!(MasterDirs::recorded_in(dir.path()).unwrap(), Some(example()));
        assert!(fs::read_dir(dir.path()).unwrap().any(|entry| has_state(&entry.unwrap().path())));
    }

    #[test]
    fn the_marker_of_a_backup_is_not_a_damaged_record() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(MASTER_DIR), "a marker").unwrap();
        assert!(matches!(MasterDirs::recorded_in(dir.path()), Err(RecordError::Unreadable(..))));
        fs::write(dir.path().join("backup.json"), "").unwrap();
        assert_eq!(MasterDirs::recorded_in(dir.path()).unwrap(), None);
    }
}
