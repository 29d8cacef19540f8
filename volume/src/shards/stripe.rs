//! Turns the bytes of a base into stripes: one block of sealed pages for each shard.

use std::io;

use bytes::Bytes;
use dulse_codec::{Code, Coder};
use dulse_shared::wire::{ErasureCode, ShardId};

use super::{BLOCK_PAGES, PAGE_BYTES, PAYLOAD_BYTES, ShardChecksum, page::seal};

pub(crate) fn codec_of(code: ErasureCode) -> io::Result<Code> {
    Code::new(code.data_shards(), code.parity_shards()).map_err(io::Error::other)
}

/// Holds at most one stripe.
pub(crate) struct StripeEncoder<S> {
    /// Shard 0.
    first_shard: ShardId,
    code: ErasureCode,
    coder: Coder,
    payload: Vec<u8>,
    next_page: u64,
    checksums: Vec<ShardChecksum>,
    sink: S,
}

impl<S: FnMut(Vec<Bytes>) -> io::Result<()>> StripeEncoder<S> {
    /// `sink` gets the blocks of each stripe, by shard number.
    pub(crate) fn new(first_shard: ShardId, code: ErasureCode, sink: S) -> io::Result<Self> {
        Ok(Self {
            first_shard,
            code,
            coder: codec_of(code)?.encoder(),
            payload: Vec::new(),
            next_page: 0,
            checksums: vec![ShardChecksum::default(); code.total_shards()],
            sink,
        })
    }

    pub(crate) fn push(&mut self, mut bytes: &[u8]) -> io::Result<()> {
        let stripe_bytes = self.code.data_shards() * BLOCK_PAGES as usize * PAYLOAD_BYTES;
        while !bytes.is_empty() {
            let (piece, rest) = bytes.split_at(bytes.len().min(stripe_bytes - self.payload.len()));
            self.payload.extend_from_slice(piece);
            bytes = rest;
            if self.payload.len() == stripe_bytes {
                self.flush()?;
            }
        }
        Ok(())
    }

    /// Encodes the last stripe, and returns the checksum of each shard.
    pub(crate) fn finish(mut self) -> io::Result<Vec<u32>> {
        if !self.payload.is_empty() {
            self.flush()?;
        }
        Ok(self.checksums.into_iter().map(|checksum| checksum.0).collect())
    }

    fn flush(&mut self) -> io::Result<()> {
        let data_shards = self.code.data_shards();
        let pages = self.payload.len().div_ceil(data_shards * PAYLOAD_BYTES);
        self.payload.resize(data_shards * pages * PAYLOAD_BYTES, 0);
        let mut blocks: Vec<Vec<u8>> =
            self.payload.chunks_exact(pages * PAYLOAD_BYTES).map(paginate).collect();
        blocks.resize_with(self.code.total_shards(), || vec![0; pages * PAGE_BYTES]);
        // The places of the checksums are coded too, and overwritten afterwards.
        let (data, parity) = blocks.split_at_mut(data_shards);
        self.coder.apply(data, parity).map_err(io::Error::other)?;
        for ((number, block), checksum) in (0..).zip(&mut blocks).zip(&mut self.checksums) {
            seal(ShardId { number, ..self.first_shard }, self.next_page, block);
            checksum.append(block);
        }
        self.next_page += pages as u64;
        self.payload.clear();
        (self.sink)(blocks.into_iter().map(Bytes::from).collect())
    }
}

fn paginate(payload: &[u8]) -> Vec<u8> {
    let mut block = Vec::with_capacity(payload.len() / PAYLOAD_BYTES * PAGE_BYTES);
    for page in payload.chunks_exact(PAYLOAD_BYTES) {
        block.extend_from_slice(page);
        block.extend_from_slice(&[0; PAGE_BYTES - PAYLOAD_BYTES]);
    }
    block
}
