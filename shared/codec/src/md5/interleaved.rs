//! The portable kernel: the steps of a few streams alternate in the general registers.

use std::array;

use super::steps::{Block, SINES, State, each_step, rotation, word};

/// Compresses exactly `N` streams of equal length, alternating their steps.
#[expect(clippy::needless_range_loop, reason = "the index applies to every stream")]
pub(super) fn interleaved<const N: usize>(states: &mut [State], streams: &[&[Block]]) {
    for index in 0..streams[0].len() {
        let blocks: [&Block; N] = array::from_fn(|lane| &streams[lane][index]);
        let mut lanes: [State; N] = array::from_fn(|lane| states[lane]);
        each_step!(STEP => {
            for (state, block) in lanes.iter_mut().zip(blocks) {
                *state = step::<STEP>(*state, block);
            }
        });
        for (state, lane) in states.iter_mut().zip(lanes) {
            *state = array::from_fn(|at| state[at].wrapping_add(lane[at]));
        }
    }
}

#[inline(always)]
fn step<const STEP: usize>([a, b, c, d]: State, block: &Block) -> State {
    let word = u32::from_le_bytes(block.as_chunks().0[const { word(STEP) }]);
    let sum = a.wrapping_add(word).wrapping_add(SINES[STEP]);
    // Only `b` comes from the previous step, so all that does not need it goes first.
    let sum = match STEP / 16 {
        0 => barrier(sum).wrapping_add(d ^ (b & (c ^ d))),
        1 => barrier(sum.wrapping_add(c & !d)).wrapping_add(b & d),
        2 => barrier(sum).wrapping_add(b ^ barrier(c ^ d)),
        _ => barrier(sum).wrapping_add(c ^ (b | !d)),
    };
    [d, barrier(b.wrapping_add(sum.rotate_left(const { rotation(STEP) }))), b, c]
}

/// Makes the compiler compute `value` here. It would otherwise regroup the sums, and finish one
/// stream's block before it begins the next.
#[inline(always)]
#[expect(unsafe_code, reason = "the assembly is only a comment")]
fn barrier(mut value: u32) -> u32 {
    #[cfg(target_arch = "x86_64")]
    unsafe {
        std::arch::asm!("/* {0:e} */", inout(reg) value, options(nostack, preserves_flags));
    }
    #[cfg(target_arch = "aarch64")]
    unsafe {
        std::arch::asm!("/* {0:w} */", inout(reg) value, options(nostack, preserves_flags));
    }
    value
}
