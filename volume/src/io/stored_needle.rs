//! Streams the data of a large needle as it is stored, in bounded memory.
//!
//! If the needle has block checksums, each chunk is verified before it is sent. If it has none, a
//! range request first reads the whole needle to compute them. A stream of a whole needle without
//! them withholds only its last chunk until the checksum matches, and ends with an error if it does
//! not.

use std::{
    io,
    ops::Range,
    sync::{Arc, LazyLock},
};

use bytes::Bytes;
use dulse_shared::{
    id::{NeedleKey, Ts, VolumeId},
    memory::FifoCache,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    file_read::{Cached, FileRead},
    reader::{ReadContext, ReadError, ReadableVolume},
    response_memory::{self, ResponseMemory},
};
use crate::{
    engine::volume::Located,
    format::{BlockChecksums, BlockHasher, Head, Tail, append_crc},
};

/// The chunk size for reads from the disk. A stream holds two chunks: one being sent, and one being
/// read.
const CHUNK_BYTES: usize = 512 << 10;
/// The chunk size for reads from the page cache, small enough to stay in the CPU cache until it is
/// sent.
const CACHED_CHUNK_BYTES: usize = 256 << 10;
/// The maximum length of a range that is prefetched explicitly. For a longer range, the kernel's
/// read-ahead wastes little, and needs less CPU time.
const MAX_PREFETCH_BYTES: u64 = 4 << 20;

/// A cache of the block checksums that were computed for needles that store none. One MiB of it
/// covers 6 GiB of S3's needles.
static COMPUTED: LazyLock<FifoCache<VersionId, BlockChecksums>> =
    LazyLock::new(FifoCache::in_half_of_pool);

/// Identifies the data of one version of a needle, wherever a compaction moves it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct VersionId {
    pub(crate) volume: VolumeId,
    pub(crate) key: NeedleKey,
    pub(crate) ts: Ts,
    pub(crate) len: u64,
    pub(crate) checksum: u32,
}

/// The record of a large needle, whose head and tail have been verified, but whose data has not.
#[derive(Clone, Debug)]
pub(super) struct StoredNeedle {
    volume: Arc<dyn ReadableVolume>,
    key: NeedleKey,
    pub(super) located: Located,
    data_start: u64,
    pub(super) data_len: u64,
    pub(super) tail: Tail,
    /// The needle's verified data, if it is small and has been read already.
    pub(super) verified_data: Option<Bytes>,
    /// The needle's encoded block checksums, if it stores any. They have been removed from the
    /// pairs in `tail`.
    stored_blocks: Option<Bytes>,
}

impl StoredNeedle {
    pub(super) fn new(
        volume: Arc<dyn ReadableVolume>,
        located: Located,
        head: &Head,
        mut tail: Tail,
    ) -> Self {
        Self {
            stored_blocks: BlockChecksums::remove_from(&mut tail.meta.pairs),
            volume,
            key: head.header().key,
            data_start: located.offset + head.data_start(),
            data_len: u64::from(head.data_len()),
            located,
            tail,
            verified_data: None,
        }
    }

    fn checksum(&self) -> u32 {
        self.tail.stored_checksum
    }

    /// Reads up to `len` bytes from the start of the data, without verifying them.
    pub(super) async fn start(&self, len: u64) -> Result<Bytes, ReadError> {
        self.chunk(0, len.min(self.data_len)).await.map_err(|error| self.context().io(error))
    }

    /// Prepares to read all of the data. Without block checksums, only its last chunk waits for the
    /// verification.
    pub(super) fn all_chunks(self) -> StoredChunks {
        let blocks = self.known_blocks();
        let range = 0..self.data_len;
        StoredChunks::new(self, blocks, range)
    }

    /// Prepares to read a range of the data, of which every byte is verified before it is returned.
    pub(super) async fn verified_chunks(
        self,
        range: Range<u64>,
    ) -> Result<StoredChunks, ReadError> {
        let blocks = match self.known_blocks() {
            None if self.verified_data.is_none() => Some(self.compute_blocks(None).await?),
            blocks => blocks,
        };
        let range = range.start..range.end.min(self.data_len);
        Ok(StoredChunks::new(self, blocks, range))
    }

    pub(super) fn version(&self) -> VersionId {
        let volume = self.volume.id();
        let checksum = self.checksum();
        VersionId { volume, key: self.key, ts: self.tail.ts, len: self.data_len, checksum }
    }

    /// Whether a part of the data can be verified without reading the rest.
    pub(super) fn is_verified_in_parts(&self) -> bool {
        self.stored_blocks.is_some() || self.verified_data.is_some()
    }

    fn known_blocks(&self) -> Option<Arc<BlockChecksums>> {
        let decode = |text| BlockChecksums::decode(text, self.data_len, self.checksum());
        let stored = self.stored_blocks.as_deref().and_then(decode);
        stored.map(Arc::new).or_else(|| COMPUTED.find(&self.version()))
    }

    /// Verifies the whole needle and returns its block checksums, unless another reader has just
    /// computed some that are not the `mismatched` ones.
    async fn compute_blocks(
        &self,
        mismatched: Option<&BlockChecksums>,
    ) -> Result<Arc<BlockChecksums>, ReadError> {
        let _turn = self.volume.verified().turn(self.located.place()).await;
        let known = COMPUTED.find(&self.version());
        if let Some(blocks) = known.filter(|blocks| Some(&**blocks) != mismatched) {
            return Ok(blocks);
        }
        let mut position = 0;
        let mut hasher = BlockHasher::default();
        while position < self.data_len {
            let chunk = self.chunk(position, self.data_len).await;
            let chunk = chunk.map_err(|error| self.context().io(error))?;
            hasher.update(&chunk);
            position += chunk.len() as u64;
        }
        let blocks = Arc::new(hasher.finish());
        self.check_whole(blocks.whole())?;
        COMPUTED.insert(self.version(), blocks.clone(), blocks.memory_bytes());
        Ok(blocks)
    }

    async fn chunk(&self, position: u64, end: u64) -> io::Result<Bytes> {
        let len = response_memory::share(CHUNK_BYTES) as u64;
        self.read(position..end.min(position + len)).followed_by(end - position).finish().await
    }

    /// Prepares the read of a range of the data.
    fn read(&self, range: Range<u64>) -> FileRead {
        let offset = self.data_start + range.start;
        let len = (range.end - range.start) as usize;
        FileRead::of(&self.located, offset, ResponseMemory::piece(len), len)
    }

    pub(super) fn context(&self) -> ReadContext<'_> {
        ReadContext { volume: &*self.volume, key: self.key }
    }

    fn check_whole(&self, crc: u32) -> Result<(), ReadError> {
        if self.tail.checksum_matches(crc) {
            return Ok(());
        }
        let expected = self.checksum();
        Err(self.context().corrupt(&format!(
            "data checksum mismatch: expected {expected:08x}, computed {crc:08x}"
        )))
    }
}

/// A range of a large needle's stored data, which is read in chunks.
pub(super) struct StoredChunks {
    pub(super) needle: StoredNeedle,
    /// The needle's block checksums. If `None`, the data is verified already, or the stream covers
    /// the whole needle and is verified at its end.
    blocks: Option<Arc<BlockChecksums>>,
    /// The byte range that has not been sent yet.
    left: Range<u64>,
    /// The checksum of the bytes sent, if there are no `blocks`.
    crc: u32,
    /// The read-ahead of the next chunk. It runs while the previous chunk is sent, if chunks come
    /// from a fast disk and memory is not short.
    reading: Option<AbortOnDropHandle<io::Result<Bytes>>>,
}

impl StoredChunks {
    fn new(needle: StoredNeedle, blocks: Option<Arc<BlockChecksums>>, range: Range<u64>) -> Self {
        Self { needle, blocks, left: range, crc: 0, reading: None }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, ReadError> {
        if self.left.is_empty() {
            return Ok(None);
        }
        if let Some(data) = &self.needle.verified_data {
            let chunk = data.slice(self.left.start as usize..self.left.end as usize);
            self.left.start = self.left.end;
            return Ok(Some(chunk));
        }
        self.needle.volume.note_download();
        let start = self.cover(self.left.clone()).start;
        let chunk = self.take_chunk(start).await;
        let chunk = chunk.map_err(|error| self.needle.context().io(error))?;
        self.verify(start, &chunk).await?;
        let end = self.left.end.min(start + chunk.len() as u64);
        let wanted = (self.left.start - start) as usize..(end - start) as usize;
        self.left.start = end;
        Ok(Some(chunk.slice(wanted)))
    }

    /// Makes the next chunk begin at `position`, and frees what was read ahead. Only for chunks from
    /// [`StoredNeedle::verified_chunks`].
    pub(super) fn rewind(&mut self, position: u64) {
        self.left.start = position;
        self.reading = None;
    }

    async fn verify(&mut self, start: u64, chunk: &[u8]) -> Result<(), ReadError> {
        let end = start + chunk.len() as u64;
        let Some(blocks) = &mut self.blocks else {
            self.crc = append_crc(self.crc, chunk);
            let is_last = end == self.needle.data_len;
            return if is_last { self.needle.check_whole(self.crc) } else { Ok(()) };
        };
        if blocks.verify(start, chunk) {
            return Ok(());
        }
        // The fault may lie in the block checksums, so the needle's own checksum decides.
        *blocks = Box::pin(self.needle.compute_blocks(Some(blocks))).await?;
        if blocks.verify(start, chunk) {
            Ok(())
        } else {
            Err(self
                .needle
                .context()
                .corrupt(&format!("checksum mismatch in bytes {start} to {end}")))
        }
    }

    /// Widens `range` to the blocks that must be read to verify it.
    fn cover(&self, range: Range<u64>) -> Range<u64> {
        match &self.blocks {
            Some(blocks) => blocks.cover(range),
            None => range,
        }
    }

    /// Prepares the read of the chunk at `start`, which has at most about `longest` bytes.
    fn read(&self, start: u64, longest: usize) -> FileRead {
        let end = self.left.end.min(start + response_memory::share(longest) as u64);
        self.needle.read(self.cover(start..end))
    }

    /// The number of bytes to hint at: all of a short range, and otherwise 0. The kernel would
    /// take a short range's chunks for a sequential scan, and read far past its end.
    fn hinted_bytes(&self) -> u64 {
        let Range { start, end } = self.cover(self.left.clone());
        let is_short = end - start <= MAX_PREFETCH_BYTES && end - start < self.needle.data_len;
        if is_short { end - start } else { 0 }
    }

    async fn take_chunk(&mut self, start: u64) -> io::Result<Bytes> {
        let chunk = match self.reading.take() {
            Some(reading) => reading.await??,
            None => {
                let read = self.read(start, CACHED_CHUNK_BYTES).hinting(self.hinted_bytes());
                match read.followed_by(self.cover(self.left.clone()).end - start).try_cached()? {
                    Cached::Hit(chunk) => {
                        tokio::task::coop::consume_budget().await;
                        return Ok(chunk);
                    }
                    Cached::Miss(read) if read.has_window() => return Box::pin(read.wait()).await,
                    Cached::Miss(read) => Box::pin(read.wait()).await?,
                }
            }
        };
        let next = start + chunk.len() as u64;
        if next < self.left.end && !response_memory::is_short() {
            let read = self.read(next, CHUNK_BYTES).followed_by(self.left.end - next);
            self.reading = (!read.has_window()).then(|| read.spawn());
        }
        Ok(chunk)
    }
}
