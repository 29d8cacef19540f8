//! The kernel for 64-bit Arm. It reads its inputs once and sums `OUTPUTS` outputs in registers.
//!
//! All memory accesses are bounds-checked. The only unsafe code converts between byte arrays and
//! vectors.

use std::{arch::aarch64::*, mem::transmute};

use super::{
    tiles::tile_offsets,
    vectors::{NIBBLE_PRODUCTS, load, look_up, store},
};
use crate::field::Weights;

/// The bytes of each shard that one iteration processes. With four outputs, the sums take 16 of the
/// 32 registers, the nibbles 8 and the tables 2.
const TILE_BYTES: usize = 64;
type Tile = [uint8x16_t; TILE_BYTES / 16];

#[target_feature(enable = "neon")]
#[expect(unsafe_code, reason = "every bit pattern is valid both as bytes and as vectors")]
pub(super) fn neon<const OUTPUTS: usize>(
    weights: &[Weights],
    inputs: &[&[u8]],
    outputs: &mut [&mut [u8]],
) {
    let tables = look_up::<_, OUTPUTS>(&NIBBLE_PRODUCTS, weights, inputs.len());
    for offset in tile_offsets(inputs[0].len(), TILE_BYTES) {
        let mut sums: [Tile; OUTPUTS] = [[vdupq_n_u8(0); _]; _];
        for (input, tables) in inputs.iter().zip(&tables) {
            let tile = unsafe { transmute::<[u8; TILE_BYTES], Tile>(load(input, offset)) };
            for (sums, &table) in sums.iter_mut().zip(tables) {
                let [low, high] = unsafe { transmute::<[u8; 32], [uint8x16_t; 2]>(table) };
                for (sum, &bytes) in sums.iter_mut().zip(&tile) {
                    let low = vqtbl1q_u8(low, vandq_u8(bytes, vdupq_n_u8(0x0F)));
                    let high = vqtbl1q_u8(high, vshrq_n_u8::<4>(bytes));
                    *sum = veorq_u8(*sum, veorq_u8(low, high));
                }
            }
        }
        for (output, &sums) in outputs[..OUTPUTS].iter_mut().zip(&sums) {
            store(output, offset, unsafe { transmute::<Tile, [u8; TILE_BYTES]>(sums) });
        }
    }
}
