//! A redb back end that verifies each page that it reads.
//!
//! redb's reads ignore its page checksums, and row checksums detect neither a corrupt child pointer
//! nor a lost write. This back end therefore has checksums of its own (`page_checksums`).

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use redb::{BackendError, StorageBackend};

use super::page_checksums::PageChecksums;

/// The bytes written before an early sync. A flush writes up to hundreds of megabytes, and syncing
/// them at once would stall every other sync on the disk.
const MAX_UNSYNCED_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct CheckedFile<B> {
    file: B,
    checksums: Arc<PageChecksums>,
    unsynced_bytes: AtomicUsize,
}

impl<B> CheckedFile<B> {
    pub(super) fn new(file: B, checksums: Arc<PageChecksums>) -> Self {
        Self { file, checksums, unsynced_bytes: AtomicUsize::new(0) }
    }
}

impl<B: StorageBackend> StorageBackend for CheckedFile<B> {
    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out).inspect_err(|_| self.checksums.note_damage())?;
        if !self.checksums.verify(offset, out) {
            // Return zeros, which invalidate only this page. After an error, redb would refuse
            // every read, even those of a salvage.
            out.fill(0);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.file.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.unsynced_bytes.store(0, Ordering::Relaxed);
        self.file.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        if offset == 0 {
            self.checksums.prepare_header(data);
        }
        self.file.write(offset, data)?;
        self.checksums.note_write(offset, data);
        if self.unsynced_bytes.fetch_add(data.len(), Ordering::Relaxed) >= MAX_UNSYNCED_BYTES {
            self.sync_data()?;
        }
        Ok(())
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }
}
