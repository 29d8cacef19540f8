//! Encodes a volume's data into stripes, each with one block of checksummed pages for every shard.

use std::io;

use bytes::Bytes;
use dulse_shared::wire::{ErasureCode, ShardId};
use dulse_shared_codec::{Code, Coder};

use super::{BLOCK_PAGES, PAGE_BYTES, PAYLOAD_BYTES, ShardChecksum, page::seal};

pub(crate) fn codec_of(code: ErasureCode) -> io::Result<Code> {
    Code::new(code.data_shards(), code.parity_shards()).map_err(io::Error::other)
}

/// Erasure-codes a stream of bytes stripe by stripe, with at most one stripe in memory.
pub(crate) struct StripeEncoder<S> {
    /// The id of shard 0, from which the other shards' ids are derived.
    first_shard: ShardId,
    code: ErasureCode,
    coder: Coder,
    /// The data pages of the current stripe, without their checksums yet.
    pages: Vec<u8>,
    next_page: u64,
    checksums: Vec<ShardChecksum>,
    sink: S,
}

impl<S: FnMut(Vec<Bytes>) -> io::Result<()>> StripeEncoder<S> {
    /// Creates an encoder that passes each stripe's blocks to `sink`, ordered by shard number.
    pub(crate) fn new(first_shard: ShardId, code: ErasureCode, sink: S) -> io::Result<Self> {
        Ok(Self {
            first_shard,
            code,
            coder: codec_of(code)?.encoder(),
            pages: Vec::new(),
            next_page: 0,
            checksums: vec![ShardChecksum::default(); code.total_shards()],
            sink,
        })
    }

    pub(crate) fn push(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let stripe_bytes = self.code.total_shards() * BLOCK_PAGES as usize * PAGE_BYTES;
        let data_bytes = self.code.data_shards() * BLOCK_PAGES as usize * PAGE_BYTES;
        while !bytes.is_empty() {
            self.pages.reserve_exact(stripe_bytes - self.pages.len());
            let room = PAYLOAD_BYTES - self.pages.len() % PAGE_BYTES;
            let (piece, rest) = bytes.split_at(bytes.len().min(room));
            self.pages.extend_from_slice(piece);
            if piece.len() == room {
                self.pages.extend_from_slice(&[0; PAGE_BYTES - PAYLOAD_BYTES]);
            }
            if self.pages.len() == data_bytes {
                self.flush()?;
            }
            bytes = rest;
        }
        Ok(())
    }

    /// Encodes the last stripe, and returns the checksum of each shard.
    pub(crate) fn finish(mut self) -> io::Result<Vec<u32>> {
        if !self.pages.is_empty() {
            self.flush()?;
        }
        Ok(self.checksums.into_iter().map(|checksum| checksum.0).collect())
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut stripe = std::mem::take(&mut self.pages);
        let data_shards = self.code.data_shards();
        let pages = stripe.len().div_ceil(data_shards * PAGE_BYTES);
        stripe.resize(self.code.total_shards() * pages * PAGE_BYTES, 0);
        let mut blocks: Vec<&mut [u8]> = stripe.chunks_exact_mut(pages * PAGE_BYTES).collect();
        // The checksum fields are coded too, and overwritten afterwards.
        let (data, parity) = blocks.split_at_mut(data_shards);
        self.coder.apply(data, parity).map_err(io::Error::other)?;
        for ((number, block), checksum) in (0..).zip(blocks).zip(&mut self.checksums) {
            seal(ShardId { number, ..self.first_shard }, self.next_page, block);
            checksum.append(block);
        }
        self.next_page += pages as u64;
        let mut stripe = Bytes::from(stripe);
        (self.sink)(self.checksums.iter().map(|_| stripe.split_to(pages * PAGE_BYTES)).collect())
    }
}
