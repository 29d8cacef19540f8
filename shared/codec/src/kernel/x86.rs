//! The kernels for x86-64. Each reads its inputs once and sums `OUTPUTS` outputs in registers.
//!
//! All memory accesses are bounds-checked. The only unsafe code converts between byte arrays and
//! vectors.

use std::{arch::x86_64::*, mem::transmute};

use super::{
    tiles::tile_offsets,
    vectors::{NIBBLE_PRODUCTS, load, look_up, store},
};
use crate::field::{Weights, multiply};

/// Multiplication by each weight as an 8×8 bit matrix: byte 7 − i selects the input bits whose sum
/// is output bit i. GFNI's own multiplication is tied to another polynomial.
static BIT_MATRICES: [i64; 256] = {
    let mut matrices = [0; 256];
    let mut entry = 0;
    while entry < 256 * 64 {
        let weight = entry / 64;
        let output_bit = entry / 8 % 8;
        let input_bit = entry % 8;
        let bit = multiply(weight as u8, 1 << input_bit) >> output_bit & 1;
        matrices[weight] |= (bit as i64) << (8 * (7 - output_bit) + input_bit);
        entry += 1;
    }
    matrices
};

#[target_feature(enable = "avx512f,avx512bw,gfni")]
#[expect(unsafe_code, reason = "every bit pattern is valid both as bytes and as vectors")]
pub(super) fn gfni<const OUTPUTS: usize>(
    weights: &[Weights],
    inputs: &[&[u8]],
    outputs: &mut [&mut [u8]],
) {
    let matrices = look_up::<_, OUTPUTS>(&BIT_MATRICES, weights, inputs.len());
    for offset in tile_offsets(inputs[0].len(), 256) {
        let mut sums = [[_mm512_setzero_si512(); 4]; OUTPUTS];
        for (input, matrices) in inputs.iter().zip(&matrices) {
            let tile = unsafe { transmute::<[u8; 256], [__m512i; 4]>(load(input, offset)) };
            for (sums, &matrix) in sums.iter_mut().zip(matrices) {
                let matrix = _mm512_set1_epi64(matrix);
                for (sum, &bytes) in sums.iter_mut().zip(&tile) {
                    let product = _mm512_gf2p8affine_epi64_epi8::<0>(bytes, matrix);
                    *sum = _mm512_xor_si512(*sum, product);
                }
            }
        }
        for (output, &sums) in outputs[..OUTPUTS].iter_mut().zip(&sums) {
            store(output, offset, unsafe { transmute::<[__m512i; 4], [u8; 256]>(sums) });
        }
    }
}

#[target_feature(enable = "avx2")]
#[expect(unsafe_code, reason = "every bit pattern is valid both as bytes and as vectors")]
pub(super) fn avx2<const OUTPUTS: usize>(
    weights: &[Weights],
    inputs: &[&[u8]],
    outputs: &mut [&mut [u8]],
) {
    let tables = look_up::<_, OUTPUTS>(&NIBBLE_PRODUCTS, weights, inputs.len());
    let multiply_nibbles = |table, bytes| {
        let nibbles = _mm256_and_si256(bytes, _mm256_set1_epi8(0x0F));
        _mm256_shuffle_epi8(_mm256_broadcastsi128_si256(table), nibbles)
    };
    for offset in tile_offsets(inputs[0].len(), 64) {
        let mut sums = [[_mm256_setzero_si256(); 2]; OUTPUTS];
        for (input, tables) in inputs.iter().zip(&tables) {
            let tile = unsafe { transmute::<[u8; 64], [__m256i; 2]>(load(input, offset)) };
            for (sums, &table) in sums.iter_mut().zip(tables) {
                let [low, high] = unsafe { transmute::<[u8; 32], [__m128i; 2]>(table) };
                for (sum, &bytes) in sums.iter_mut().zip(&tile) {
                    let low = multiply_nibbles(low, bytes);
                    let high = multiply_nibbles(high, _mm256_srli_epi64::<4>(bytes));
                    *sum = _mm256_xor_si256(*sum, _mm256_xor_si256(low, high));
                }
            }
        }
        for (output, &sums) in outputs[..OUTPUTS].iter_mut().zip(&sums) {
            store(output, offset, unsafe { transmute::<[__m256i; 2], [u8; 64]>(sums) });
        }
    }
}
