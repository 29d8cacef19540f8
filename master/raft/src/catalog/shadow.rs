//! A redb back end that reads a file but keeps its writes in memory.
//!
//! It lets a scrub read the open catalog past the cache of the serving instance, and a salvage read a
//! damaged file without changing it.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path, sync::Arc};

use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

use super::page_checksums::PageChecksums;

#[derive(Clone, Debug)]
pub(super) struct ShadowFile(Arc<Mutex<Option<Attached>>>);

#[derive(Debug)]
struct Attached {
    file: File,
    len: u64,
    checksums: Option<Arc<PageChecksums>>,
    /// The offset and data of each write, oldest first. Opening a database writes only a few pages.
    writes: Vec<(u64, Vec<u8>)>,
}

impl ShadowFile {
    pub(super) fn open(path: &Path, checksums: Option<Arc<PageChecksums>>) -> io::Result<Self> {
        let file = File::open(path)?;
        let attached =
            Attached { len: file.metadata()?.len(), file, checksums, writes: Vec::new() };
        Ok(Self(Arc::new(Mutex::new(Some(attached)))))
    }

    /// Makes all later calls fail. Call this before closing the database, which would read pages
    /// that the serving instance may have reused.
    pub(super) fn detach(&self) {
        *self.0.lock() = None;
    }

    fn with<T>(&self, access: impl FnOnce(&mut Attached) -> T) -> Result<T, BackendError> {
        self.0.lock().as_mut().map(access).ok_or_else(|| {
            io::Error::other("cannot access the catalog file: it was already closed").into()
        })
    }
}

impl StorageBackend for ShadowFile {
    fn len(&self) -> Result<u64, BackendError> {
        self.with(|attached| attached.len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.with(|attached| {
            // After an I/O error redb refuses every read. Zeros make only this page invalid.
            if attached.file.read_exact_at(out, offset).is_err() {
                out.fill(0);
            }
            let mut is_from_file = true;
            for (at, data) in &attached.writes {
                let start = offset.max(*at);
                let end = (offset + out.len() as u64).min(at + data.len() as u64);
                if start < end {
                    let overlap = |base: u64| (start - base) as usize..(end - base) as usize;
                    out[overlap(offset)].copy_from_slice(&data[overlap(*at)]);
                    is_from_file = false;
                }
            }
            let checksums = attached.checksums.as_ref().filter(|_| is_from_file);
            if checksums.is_some_and(|checksums| !checksums.verify(offset, out)) {
                out.fill(0);
            }
        })
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.with(|attached| attached.len = len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.with(|_| ())
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.with(|attached| attached.writes.push((offset, data.to_vec())))
    }
}
