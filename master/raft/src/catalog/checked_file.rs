//! A redb back end that detects pages which change while the file is open.
//!
//! redb's reads ignore its page checksums, and row checksums cover neither a child pointer nor a lost
//! write. So this keeps a checksum of every page in memory, as found at the open or written since.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::Path,
    sync::atomic::{AtomicUsize, Ordering},
};

use crc32c::crc32c;
use parking_lot::RwLock;
use redb::backends::FileBackend;

use crate::storage::full_disk::{Retries, RetryingFile};

const PAGE_BYTES: usize = 4096;
/// A flush writes up to hundreds of megabytes. Synced at once, they would stall every other sync on the disk.
const MAX_UNSYNCED_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct CheckedFile {
    file: File,
    /// The same file, for everything that changes it.
    writer: RetryingFile<FileBackend>,
    /// By page number. `None` if the page was unreadable, or written in part as redb's header is.
    checksums: RwLock<Vec<Option<u32>>>,
    unsynced_bytes: AtomicUsize,
}

impl CheckedFile {
    /// Opens or creates the file, locks it, and reads all of it.
    pub(super) fn open(path: &Path, retries: Retries) -> io::Result<Self> {
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        file.try_lock()?;
        let mut page = [0; PAGE_BYTES];
        let checksums = (0..file.metadata()?.len())
            .step_by(PAGE_BYTES)
            .map(|offset| file.read_exact_at(&mut page, offset).ok().map(|()| crc32c(&page)))
            .collect();
        let writer = FileBackend::new(file.try_clone()?).map_err(io::Error::other)?;
        let writer = RetryingFile::new(writer, retries);
        Ok(Self {
            file,
            writer,
            checksums: RwLock::new(checksums),
            unsynced_bytes: AtomicUsize::new(0),
        })
    }
}

impl redb::StorageBackend for CheckedFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.file.read_exact_at(out, offset)?;
        let has_changed = pages(offset, out).any(|(number, found)| {
            let expected = self.checksums.read().get(number).copied().flatten();
            expected.zip(found).is_some_and(|(expected, found)| expected != found)
        });
        if has_changed {
            // After an error redb refuses every read, a salvage's too. Zeros make only this page invalid.
            out.fill(0);
        }
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.checksums.write().truncate((len / PAGE_BYTES as u64) as usize);
        self.writer.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.unsynced_bytes.store(0, Ordering::Relaxed);
        self.writer.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.writer.write(offset, data)?;
        for (number, checksum) in pages(offset, data) {
            let mut checksums = self.checksums.write();
            if checksums.len() <= number {
                checksums.resize(number + 1, None);
            }
            checksums[number] = checksum;
        }
        if self.unsynced_bytes.fetch_add(data.len(), Ordering::Relaxed) >= MAX_UNSYNCED_BYTES {
            self.sync_data()?;
        }
        Ok(())
    }

    fn close(&self) -> io::Result<()> {
        self.file.unlock()
    }
}

/// The number of each page that `data` touches, and its checksum if `data` has all of it.
fn pages(offset: u64, data: &[u8]) -> impl Iterator<Item = (usize, Option<u32>)> {
    let size = PAGE_BYTES as u64;
    (offset / size..(offset + data.len() as u64).div_ceil(size)).map(move |number| {
        let start = (number * size).checked_sub(offset);
        let page = start.and_then(|start| data[start as usize..].get(..PAGE_BYTES));
        (number as usize, page.map(crc32c))
    })
}
