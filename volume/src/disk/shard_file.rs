//! One shard on a disk: its pages, then its trailer. The file never changes; a repair writes a new one.

use std::{
    io,
    ops::Range,
    sync::{Arc, OnceLock},
};

use dulse_shared::wire::{ShardId, ShardReport};

use crate::{
    disk::{
        CACHED_AS_ONE_BYTES, QueuedRead, ReadQueue, VolumeFile, begin_reading_only, read_exact_at,
    },
    erasure::{PAGE_BYTES, ShardChecksum, Trailer, corrupt_pages, mark_lost},
};

/// The maximum size of a trailer, which is enough for one that lists the maximum number of lost
/// pages.
const MAX_TRAILER_BYTES: u32 = 1 << 20;
/// The size of the footer that ends a shard file: the trailer's checksum and length.
const FOOTER_BYTES: usize = 8;
const PAGE: u64 = PAGE_BYTES as u64;

pub(crate) fn shard_name(id: ShardId) -> String {
    format!("{}.{}.{}.shard", id.volume, id.generation, id.number)
}

/// Parses the name of a shard file. `None` if `name` is not one.
pub(crate) fn parse_shard_name(name: &str) -> Option<ShardId> {
    let mut parts = name.split('.');
    let volume = parts.next()?.parse().ok()?;
    let generation = parts.next()?.parse().ok()?;
    let id = ShardId { volume, generation, number: parts.next()?.parse().ok()? };
    (shard_name(id) == name).then_some(id)
}

/// Reads and verifies a shard file's trailer, and returns it with its offset.
fn read_trailer(file: &dyn VolumeFile) -> io::Result<(Trailer, u64)> {
    let corrupt = || io::Error::other("the shard's trailer is missing or corrupt");
    let end = file.len()?.checked_sub(FOOTER_BYTES as u64).ok_or_else(corrupt)?;
    let mut footer = [0; FOOTER_BYTES];
    read_exact_at(file, &mut footer, end)?;
    let footer = u64::from_be_bytes(footer);
    let crc = (footer >> 32) as u32;
    let len = footer as u32;
    let start = end.checked_sub(len.into()).filter(|_| len <= MAX_TRAILER_BYTES);
    let start = start.ok_or_else(corrupt)?;
    let mut json = vec![0; len as usize];
    read_exact_at(file, &mut json, start)?;
    if json.is_empty() || crc32c::crc32c(&json) != crc {
        return Err(corrupt());
    }
    Ok((serde_json::from_slice(&json)?, start))
}

#[derive(Debug)]
pub(crate) struct ShardFile {
    pub(crate) id: ShardId,
    pub(crate) trailer: Trailer,
    file: Arc<dyn VolumeFile>,
    size_bytes: u64,
    /// The first page that was found corrupt, not counting those that the trailer already lists as
    /// lost.
    corrupt_page: OnceLock<u64>,
    /// The read queue of the shard's disk, if a server has the shard.
    pub(crate) queue: Option<Arc<ReadQueue>>,
}

impl ShardFile {
    /// Reads the trailer, and checks that the file holds shard `id` and is complete.
    pub(crate) fn open(file: Arc<dyn VolumeFile>, id: ShardId) -> io::Result<Self> {
        let (trailer, pages_end) = read_trailer(&*file)?;
        let descriptor = &trailer.descriptor;
        descriptor.validate()?;
        if descriptor.shard_id(trailer.number.into()) != id
            || usize::from(id.number) >= descriptor.code.total_shards()
        {
            return Err(io::Error::other("the file contains a different shard than its name says"));
        }
        if pages_end != descriptor.shard_pages() * PAGE {
            return Err(io::Error::other("the shard's length does not match its descriptor"));
        }
        Ok(Self {
            id,
            trailer,
            size_bytes: file.len()?,
            file,
            corrupt_page: OnceLock::new(),
            queue: None,
        })
    }

    /// The underlying file, with its page checksums and trailer.
    pub(crate) fn stored_file(&self) -> &dyn VolumeFile {
        &*self.file
    }

    /// Opens `file`, which is a copy of this shard's file, and carries over any known corruption.
    pub(crate) fn copied_to(&self, file: Arc<dyn VolumeFile>) -> io::Result<Self> {
        Ok(Self { corrupt_page: self.corrupt_page.clone(), ..Self::open(file, self.id)? })
    }

    pub(crate) fn report(&self) -> ShardReport {
        ShardReport {
            id: self.id,
            assigned_in: self.trailer.assigned_in,
            size_bytes: self.size_bytes,
            is_corrupt: self.corrupt_page.get().is_some(),
            lost_pages: self.trailer.lost_pages.len() as u32,
        }
    }

    /// Returns the trailer, with any page since found corrupt added to its lost pages.
    pub(crate) fn describe(&self) -> Trailer {
        let mut trailer = self.trailer.clone();
        trailer.lost_pages.extend(self.corrupt_page.get());
        trailer.lost_pages.sort_unstable();
        trailer
    }

    pub(crate) fn queued_read(&self, pages: &Range<u64>) -> QueuedRead {
        let bytes = pages.end.saturating_sub(pages.start).saturating_mul(PAGE);
        QueuedRead::new(&self.file, pages.start, 0, bytes)
    }

    /// Reads pages without verifying them. `None` if they are not all in the page cache.
    pub(crate) fn read_cached(&self, pages: Range<u64>) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = self.buffer(&pages)?;
        let read = self.file.read_cached_at(&mut bytes, pages.start * PAGE).ok().flatten();
        Ok((read == Some(bytes.len())).then_some(bytes))
    }

    /// Reads pages without verifying them. An unreadable page is returned as zeros with an invalid
    /// checksum, so that the others remain usable.
    pub(crate) fn read(&self, pages: Range<u64>) -> io::Result<Vec<u8>> {
        let mut bytes = self.buffer(&pages)?;
        if read_exact_at(&*self.file, &mut bytes, pages.start * PAGE).is_err() {
            for (page, bytes) in pages.zip(bytes.as_chunks_mut::<PAGE_BYTES>().0) {
                if read_exact_at(&*self.file, bytes, page * PAGE).is_err() {
                    mark_lost(self.id, page, bytes);
                }
            }
        }
        Ok(bytes)
    }

    /// Returns the numbers of the corrupt pages in `bytes`, which begin at page `first`. New
    /// corruption is recorded for the masters, which have the shard rebuilt.
    pub(crate) fn verify(&self, first: u64, bytes: &[u8]) -> Vec<u64> {
        let corrupt = corrupt_pages(self.id, first, bytes);
        let is_new = |page: &&u64| self.trailer.lost_pages.binary_search(page).is_err();
        if let Some(page) = corrupt.iter().find(is_new)
            && self.corrupt_page.set(*page).is_ok()
        {
            tracing::error!("page {page} of {} is corrupt: check the disk", shard_name(self.id));
        }
        corrupt
    }

    /// Reads pages from the disk itself, evicting them from the page cache before and after.
    pub(crate) fn read_from_disk(&self, pages: Range<u64>) -> io::Result<Vec<u8>> {
        let start = pages.start * PAGE / CACHED_AS_ONE_BYTES * CACHED_AS_ONE_BYTES;
        let cached = start..(pages.end * PAGE).next_multiple_of(CACHED_AS_ONE_BYTES);
        self.file.forget_cached(cached.clone())?;
        let end = pages.end.min(self.trailer.descriptor.shard_pages());
        begin_reading_only(&*self.file, pages.start * PAGE..end * PAGE);
        let bytes = self.read(pages)?;
        self.file.forget_cached(cached)?;
        Ok(bytes)
    }

    /// Reads the whole shard and returns its corrupt pages. Fails if every page verifies, but the
    /// shard's checksum differs from the descriptor's. `progress` is called with the number of
    /// additional bytes read.
    pub(crate) fn verify_all(&self, progress: &mut dyn FnMut(u64)) -> io::Result<Vec<u64>> {
        let mut corrupt = Vec::new();
        let mut checksum = ShardChecksum::default();
        self.file.forget_cached(0..self.size_bytes.next_multiple_of(CACHED_AS_ONE_BYTES))?;
        for pages in self.trailer.descriptor.stripes() {
            let bytes = self.read(pages.clone())?;
            corrupt.extend(corrupt_pages(self.id, pages.start, &bytes));
            checksum.append(&bytes);
            progress(bytes.len() as u64);
        }
        let expected = self.trailer.descriptor.shard_checksums.get(usize::from(self.id.number));
        if corrupt.is_empty() && expected != Some(&checksum.0) {
            return Err(io::Error::other("the shard's checksum does not match its descriptor"));
        }
        Ok(corrupt)
    }

    fn buffer(&self, pages: &Range<u64>) -> io::Result<Vec<u8>> {
        if pages.is_empty() || pages.end > self.trailer.descriptor.shard_pages() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the shard has no such pages"));
        }
        Ok(vec![0; ((pages.end - pages.start) * PAGE) as usize])
    }
}
