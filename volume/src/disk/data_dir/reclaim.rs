//! Recreates a data directory that was emptied or removed while it was in use.
//!
//! The server's open files then hold the only current data, and the next start must find them at
//! this path. An unmounted or moved directory still has its files, and a copy in its place may be a
//! deliberate restore. So a path is taken over only if the directory is permanently gone, and never
//! on another file system.

use std::io;

use super::{DataDir, IDENTITY_FILE, lock_dir, read_identity};

impl DataDir {
    /// Whether the directory's path still refers to the directory that this server locked.
    pub(crate) fn is_in_place(&self) -> bool {
        let is_locked = self.lock.lock().is_some();
        is_locked && matches!(self.files.stamp(&self.path), Ok(Some(_)))
    }

    /// Rewrites the identity file if it is missing while the directory itself is still in place.
    /// Returns whether it did.
    pub(super) fn restore_identity(&self) -> bool {
        let is_missing = matches!(self.files.is_there(&self.path.join(IDENTITY_FILE)), Ok(false));
        let is_restored = is_missing && self.is_in_place() && self.store_identity(|_| ()).is_ok();
        if is_restored {
            tracing::error!(
                "{IDENTITY_FILE} was removed from {}: restored it",
                self.path.display()
            );
        }
        is_restored
    }

    /// Recreates and locks a removed data directory if that is safe, so that the open files can be
    /// copied back into it. A directory that has failed stays out of service. Blocks.
    pub(crate) fn reclaim(&self) {
        if let Err(error) = self.relock() {
            tracing::error!("cannot restore data directory {}: {error}", self.path.display());
        }
        self.restore_identity();
    }

    fn relock(&self) -> io::Result<()> {
        let mut lock = self.lock.lock();
        let Some(is_removed) = lock.as_ref().map(|lock| lock.is_removed()) else { return Ok(()) };
        if !is_removed || self.files.stamp(&self.path).is_ok() {
            return Ok(());
        }
        let capacity = self.path.ancestors().find_map(|path| self.files.room(path).ok());
        let is_ours = match read_identity(&*self.files, &self.path) {
            Ok(Some(found)) => found.identity.server == self.identity().server,
            Ok(None) => true,
            Err(_) => false,
        };
        if !is_ours || capacity.is_none_or(|capacity| capacity.device != self.device()) {
            return Ok(());
        }
        // The mount guard refuses changes until the path is locked again, so it is bypassed.
        dulse_shared::disk::create_dir(&self.path)?;
        *lock = Some(lock_dir(&*self.files, &self.path).map_err(io::Error::other)?);
        tracing::error!(
            "data directory {} was removed or replaced: restoring its files from the open ones",
            self.path.display()
        );
        self.store_identity(|_| ()).map_err(io::Error::other)
    }
}
