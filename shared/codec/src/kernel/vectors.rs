//! The tables and memory accesses that the vector kernels of all CPUs share.

use crate::field::{MAX_SHARDS, Weights, multiply};

/// Each weight's products with the 16 low nibbles, and with the 16 high ones.
pub(super) static NIBBLE_PRODUCTS: [[u8; 32]; 256] = {
    let mut products = [[0; 32]; 256];
    let mut entry = 0;
    while entry < 256 * 16 {
        let weight = entry / 16;
        let nibble = entry % 16;
        products[weight][nibble] = multiply(weight as u8, nibble as u8);
        products[weight][16 + nibble] = multiply(weight as u8, (nibble as u8) << 4);
        entry += 1;
    }
    products
};

/// Looks up each weight in `table`, and returns the entries in the order of use: by input, then by
/// output.
#[inline(always)]
pub(super) fn look_up<T: Copy + Default, const OUTPUTS: usize>(
    table: &[T; 256],
    weights: &[Weights],
    inputs: usize,
) -> [[T; OUTPUTS]; MAX_SHARDS] {
    let mut entries = [[T::default(); OUTPUTS]; MAX_SHARDS];
    for (input, entries) in entries[..inputs].iter_mut().enumerate() {
        *entries = std::array::from_fn(|output| table[usize::from(weights[output][input])]);
    }
    entries
}

#[inline(always)]
pub(super) fn load<const BYTES: usize>(shard: &[u8], offset: usize) -> [u8; BYTES] {
    shard[offset..offset + BYTES].as_chunks().0[0]
}

#[inline(always)]
pub(super) fn store<const BYTES: usize>(shard: &mut [u8], offset: usize, tile: [u8; BYTES]) {
    shard[offset..offset + BYTES].copy_from_slice(&tile);
}
