//! A redb back end that detects pages which change on disk while the file is open.
//!
//! redb's reads ignore its page checksums, and row checksums detect neither a corrupt child pointer
//! nor a lost write. This back end therefore keeps in memory a checksum of every page, as read at
//! the open or as last written.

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
/// The bytes written before an early sync. A flush writes up to hundreds of megabytes, and syncing
/// them at once would stall every other sync on the disk.
const MAX_UNSYNCED_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct CheckedFile {
    file: File,
    /// A second handle to `file`, used for all writes, syncs and changes of length.
    writer: RetryingFile<FileBackend>,
    /// The checksum of each page, by page number. `None` if the page was unreadable, or was only
    /// partly written, as redb's header is.
    checksums: RwLock<Vec<Option<u32>>>,
    unsynced_bytes: AtomicUsize,
}

impl CheckedFile {
    /// Opens or creates the file, locks it, and reads all of it to compute the page checksums.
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
            // Return zeros, which invalidate only this page. After an error, redb would refuse
            // every read, even those of a salvage.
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

/// Yields the number of each page that `data` touches at `offset`, with the page's checksum if
/// `data` covers the whole page.
fn pages(offset: u64, data: &[u8]) -> impl Iterator<Item = (usize, Option<u32>)> {
    let size = PAGE_BYTES as u64;
    (offset / size..(offset + data.len() as u64).div_ceil(size)).map(move |number| {
        let start = (number * size).checked_sub(offset);
        let page = start.and_then(|start| data[start as usize..].get(..PAGE_BYTES));
        (number as usize, page.map(crc32c))
    })
}
