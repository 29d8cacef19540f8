//! The real file system, except that nothing is written into the mount point of an unmounted disk.
//!
//! Files are named by path, and an unmount is noticed only after a moment. A fence or a lineage
//! record that was created meanwhile would be acknowledged, and be hidden as soon as the disk
//! returned.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::{disk::PinnedPath, platform::StoragePool};
use parking_lot::RwLock;

use super::{
    FileStamp,
    file::{Capacity, DirEntry, Disk, Lock, OpenMode, VolumeFile},
    real::RealDisk,
};

/// A `Disk` that refuses changes below a locked directory once its path refers to a different
/// directory, as after an unmount.
#[derive(Debug, Default)]
pub struct MountGuard {
    locked: RwLock<Vec<PinnedPath>>,
}

impl MountGuard {
    /// Runs `change`, and checks before and after it that the locked directory is still in place.
    /// The first check keeps the mount point empty. The second covers an unmount during the change.
    fn guarded<T>(&self, path: &Path, change: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        self.check(path)?;
        let result = change();
        self.check(path).and(result)
    }

    fn check(&self, path: &Path) -> io::Result<()> {
        let locked = self.locked.read();
        locked.iter().filter(|dir| path.starts_with(dir.path())).try_for_each(PinnedPath::check)
    }
}

impl Disk for MountGuard {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn VolumeFile>> {
        match mode {
            OpenMode::Read => RealDisk.open(path, mode),
            _ => self.guarded(path, || RealDisk.open(path, mode)),
        }
    }

    fn spool(&self, dir: &Path) -> io::Result<Arc<dyn VolumeFile>> {
        RealDisk.spool(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.guarded(to, || RealDisk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.guarded(path, || RealDisk.remove(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.guarded(dir, || RealDisk.sync_dir(dir))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.guarded(path, || RealDisk.create_dir(path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        RealDisk.list(dir)
    }

    fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        RealDisk.resolve(path)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let lock = RealDisk.lock(path)?;
        let pinned = PinnedPath::new(path)?;
        let mut locked = self.locked.write();
        locked.retain(|dir| dir.path() != path);
        locked.push(pinned);
        Ok(lock)
    }

    fn is_there(&self, path: &Path) -> io::Result<bool> {
        RealDisk.is_there(path)
    }

    /// Fails with the guard's error if the file's directory is no longer in place, so that the file
    /// is not mistaken for a removed one.
    fn stamp(&self, path: &Path) -> io::Result<Option<FileStamp>> {
        let stamp = RealDisk.stamp(path);
        self.check(path).and(stamp)
    }

    fn room(&self, dir: &Path) -> io::Result<Capacity> {
        RealDisk.room(dir)
    }

    fn pool(&self, dir: &Path) -> io::Result<StoragePool> {
        RealDisk.pool(dir)
    }

    fn modified_at_secs(&self, path: &Path) -> u64 {
        RealDisk.modified_at_secs(path)
    }
}
