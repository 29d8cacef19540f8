//! The checksum of every page of the catalog file, in memory and in `catalog.checksums`.
//!
//! redb overwrites no live page except its header, and a commit's checksums are durable before its
//! header is written. So after any crash, the stored checksums are right for every live page, and a
//! start need not read those pages. Storing is never required: without it, a start verifies them all.

use std::{
    io,
    sync::atomic::{AtomicBool, Ordering},
};

use crc32c::crc32c;
use parking_lot::{Mutex, RwLock};
use redb::StorageBackend;

use super::checksum_file::{ChecksumFile, CommitId, PageChecksum};

/// The size of redb's smallest page.
pub(super) const PAGE_BYTES: usize = 4096;
/// The checksum of a page that was unreadable or only partly written, as redb's header is. Such a
/// page is not verified.
const UNKNOWN: u32 = 0;

#[derive(Debug)]
pub(super) struct PageChecksums {
    by_page: RwLock<Vec<u32>>,
    /// Take this lock before `by_page`.
    stored: Mutex<Stored>,
    has_found_damage: AtomicBool,
}

#[derive(Debug)]
struct Stored {
    /// The commit in the catalog file's header.
    commit: Option<CommitId>,
    /// `None` while the checksums are only in memory.
    file: Option<ChecksumFile>,
    /// The pages that were written since the last record of `file`.
    changed: Vec<PageChecksum>,
}

impl PageChecksums {
    /// Reads all of `catalog` to compute the checksums.
    pub(super) fn compute(catalog: &impl StorageBackend) -> io::Result<Self> {
        let mut page = [0; PAGE_BYTES];
        let by_page = (0..catalog.len()?)
            .step_by(PAGE_BYTES)
            .map(|offset| catalog.read(offset, &mut page).map_or(UNKNOWN, |()| checksum(&page)))
            .collect();
        Ok(Self::new(by_page, last_commit(catalog), None))
    }

    /// Loads the checksums of `catalog` from `file`, and keeps that file up to date.
    pub(super) fn load(catalog: &impl StorageBackend, mut file: ChecksumFile) -> io::Result<Self> {
        let unknown = || io::Error::other("the catalog's last commit is unknown");
        let commit = last_commit(catalog).ok_or_else(unknown)?;
        Ok(Self::new(file.load(commit)?, Some(commit), Some(file)))
    }

    fn new(by_page: Vec<u32>, commit: Option<CommitId>, file: Option<ChecksumFile>) -> Self {
        Self {
            by_page: RwLock::new(by_page),
            stored: Mutex::new(Stored { commit, file, changed: Vec::new() }),
            has_found_damage: AtomicBool::new(false),
        }
    }

    /// Whether the pages in `data`, which was read at `offset`, have their checksums. A mismatch is
    /// noted as damage.
    pub(super) fn verify(&self, offset: u64, data: &[u8]) -> bool {
        let has_changed = pages(offset, data).any(|page| {
            let expected = self.by_page.read().get(page.number).copied().unwrap_or(UNKNOWN);
            expected != UNKNOWN && page.checksum != UNKNOWN && expected != page.checksum
        });
        if has_changed {
            self.note_damage();
        }
        !has_changed
    }

    /// Discards the stored checksums for good, so that the next start verifies every page. It would
    /// otherwise take the catalog for healthy, and redb might abort on the same page again.
    pub(super) fn note_damage(&self) {
        let mut stored = self.stored.lock();
        self.has_found_damage.store(true, Ordering::Release);
        if let Some(Err(error)) = stored.file.take().map(ChecksumFile::discard) {
            tracing::warn!("cannot discard the damaged catalog's page checksums: {error}");
        }
    }

    pub(super) fn has_found_damage(&self) -> bool {
        self.has_found_damage.load(Ordering::Acquire)
    }

    pub(super) fn note_write(&self, offset: u64, data: &[u8]) {
        let mut stored = self.stored.lock();
        for page in pages(offset, data) {
            page.apply_to(&mut self.by_page.write());
            if stored.file.is_some() {
                stored.changed.push(page);
            }
        }
    }

    /// Stores the changed checksums if `header` completes a commit. Call this before writing it. A
    /// failure, such as a full disk, does not fail the commit.
    pub(super) fn prepare_header(&self, header: &[u8]) {
        let mut stored = self.stored.lock();
        let commit = CommitId::of_header(header);
        if std::mem::replace(&mut stored.commit, commit) == commit {
            return;
        }
        let Stored { commit: Some(commit), file: Some(file), changed } = &mut *stored else {
            return;
        };
        if let Err(error) = file.append(*commit, &std::mem::take(changed)) {
            tracing::warn!("cannot store the catalog's page checksums: {error}");
        }
    }

    /// Whether `store` has work to do.
    pub(super) fn needs_storing(&self) -> bool {
        // Whoever holds the lock may be waiting for the disk.
        self.stored.try_lock().is_some_and(|stored| {
            stored.commit.is_some()
                && !self.has_found_damage()
                && stored.file.as_ref().is_none_or(ChecksumFile::needs_rewrite)
        })
    }

    /// Writes all checksums to `file`, and keeps it up to date from now on. No commit may be in
    /// progress.
    pub(super) fn store(&self, file: ChecksumFile) -> io::Result<()> {
        let mut stored = self.stored.lock();
        let Some(commit) = stored.commit.filter(|_| !self.has_found_damage()) else {
            return Ok(());
        };
        stored.changed.clear();
        stored.file.insert(file).rewrite(commit, &self.by_page.read())
    }

    /// Leaves the checksum file to the catalog file that replaces this one.
    pub(super) fn stop_storing(&self) {
        self.stored.lock().file = None;
    }
}

fn last_commit(catalog: &impl StorageBackend) -> Option<CommitId> {
    let mut header = [0; CommitId::HEADER_BYTES];
    catalog.read(0, &mut header).ok()?;
    CommitId::of_header(&header)
}

fn checksum(page: &[u8]) -> u32 {
    crc32c(page).max(UNKNOWN + 1)
}

/// Yields each page that `data` touches at `offset`. Its checksum is unknown unless `data` covers
/// the whole page.
fn pages(offset: u64, data: &[u8]) -> impl Iterator<Item = PageChecksum> {
    let size = PAGE_BYTES as u64;
    (offset / size..(offset + data.len() as u64).div_ceil(size)).map(move |number| {
        let start = (number * size).checked_sub(offset);
        let page = start.and_then(|start| data[start as usize..].get(..PAGE_BYTES));
        PageChecksum { number: number as usize, checksum: page.map_or(UNKNOWN, checksum) }
    })
}
