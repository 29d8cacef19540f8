//! Opens, commits to and closes the redb database in the catalog file.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_shared::memory::Pool;
use redb::{Database, ReadTransaction, ReadableDatabase, StorageBackend};

use super::{
    checked_file::CheckedFile,
    checksum_file::ChecksumFile,
    corruption::{failed, guarded},
    disk_file::{CacheMisses, DiskFile},
    file::{Header, Writer, write_tables},
    page_checksums::PageChecksums,
    shadow::ShadowFile,
};
use crate::storage::full_disk::{Retries, RetryingFile};

/// The cache size of a database opened with `open_shadow`. It is small because a scrub or salvage
/// reads each page once.
const SHADOW_CACHE_BYTES: usize = 1 << 20;

/// The path of the stored page checksums of the catalog file at `path`.
pub(crate) fn checksums_path(path: &Path) -> PathBuf {
    path.with_extension("checksums")
}

/// The catalog's open redb database.
pub(super) struct CatalogFile {
    /// The database, which is `None` only during drop.
    database: Option<Database>,
    shadow: Option<ShadowFile>,
    /// The page checksums that this file maintains. `None` for a shadow.
    pub(super) checksums: Option<Arc<PageChecksums>>,
    /// Controls whether writes wait for space on a full disk. Disabled while the file is staged,
    /// because deleting a staged file frees its space.
    pub(super) retries: Retries,
    pub(super) misses: CacheMisses,
}

impl CatalogFile {
    /// Opens or creates the file, and trusts the pages that it has.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        Self::open_with_cache(path, Pool::CatalogCache.bytes() as usize)
    }

    pub(super) fn open_with_cache(path: &Path, cache_bytes: usize) -> io::Result<Self> {
        let file = DiskFile::open_locked(path).map_err(failed)?;
        let checksums = PageChecksums::compute(&file).map_err(failed)?;
        Self::open_on_disk(file, checksums, cache_bytes)
    }

    /// Opens an existing file so that no damaged page is ever used: with its stored checksums, or
    /// else after verifying all its pages.
    pub(super) fn open_verified(path: &Path) -> io::Result<Self> {
        Self::open_with_stored_checksums(path).or_else(|error| {
            tracing::info!(
                "verifying all of {}, because its stored page checksums are unusable: {error}",
                path.display()
            );
            Self::open_shadow(path, None)?.verify_pages()?;
            Self::open(path)
        })
    }

    fn open_with_stored_checksums(path: &Path) -> io::Result<Self> {
        let file = DiskFile::open_locked(path)?;
        let stored = ChecksumFile::new(DiskFile::open(&checksums_path(path), false)?);
        let checksums = PageChecksums::load(&file, stored)?;
        Self::open_on_disk(file, checksums, Pool::CatalogCache.bytes() as usize)
    }

    pub(super) fn open_on_disk(
        file: DiskFile,
        checksums: PageChecksums,
        cache_bytes: usize,
    ) -> io::Result<Self> {
        let misses = file.misses.clone();
        let mut opened = Self::open_on(file, checksums, cache_bytes)?;
        opened.misses = misses;
        Ok(opened)
    }

    pub(super) fn open_on(
        file: impl StorageBackend,
        checksums: PageChecksums,
        cache_bytes: usize,
    ) -> io::Result<Self> {
        let retries = Retries::default();
        let checksums = Arc::new(checksums);
        let file = CheckedFile::new(RetryingFile::new(file, retries.clone()), checksums.clone());
        Ok(Self {
            database: Some(open_database(file, cache_bytes)?),
            shadow: None,
            checksums: Some(checksums),
            retries,
            misses: CacheMisses::default(),
        })
    }

    /// Opens the file without locking or changing it: redb's writes stay in memory. Its pages are
    /// verified if `checksums` are given. Nothing may commit to the file during this call.
    pub(super) fn open_shadow(
        path: &Path,
        checksums: Option<Arc<PageChecksums>>,
    ) -> io::Result<Self> {
        let file = ShadowFile::open(path, checksums).map_err(failed)?;
        Ok(Self {
            database: Some(open_database(file.clone(), SHADOW_CACHE_BYTES)?),
            shadow: Some(file),
            checksums: None,
            retries: Retries::default(),
            misses: CacheMisses::default(),
        })
    }

    /// Verifies redb's own page checksums, which its reads ignore.
    pub(super) fn verify_pages(&mut self) -> io::Result<()> {
        let database = self.database.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        guarded(|| database.check_integrity().map(drop).map_err(failed))
    }

    pub(super) fn begin_read(&self) -> io::Result<ReadTransaction> {
        self.database()?.begin_read().map_err(failed)
    }

    /// Durably commits what `fill` writes. `header` must have the new log position, and the digest
    /// from before these writes.
    pub(super) fn write(
        &self,
        header: Header,
        fill: impl FnOnce(&mut Writer) -> io::Result<()>,
    ) -> io::Result<()> {
        guarded(|| {
            let mut transaction = self.database()?.begin_write().map_err(failed)?;
            // Without quick repair, the next start after a crash reads the whole file. It also makes
            // the commit take two phases, which the stored checksums rely on.
            transaction.set_quick_repair(true);
            write_tables(&transaction, header, fill)?;
            transaction.commit().map_err(failed)
        })
    }

    fn database(&self) -> io::Result<&Database> {
        Ok(self.database.as_ref().ok_or(io::ErrorKind::NotConnected)?)
    }
}

fn open_database(backend: impl StorageBackend, cache_bytes: usize) -> io::Result<Database> {
    let mut builder = redb::Builder::new();
    builder.set_cache_size(cache_bytes);
    guarded(|| builder.create_with_backend(backend).map_err(failed))
}

impl Drop for CatalogFile {
    fn drop(&mut self) {
        self.shadow.iter().for_each(ShadowFile::detach);
        let closed = guarded(|| {
            drop(self.database.take());
            Ok(())
        });
        if let Err(error) = closed {
            tracing::warn!("a catalog file was not closed cleanly: {error}");
        }
    }
}
