//! Chooses a kernel by the number of streams and the CPU's features.

#[cfg(target_arch = "x86_64")]
use super::x86;
use super::{
    interleaved::interleaved,
    steps::{Block, State},
};

type Kernel = fn(&mut [State], &[&[Block]]);

/// Advances each state by the blocks of its stream.
///
/// # Panics
///
/// Unless there is one stream for each state, and all have the same length.
pub fn compress(mut states: &mut [State], mut streams: &[&[Block]]) {
    assert_eq!(states.len(), streams.len());
    assert!(streams.iter().all(|stream| stream.len() == streams[0].len()));
    while !streams.is_empty() {
        let done = compress_some(states, streams);
        (states, streams) = (&mut states[done..], &streams[done..]);
    }
}

/// Compresses as many of the leading streams as one kernel call takes, and returns their number.
fn compress_some(states: &mut [State], streams: &[&[Block]]) -> usize {
    #[cfg(target_arch = "x86_64")]
    if let Some(count) = compress_in_vectors(states, streams) {
        return count;
    }
    // The states of more than three streams do not fit the registers.
    let (count, kernel): (_, Kernel) = match streams.len() {
        1 => (1, interleaved::<1>),
        2 | 4 => (2, interleaved::<2>),
        _ => (3, interleaved::<3>),
    };
    kernel(&mut states[..count], &streams[..count]);
    count
}

/// Compresses the leading streams with a vector kernel, and returns their number. `None` without
/// AVX2, or with fewer than four streams, because a vector lane can be three times slower than a
/// general register.
#[cfg(target_arch = "x86_64")]
#[expect(unsafe_code, reason = "each kernel's CPU features are detected before its call")]
fn compress_in_vectors(states: &mut [State], streams: &[&[Block]]) -> Option<usize> {
    let count = streams.len().min(x86::LANES);
    let states = &mut states[..count];
    let streams = &streams[..count];
    if count < 4 || !is_x86_feature_detected!("avx2") {
        return None;
    }
    if is_x86_feature_detected!("avx512f") && is_x86_feature_detected!("avx512vl") {
        unsafe { x86::avx512(states, streams) };
    } else {
        unsafe { x86::avx2(states, streams) };
    }
    Some(count)
}

#[cfg(test)]
mod tests {
    use std::array;

    use super::*;

    fn assert_equals_single_streams(count: usize, kernel: impl Fn(&mut [State], &[&[Block]])) {
        let block = |number: usize| array::from_fn(|at| (number * 89 + at * at * 7 + at) as u8);
        let blocks: Vec<Block> = (0..3 * count).map(block).collect();
        let streams: Vec<_> = blocks.chunks(3).collect();
        let mut states: Vec<State> = (0..count as u32).map(|n| [n, !n, n << 9, 77]).collect();
        let mut expected = states.clone();
        for (state, stream) in expected.chunks_mut(1).zip(&streams) {
            interleaved::<1>(state, &[stream]);
        }
        kernel(&mut states, &streams);
        assert_eq!(states, expected, "{count} streams");
    }

    #[test]
    fn any_number_of_streams_gives_what_each_gives_alone() {
        (0..=20).for_each(|count| assert_equals_single_streams(count, compress));
    }

    #[test]
    #[cfg(target_arch = "x86_64")]
    #[expect(unsafe_code, reason = "AVX2 is detected first")]
    fn the_avx2_kernel_agrees_also_where_it_is_not_chosen() {
        for count in (1..=x86::LANES).filter(|_| is_x86_feature_detected!("avx2")) {
            assert_equals_single_streams(count, |states, streams| unsafe {
                x86::avx2(states, streams);
            });
        }
    }
}
