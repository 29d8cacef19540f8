//! A redb back end on a locked file, which notices when its reads miss the page cache.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path, sync::Arc, time::Duration};

use dulse_shared::{
    clock::{BootTime, Clock},
    platform::read_cached,
};
use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

/// How long after a miss further ones are expected.
const RECENT: Duration = Duration::from_secs(10);
/// The duration from which a non-blocking read counts as a miss. It blocks while the device's queue is
/// full, and may then succeed.
const BLOCKED_AFTER: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub(super) struct DiskFile {
    file: File,
    /// Reads from the page cache only. Tests replace it, because they cannot make the kernel miss:
    /// a non-blocking read starts the disk's read, and succeeds if that ends before it returns.
    pub(super) read_cached: fn(&File, &mut [u8], u64) -> bool,
    pub(super) blocked_after: Duration,
    pub(super) misses: CacheMisses,
}

/// When a read of a file last had to wait for the disk. Clones share the time.
#[derive(Clone, Debug, Default)]
pub(super) struct CacheMisses(Arc<Mutex<Option<BootTime>>>);

impl CacheMisses {
    pub(super) fn are_recent(&self) -> bool {
        let last = *self.0.lock();
        last.is_some_and(|last| Clock::System.since(last) < RECENT)
    }
}

impl DiskFile {
    /// Opens or creates the file, and locks it.
    pub(super) fn open_locked(path: &Path) -> io::Result<Self> {
        let opened = Self::open(path, true)?;
        opened.file.try_lock()?;
        Ok(opened)
    }

    pub(super) fn open(path: &Path, may_create: bool) -> io::Result<Self> {
        let file = File::options().read(true).write(true).create(may_create).open(path)?;
        Ok(Self { file, read_cached, blocked_after: BLOCKED_AFTER, misses: CacheMisses::default() })
    }
}

impl StorageBackend for DiskFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let began = Clock::System.boot();
        let is_read = (self.read_cached)(&self.file, out, offset);
        let now = Clock::System.boot();
        if !is_read || now.since(began) >= self.blocked_after {
            *self.misses.0.lock() = Some(now);
        }
        if !is_read {
            self.file.read_exact_at(out, offset)?;
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.file.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.file.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.file.write_all_at(data, offset)?)
    }

    fn close(&self) -> Result<(), BackendError> {
        Ok(self.file.unlock()?)
    }
}
