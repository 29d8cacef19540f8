//! Divides shards into tiles, whose fixed size lets the compiler keep them in registers.

/// The largest tile size of any kernel, and so the minimum shard length that the tiled kernels
/// accept.
pub(super) const LARGEST_TILE_BYTES: usize = 256;

/// The offsets of tiles that cover `length` bytes. The last tile may overlap its predecessor, which
/// is harmless because outputs are overwritten.
#[inline(always)]
pub(super) fn tile_offsets(length: usize, tile_bytes: usize) -> impl Iterator<Item = usize> {
    (0..length.div_ceil(tile_bytes)).map(move |tile| (tile * tile_bytes).min(length - tile_bytes))
}
