//! Durable creation and exclusive locking of directories, temporary files, the classes of disk
//! errors, and the tests that notice a stalled or failed disk.

mod failure;
mod pinned;
pub mod probe;
pub mod progress;
mod temporary;

use std::{
    fs::{self, File},
    io,
    path::Path,
};

use rustix::fs::{FlockOperation, flock};

pub use self::{
    failure::DiskFailure,
    pinned::PinnedPath,
    temporary::{PendingFile, temporary_file},
};

/// Makes creations, renames and removals in `dir` survive a crash.
pub fn fsync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Replaces a file durably, by renaming `PATH.tmp` over it. After a crash, the file has either its
/// old or its new contents.
pub fn replace_file(path: &Path, contents: &[u8]) -> io::Result<()> {
    let staged = path.with_added_extension("tmp");
    let mut file = File::create(&staged)?;
    io::Write::write_all(&mut file, contents)?;
    file.sync_all()?;
    fs::rename(staged, path)?;
    fsync_dir(parent(path))
}

/// Like `mkdir -p`, but syncs the parent of each new directory, so that it survives a crash.
pub fn create_dir(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let above = parent(path);
    if above != path {
        create_dir(above)?;
    }
    match fs::create_dir(path) {
        Ok(()) => fsync_dir(above),
        // Created concurrently by another thread or process.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        Err(error) => Err(error),
    }
}

/// An exclusive lock on a directory, which ends when this is dropped.
#[derive(Debug)]
pub struct DirLock(File);

impl DirLock {
    /// The metadata of the locked directory, even if it has been removed.
    pub fn metadata(&self) -> io::Result<fs::Metadata> {
        self.0.metadata()
    }
}

impl Drop for DirLock {
    /// Closing would not unlock while a child process, before its `exec`, shares the descriptor.
    fn drop(&mut self) {
        let _ = flock(&self.0, FlockOperation::Unlock);
    }
}

/// Locks a directory. Fails with `WouldBlock` if it is already locked. A lock file would not be
/// safe: it could be deleted, recreated and locked a second time.
pub fn lock_dir(path: &Path) -> io::Result<DirLock> {
    let dir = File::open(path)?;
    flock(&dir, FlockOperation::NonBlockingLockExclusive)?;
    Ok(DirLock(dir))
}

/// Like [`Path::parent`], but returns `.` for a bare file name.
pub fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        _ => Path::new("."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parent_of_a_bare_name_is_the_current_directory() {
        assert_eq!(parent(Path::new("file")), Path::new("."));
        assert_eq!(parent(Path::new("dir/file")), Path::new("dir"));
    }

    #[test]
    fn create_dir_creates_parents_and_is_idempotent() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        create_dir(&path).unwrap();
        create_dir(&path).unwrap();
        assert!(path.is_dir());
        fs::write(path.join("file"), "").unwrap();
        assert!(create_dir(&path.join("file")).is_err());
        assert!(create_dir(&path.join("file/c")).is_err());
    }

    #[test]
    fn a_lock_is_exclusive_and_requires_the_directory() {
        let dir = tempfile::tempdir().unwrap();
        let held = lock_dir(dir.path()).unwrap();
        assert_eq!(lock_dir(dir.path()).unwrap_err().kind(), io::ErrorKind::WouldBlock);
        drop(held);
        lock_dir(dir.path()).unwrap();
        let missing = lock_dir(&dir.path().join("missing"));
        assert_eq!(missing.unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_lock_ends_although_a_child_still_shares_its_descriptor() {
        let dir = tempfile::tempdir().unwrap();
        let held = lock_dir(dir.path()).unwrap();
        let _inherited = held.0.try_clone().unwrap();
        drop(held);
        lock_dir(dir.path()).unwrap();
    }

    #[test]
    fn a_directory_is_synced_and_a_missing_one_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        fsync_dir(dir.path()).unwrap();
        assert!(fsync_dir(&dir.path().join("missing")).is_err());
    }
}
