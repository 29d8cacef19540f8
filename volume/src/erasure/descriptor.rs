//! The descriptor of a base (a volume's erasure-coded data): what identifies it, and where each of
//! its bytes lies in the shards.

use std::{io, ops::Range};

use dulse_shared::{
    id::{ClusterId, Collection, Ts, VolumeId},
    wire::{Epoch, ErasureCode, GenerationId, ShardId},
};
use serde::{Deserialize, Serialize};

use super::{PAYLOAD_BYTES, ROW_BYTES};
use crate::format::{OffsetWidth, SUPERBLOCK_LEN};

/// The number of pages in a block, which is one shard's part of a stripe. At this size few needles
/// cross blocks, and a stripe still fits in memory.
pub(crate) const BLOCK_PAGES: u64 = 256;
const PAYLOAD: u64 = PAYLOAD_BYTES as u64;

/// The identity and layout of a volume's erasure-coded data. Every shard and stub of a shard
/// generation stores the same descriptor.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Descriptor {
    pub(crate) version: u32,
    pub(crate) cluster: ClusterId,
    pub(crate) volume: VolumeId,
    pub(crate) collection: Collection,
    pub(crate) generation: GenerationId,
    pub(crate) code: ErasureCode,
    /// The epoch in which the volume was encoded. A replica with a later encoding, or a record
    /// after `newest_stamp`, does not switch to these shards.
    pub(crate) encoded_in: Epoch,
    pub(crate) newest_stamp: Ts,
    /// The offset of the first record. The records end at `records_end`, where the rows begin.
    pub(crate) records_start: u64,
    pub(crate) records_end: u64,
    /// The offset from which records have checksums in their padding.
    pub(crate) own_from: u64,
    pub(crate) rows: u64,
    pub(crate) rows_crc32c: u32,
    /// The [`super::ShardChecksum`] of each shard, by shard number.
    pub(crate) shard_checksums: Vec<u32>,
}

/// A contiguous range of a volume's erasure-coded data that lies in one block of one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Extent {
    pub(crate) shard: usize,
    pub(crate) pages: Range<u64>,
    /// The number of payload bytes in the first page that precede the extent.
    pub(crate) skip: usize,
    pub(crate) len: usize,
}

impl Descriptor {
    pub(crate) const VERSION: u32 = 1;

    /// Rejects a descriptor from disk or network that has an unknown version, or values with which
    /// the other methods could overflow.
    pub(crate) fn validate(&self) -> io::Result<()> {
        if self.version != Self::VERSION {
            let message =
                format!("unsupported shard format {}: install a newer dulse", self.version);
            return Err(io::Error::other(message));
        }
        let is_valid = self.records_start >= SUPERBLOCK_LEN as u64
            && (self.records_start..=self.records_end).contains(&self.own_from)
            && self.records_end <= OffsetWidth::Five.max_bytes()
            && self.rows <= self.records_end
            && self.shard_checksums.len() == self.code.total_shards();
        is_valid.then_some(()).ok_or_else(|| io::Error::other("invalid shard descriptor"))
    }

    pub(crate) fn shard_id(&self, number: usize) -> ShardId {
        ShardId { volume: self.volume, generation: self.generation, number: number as u8 }
    }

    pub(crate) fn rows_bytes(&self) -> u64 {
        self.rows * ROW_BYTES as u64
    }

    /// The length of the erasure-coded data in bytes: superblock, records and rows.
    pub(crate) fn base_bytes(&self) -> u64 {
        self.records_end + self.rows_bytes()
    }

    /// The number of pages in each shard.
    pub(crate) fn shard_pages(&self) -> u64 {
        self.base_bytes().div_ceil(self.data_shards() * PAYLOAD)
    }

    /// The page range of each stripe. The last stripe's blocks are shorter, so that it needs little
    /// padding.
    pub(crate) fn stripes(&self) -> impl Iterator<Item = Range<u64>> + use<> {
        let pages = self.shard_pages();
        let firsts = (0..pages.div_ceil(BLOCK_PAGES)).map(|stripe| stripe * BLOCK_PAGES);
        firsts.map(move |first| first..pages.min(first + BLOCK_PAGES))
    }

    /// Maps a byte range of the erasure-coded data to pages of the data shards. It must not extend
    /// past [`Descriptor::base_bytes`].
    pub(crate) fn extents(&self, mut range: Range<u64>) -> Vec<Extent> {
        let stripe_bytes = self.data_shards() * BLOCK_PAGES * PAYLOAD;
        let mut extents = Vec::new();
        while !range.is_empty() {
            let stripe = range.start / stripe_bytes;
            let in_stripe = range.start % stripe_bytes;
            let block_bytes = self.block_pages(stripe) * PAYLOAD;
            let shard = in_stripe / block_bytes;
            let start = in_stripe % block_bytes;
            let len = (range.end - range.start).min(block_bytes - start);
            let first = stripe * BLOCK_PAGES;
            extents.push(Extent {
                shard: shard as usize,
                pages: first + start / PAYLOAD..first + (start + len).div_ceil(PAYLOAD),
                skip: (start % PAYLOAD) as usize,
                len: len as usize,
            });
            range.start += len;
        }
        extents
    }

    /// The byte range of the erasure-coded data that one page of a data shard holds. Empty if the
    /// page is padding.
    pub(crate) fn range_in_page(&self, shard: usize, page: u64) -> Range<u64> {
        let stripe = page / BLOCK_PAGES;
        let before =
            stripe * BLOCK_PAGES * self.data_shards() + shard as u64 * self.block_pages(stripe);
        let start = (before + page % BLOCK_PAGES) * PAYLOAD;
        start.min(self.base_bytes())..(start + PAYLOAD).min(self.base_bytes())
    }

    fn block_pages(&self, stripe: u64) -> u64 {
        self.shard_pages().saturating_sub(stripe * BLOCK_PAGES).min(BLOCK_PAGES)
    }

    fn data_shards(&self) -> u64 {
        self.code.data_shards() as u64
    }
}
