//! Restores the plain data of a needle that dulse has compressed.
//!
//! A block is decompressed only after its stored bytes are verified, and into a buffer of its stated
//! length, so forged data cannot expand further. A wrong length or checksum afterwards is corruption.
//! The work runs on the reader's thread, which it yields after every [`STEP_BYTES`].

use std::{cell::RefCell, ops::Range, sync::Arc};

use bytes::{Bytes, BytesMut};
use tokio::task::yield_now;

use super::{
    deflate::Inflater,
    read_buffer::ReadBuffer,
    reader::{ReadContext, ReadError},
    response_memory::{self, ResponseMemory},
    stored_needle::{StoredChunks, StoredNeedle},
};
use crate::format::{GZIP_BLOCK_BYTES, GzipTable, append_crc};

/// The plain data that is produced without yielding, in about 200 µs.
const STEP_BYTES: usize = 2 * GZIP_BLOCK_BYTES;

thread_local! {
    static INFLATER: RefCell<Inflater> = RefCell::new(Inflater::new());
}

/// Decompresses the verified `stored` data of a needle that is read whole.
pub(super) async fn decompress_whole(
    context: ReadContext<'_>,
    table: &GzipTable,
    stored: &[u8],
) -> Result<Bytes, ReadError> {
    let len = table.plain_len() as usize;
    let held = ResponseMemory::new(len);
    let mut plain = ReadBuffer::new(len);
    for (block, output) in plain.as_mut_slice().chunks_mut(GZIP_BLOCK_BYTES).enumerate() {
        if block > 0 && (block * GZIP_BLOCK_BYTES).is_multiple_of(STEP_BYTES) {
            yield_now().await;
        }
        let Range { start, end } = table.stored_range(&(block..block + 1));
        inflate(context, block, &stored[start as usize..end as usize], output)?;
    }
    check_plain(context, table, append_crc(0, plain.as_ref()))?;
    Ok(held.with(plain))
}

/// A range of a compressed needle's plain data, which is read in chunks.
pub(super) struct PlainChunks {
    stored: StoredChunks,
    table: Arc<GzipTable>,
    /// Stored bytes that have been read, and begin with the next block.
    pending: Bytes,
    /// The range of the plain data that has not been returned yet.
    left: Range<u64>,
    /// The checksum of the plain data before `left`, if the range began at 0.
    crc: Option<u32>,
}

impl PlainChunks {
    pub(super) async fn new(
        needle: StoredNeedle,
        table: Arc<GzipTable>,
        range: Range<u64>,
    ) -> Result<Self, ReadError> {
        let left = range.start..range.end.min(table.plain_len());
        let blocks = table.blocks_of(&left);
        let stored = needle.verified_chunks(table.stored_range(&blocks)).await?;
        let crc = (left.start == 0).then_some(0);
        Ok(Self { stored, table, pending: Bytes::new(), left, crc })
    }

    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, ReadError> {
        if self.left.is_empty() {
            return Ok(None);
        }
        yield_now().await;
        let mut blocks = self.table.blocks_of(&self.left);
        let longest = response_memory::share(STEP_BYTES);
        blocks.end = blocks.end.min(blocks.start + (longest / GZIP_BLOCK_BYTES).max(1));
        let covered = self.table.plain_range(&blocks);
        let plain = self.decompress(blocks, (covered.end - covered.start) as usize).await?;
        let start = self.left.start;
        let end = self.left.end.min(covered.end).min(start + longest as u64);
        let mut piece =
            plain.slice((start - covered.start) as usize..(end - covered.start) as usize);
        self.left.start = end;
        self.crc = self.crc.map(|crc| append_crc(crc, &piece));
        if let Some(crc) = self.crc
            && end == self.table.plain_len()
        {
            check_plain(self.stored.needle.context(), &self.table, crc)?;
        }
        if longest < GZIP_BLOCK_BYTES {
            // Memory is short, so a stalled client must keep neither form of the block. The next
            // piece reads and decompresses it again.
            piece = ResponseMemory::piece(piece.len()).with(piece.to_vec());
            self.pending = Bytes::new();
            self.stored.rewind(self.table.stored_range(&self.table.blocks_of(&self.left)).start);
        }
        Ok(Some(piece))
    }

    async fn decompress(&mut self, blocks: Range<usize>, len: usize) -> Result<Bytes, ReadError> {
        let held = ResponseMemory::piece(len);
        let mut plain = ReadBuffer::new(len);
        for (block, output) in blocks.zip(plain.as_mut_slice().chunks_mut(GZIP_BLOCK_BYTES)) {
            let Range { start, end } = self.table.stored_range(&(block..block + 1));
            let stored = self.take_stored((end - start) as usize).await?;
            inflate(self.stored.needle.context(), block, &stored, output)?;
        }
        Ok(held.with(plain))
    }

    /// The next `len` stored bytes. They are copied only if they span several chunks.
    async fn take_stored(&mut self, len: usize) -> Result<Bytes, ReadError> {
        let mut joined = BytesMut::new();
        while joined.len() + self.pending.len() < len {
            joined.extend_from_slice(&std::mem::take(&mut self.pending));
            let ends_early = "the compressed data is shorter than its table says";
            let chunk = self.stored.next().await?;
            self.pending =
                chunk.ok_or_else(|| self.stored.needle.context().corrupt(&ends_early))?;
        }
        let last = self.pending.split_to(len - joined.len());
        if joined.is_empty() {
            return Ok(last);
        }
        joined.extend_from_slice(&last);
        Ok(joined.freeze())
    }
}

fn inflate(
    context: ReadContext<'_>,
    block: usize,
    stored: &[u8],
    output: &mut [u8],
) -> Result<(), ReadError> {
    let inflated = INFLATER.with_borrow_mut(|inflater| inflater.inflate(stored, output));
    inflated.map_err(|error| context.corrupt(&format!("cannot decompress block {block}: {error}")))
}

fn check_plain(context: ReadContext<'_>, table: &GzipTable, crc: u32) -> Result<(), ReadError> {
    let expected = table.plain_checksum();
    if crc == expected {
        return Ok(());
    }
    Err(context.corrupt(&format!(
        "checksum mismatch after decompression: expected {expected:08x}, computed {crc:08x}"
    )))
}
