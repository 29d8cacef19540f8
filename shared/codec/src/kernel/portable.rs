//! The kernels for any CPU.

use super::tiles::tile_offsets;
use crate::field::{Weights, double, multiply};

/// The bytes of each shard that one iteration processes: eight SSE2 or NEON registers.
const TILE_BYTES: usize = 128;

/// Computes the weighted sums by Horner's rule over the bits of the weights. That needs only
/// doubling and XOR, which the compiler vectorizes, unlike table lookups.
pub(super) fn bit_planes(weights: &[Weights], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
    let plane = |weights: &Weights, bit: usize| -> Vec<&[u8]> {
        let selected = inputs.iter().zip(weights).filter(|(_, weight)| *weight >> bit & 1 == 1);
        selected.map(|(input, _)| *input).collect()
    };
    let planes = |weights| (0..8).rev().map(move |bit| plane(weights, bit));
    let planes: Vec<Vec<_>> =
        weights.iter().map(|weights| planes(weights).skip_while(Vec::is_empty).collect()).collect();
    for offset in tile_offsets(inputs[0].len(), TILE_BYTES) {
        for (output, planes) in outputs.iter_mut().zip(&planes) {
            let mut sum = [0; TILE_BYTES];
            for plane in planes {
                sum.iter_mut().for_each(|byte| *byte = double(*byte));
                for input in plane {
                    let tile = &input[offset..][..TILE_BYTES];
                    sum.iter_mut().zip(tile).for_each(|(sum, byte)| *sum ^= byte);
                }
            }
            output[offset..][..TILE_BYTES].copy_from_slice(&sum);
        }
    }
}

/// Computes the weighted sums one byte at a time, for shards that are shorter than a tile.
pub(super) fn bytewise(weights: &[Weights], inputs: &[&[u8]], outputs: &mut [&mut [u8]]) {
    for (output, weights) in outputs.iter_mut().zip(weights) {
        output.fill(0);
        for (input, &weight) in inputs.iter().zip(weights) {
            output.iter_mut().zip(*input).for_each(|(sum, &byte)| *sum ^= multiply(weight, byte));
        }
    }
}
