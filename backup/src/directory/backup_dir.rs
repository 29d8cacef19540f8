//! A backup directory that is locked for changes, and the atomic replacement of one backup by the
//! next.
//!
//! A run appends to volumes in place, and writes everything else under `backup.next/`. A crash
//! leaves one of two states:
//!
//! 1. `backup.next/` has no manifest. Opening the directory truncates the volumes to the lengths in
//!    the published manifest, which restores the previous backup.
//! 2. `backup.next/` has a manifest. Renaming it there published the new backup, whose files are
//!    all synced. Opening the directory retires the files that older generations need, and moves
//!    the new files to the top level, the manifest last.
//!
//! Pruning uses the same steps, from `backup.pruned/`, to publish the previous backup without some
//! volumes.

use std::{
    fs::{
        File, TryLockError, {self},
    },
    io,
    path::{Path, PathBuf},
};

use dulse_shared::{
    disk::{
        replace_file, {self},
    },
    eprintln,
};

use super::{
    Decisions, Manifest, VolumeEntry,
    files::{UNSHARED, at, is_shared, remove, unshare},
    names::{
        CATALOG, MANIFEST, MANIFEST_COPY, PRUNING, REMOVAL, SERVER_IDENTITY, SHARE_LOCK, SIDECAR,
        STAGED_MANIFEST_WITH_HISTORY, STAGING, VERSION_GUARD,
    },
    older_files::retire,
    published::{read_manifest, read_staged},
};

/// The subdirectory into which a server that starts on a backup moves the volumes that the cluster
/// had deleted.
const DELETED: &str = "backup.deleted";
/// The name that the manifest gets once a server has finished restoring from the directory.
const RESTORED_MANIFEST: &str = "backup.restored.json";

/// A backup directory, locked against servers and other commands until it is dropped.
#[derive(Debug)]
pub struct BackupDir {
    path: PathBuf,
    _lock: disk::DirLock,
    _share_lock: Option<File>,
}

impl BackupDir {
    /// Whether a directory holds a backup, finished or not, that no server has finished restoring.
    pub fn is_at(path: &Path) -> bool {
        let has = |name| path.join(name).exists();
        if has(SERVER_IDENTITY) {
            has(MANIFEST) && has(CATALOG)
        } else {
            has(MANIFEST) || has(STAGING) || (has(CATALOG) && path.join(VERSION_GUARD).is_file())
        }
    }

    /// Locks a directory, and puts the files of its last published backup in place.
    pub fn open(path: &Path) -> io::Result<Self> {
        let lock = disk::lock_dir(path).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => io::Error::new(
                error.kind(),
                "cannot lock the backup directory: it is in use by a server or another backup \
                 command, or by a copy under `flock`",
            ),
            _ => error,
        });
        let dir = Self {
            path: path.to_owned(),
            _lock: lock.map_err(at(path))?,
            _share_lock: lock_share(path).map_err(at(path))?,
        };
        for staging in [path.join(PRUNING), dir.staging()] {
            dir.promote(&staging).map_err(at(&staging))?;
        }
        dir.truncate_unpublished().map_err(|error| {
            let message = format!(
                "cannot remove the records of an unfinished run: {error}; if the backup is \
                 read-only, use a writable copy of it"
            );
            io::Error::new(error.kind(), message)
        })?;
        Ok(dir)
    }

    fn truncate_unpublished(&self) -> io::Result<()> {
        if self.path.join(UNSHARED).exists() {
            remove(&self.path.join(UNSHARED))?;
        }
        // An unreadable manifest is reported later, by the caller that needs it.
        let Ok(manifest) = self.manifest() else {
            return Ok(());
        };
        for volume in
            manifest.volumes.iter().filter(|volume| manifest.cursors.contains_key(&volume.id))
        {
            let [dat, ..] = volume.paths(&self.path);
            if !self.is_served() && !dat.with_extension(SIDECAR).try_exists()? {
                volume.truncate(&self.path)?;
            }
        }
        Ok(())
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn staging(&self) -> PathBuf {
        self.path.join(STAGING)
    }

    /// Whether a server was ever started on this directory, and so may have changed its volumes.
    pub fn is_served(&self) -> bool {
        self.path.join(SERVER_IDENTITY).exists()
    }

    /// Reads the published manifest. Fails with `NotFound` if no run has finished.
    pub fn manifest(&self) -> io::Result<Manifest> {
        read_manifest(&self.path)
    }

    /// The operator decisions in the published manifest. Formats before 4 have none.
    pub fn decisions(&self) -> io::Result<Decisions> {
        Ok(self.manifest()?.decisions.unwrap_or_default())
    }

    /// Publishes the staged files as the new backup. The staging directory must contain no other
    /// files.
    pub(crate) fn publish(&self, manifest: &Manifest) -> io::Result<()> {
        self.publish_from(&self.staging(), manifest)
    }

    /// Replaces the manifest by one without these volumes, and removes their files. Staged files stay.
    pub(crate) fn drop_volumes(
        &self,
        manifest: &Manifest,
        volumes: &[VolumeEntry],
    ) -> io::Result<()> {
        let staging = self.path.join(PRUNING);
        remove(&staging)?;
        disk::create_dir(&staging)?;
        for path in volumes.iter().flat_map(|volume| volume.paths(&staging)) {
            File::create(path.with_added_extension(REMOVAL))?;
        }
        self.publish_from(&staging, manifest)
    }

    fn publish_from(&self, staging: &Path, manifest: &Manifest) -> io::Result<()> {
        let text = manifest.encode()?;
        let mut name = MANIFEST;
        if manifest.history.is_some() {
            name = STAGED_MANIFEST_WITH_HISTORY;
            replace_file(&staging.join(MANIFEST_COPY), text.as_bytes())?;
        }
        disk::fsync_dir(staging)?;
        replace_file(&staging.join(name), text.as_bytes())?;
        self.promote(staging)
    }

    fn promote(&self, staging: &Path) -> io::Result<()> {
        let Some((manifest_name, manifest)) = read_staged(staging, &self.path)? else {
            return Ok(());
        };
        if let Some(history) = &manifest.history {
            retire(&self.path, staging, history)?;
        }
        for file in fs::read_dir(staging)?.collect::<io::Result<Vec<_>>>()? {
            let target = self.path.join(file.file_name());
            if target.extension().is_some_and(|extension| extension == REMOVAL) {
                remove(&target.with_extension(""))?;
                disk::fsync_dir(&self.path)?;
                fs::remove_file(file.path())?;
            } else if file.file_name() != manifest_name {
                fs::rename(file.path(), target)?;
            }
        }
        disk::fsync_dir(&self.path)?;
        fs::rename(staging.join(manifest_name), self.path.join(MANIFEST))?;
        fs::remove_dir(staging)?;
        disk::fsync_dir(&self.path)
    }

    /// Unlocks the directory for a server that restores from it in place. First sets deleted
    /// volumes aside, breaks hard links, and removes the version guard, the lock file and the
    /// staging directory.
    pub fn hand_over(self) -> io::Result<()> {
        let Manifest { mut volumes, decisions, .. } = match self.manifest() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Default::default(),
            found => found?,
        };
        let deleted = decisions.unwrap_or_default().intent.deleted;
        for volume in volumes.extract_if(.., |volume| deleted.contains(&volume.id)) {
            self.set_aside(&volume)?;
        }
        for path in volumes.iter().flat_map(|volume| volume.paths(&self.path)) {
            // A backup that shares the file would get the server's writes, and truncate them as
            // those of an unfinished run.
            if is_shared(&path) {
                unshare(&path, u64::MAX).map_err(at(&path))?;
            }
        }
        let guard = self.path.join(VERSION_GUARD);
        if guard.is_file() {
            remove(&guard)?;
        }
        remove(&self.path.join(SHARE_LOCK))?;
        remove(&self.staging())
    }

    /// Moves the files of a deleted volume to `backup.deleted/`. Does nothing once a server has run
    /// here, because the operator must then have moved the files back.
    fn set_aside(&self, volume: &VolumeEntry) -> io::Result<()> {
        let aside = self.path.join(DELETED);
        for (from, to) in volume.paths(&self.path).iter().zip(volume.paths(&aside)) {
            if !self.is_served() && from.try_exists()? {
                disk::create_dir(&aside)?;
                fs::rename(from, to).map_err(at(from))?;
                disk::fsync_dir(&aside).and_then(|()| disk::fsync_dir(&self.path))?;
            }
        }
        Ok(())
    }

    /// Records that the server has finished restoring: the directory is no longer a backup.
    pub fn mark_restored(path: &Path) -> io::Result<()> {
        fs::rename(path.join(MANIFEST), path.join(RESTORED_MANIFEST)).map_err(at(path))?;
        disk::fsync_dir(path)
    }
}

/// Locks a backup against other machines. NFS and SMB send the lock of a file to their server, but
/// keep that of a directory local.
///
/// Takes no lock in a directory that holds something else, which must stay unchanged. Nor does it
/// fail where no lock can be had, because a full or read-only disk must still open.
fn lock_share(dir: &Path) -> io::Result<Option<File>> {
    if !BackupDir::is_at(dir) && has_other_files(dir)? {
        return Ok(None);
    }
    let path = dir.join(SHARE_LOCK);
    let opened = File::options().write(true).create(true).truncate(false).open(&path);
    match opened.map_err(TryLockError::Error).and_then(|file| file.try_lock().map(|()| file)) {
        Ok(file) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Err(io::Error::new(
            io::ErrorKind::WouldBlock,
            "cannot lock the backup directory: it is in use by a backup command on another machine",
        )),
        Err(TryLockError::Error(error)) => {
            eprintln!(
                "warning: cannot lock {}: {error}; let no other machine write to this backup",
                path.display()
            );
            Ok(None)
        }
    }
}

/// Whether a directory has anything besides what a new file system or an unfinished first run leaves.
pub(crate) fn has_other_files(dir: &Path) -> io::Result<bool> {
    let files = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    let expected = ["lost+found", STAGING, SHARE_LOCK];
    Ok(files.iter().any(|file| expected.iter().all(|name| file.file_name() != *name)))
}
