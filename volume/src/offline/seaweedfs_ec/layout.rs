//! Maps offsets in the original volume file to offsets in the data shards.
//!
//! Every block is a multiple of the small block size, so a small block never spans two shards.

use super::encoding::Encoding;

/// SeaweedFS's two block sizes. Only tests need other values than the default.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BlockSizes {
    /// The size of a large block, which must be a multiple of `small_bytes`.
    pub large_bytes: u64,
    pub small_bytes: u64,
}

impl Default for BlockSizes {
    fn default() -> Self {
        Self { large_bytes: 1 << 30, small_bytes: 1 << 20 }
    }
}

/// How a volume file is striped over the data shards: rows of large blocks, then rows of small
/// blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Layout {
    data_shards: u64,
    large_rows: u64,
    sizes: BlockSizes,
}

impl Layout {
    /// The layout that the metadata suggests, and the others that give shards of this length.
    pub(super) fn candidates(
        encoding: &Encoding,
        shard_bytes: u64,
        sizes: BlockSizes,
    ) -> (Self, Vec<Self>) {
        let data_shards = encoding.code.data_shards() as u64;
        let tiered = |large_rows| Self { data_shards, large_rows, sizes };
        let uniform = |large_bytes| Self {
            data_shards,
            large_rows: shard_bytes / large_bytes,
            sizes: BlockSizes { large_bytes, ..sizes },
        };
        let recorded = match (encoding.block_bytes, encoding.dat_bytes) {
            (Some(block_bytes), _) => uniform(block_bytes),
            (None, Some(dat_bytes)) => tiered(dat_bytes / (data_shards * sizes.large_bytes)),
            (None, None) => uniform(shard_bytes),
        };
        // Padded small rows can add up to a whole large one.
        let mut others = vec![
            uniform(shard_bytes),
            tiered(shard_bytes / sizes.large_bytes),
            tiered((shard_bytes - 1) / sizes.large_bytes),
        ];
        others.dedup();
        others.retain(|other| *other != recorded);
        (recorded, others)
    }

    /// The data shard that holds the byte at `offset`, and its offset there.
    pub(super) fn locate(self, offset: u64) -> (usize, u64) {
        let large_part = self.large_rows * self.sizes.large_bytes;
        let (start, offset, block_bytes) = match offset.checked_sub(large_part * self.data_shards) {
            Some(rest) => (large_part, rest, self.sizes.small_bytes),
            None => (0, offset, self.sizes.large_bytes),
        };
        let block = offset / block_bytes;
        let row = block / self.data_shards;
        let shard = block % self.data_shards;
        (shard as usize, start + row * block_bytes + offset % block_bytes)
    }
}
