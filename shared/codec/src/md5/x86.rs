//! The vector kernels: each of up to eight streams has one 32-bit lane.
//!
//! Both are compiled from one text. With AVX-512, the compiler turns each rotation and each
//! Boolean function into one instruction.

use std::{arch::x86_64::*, array, hint::black_box, mem::transmute};

use super::steps::{Block, SINES, State, each_step, rotation, word};

pub(super) const LANES: usize = 8;

macro_rules! kernel {
    ($name:ident, $features:literal) => {
        /// Compresses one to eight streams of equal length.
        #[target_feature(enable = $features)]
        pub(super) fn $name(states: &mut [State], streams: &[&[Block]]) {
            // Spare lanes repeat a stream, and their results are dropped.
            let streams: [_; LANES] = array::from_fn(|lane| streams[lane % streams.len()]);
            let mut state: [_; 4] = array::from_fn(|at| {
                from_words(array::from_fn(|lane| states[lane % states.len()][at]))
            });
            // Hide the constants: the compiler adds known ones last, which lengthens the dependency
            // chain.
            let sines = black_box(&SINES);
            for index in 0..streams[0].len() {
                let words = [transposed(&streams, index, 0), transposed(&streams, index, 1)];
                let mut addends = [_mm256_setzero_si256(); 64];
                each_step!(STEP => {
                    let sine = _mm256_set1_epi32(sines[STEP].cast_signed());
                    addends[STEP] = _mm256_add_epi32(words.as_flattened()[word(STEP)], sine);
                });
                let addends = black_box(&addends);
                let mut next = state;
                each_step!(STEP => { next = step::<STEP>(next, addends[STEP]) });
                for (state, next) in state.iter_mut().zip(next) {
                    *state = _mm256_add_epi32(*state, next);
                }
            }
            for (lane, result) in states.iter_mut().enumerate() {
                *result = state.map(|vector| to_words(vector)[lane]);
            }
        }
    };
}
kernel!(avx2, "avx2");
kernel!(avx512, "avx2,avx512f,avx512vl");

#[inline]
#[target_feature(enable = "avx2")]
fn step<const STEP: usize>([a, b, c, d]: [__m256i; 4], addend: __m256i) -> [__m256i; 4] {
    let mixed = match STEP / 16 {
        0 => _mm256_xor_si256(d, _mm256_and_si256(b, _mm256_xor_si256(c, d))),
        1 => _mm256_or_si256(_mm256_andnot_si256(d, c), _mm256_and_si256(b, d)),
        2 => _mm256_xor_si256(b, _mm256_xor_si256(c, d)),
        _ => _mm256_xor_si256(c, _mm256_or_si256(b, _mm256_xor_si256(d, _mm256_set1_epi32(-1)))),
    };
    let sum = _mm256_add_epi32(_mm256_add_epi32(a, addend), mixed);
    let bits = const { rotation(STEP).cast_signed() };
    let rotated = _mm256_or_si256(
        _mm256_sllv_epi32(sum, _mm256_set1_epi32(bits)),
        _mm256_srlv_epi32(sum, _mm256_set1_epi32(32 - bits)),
    );
    [d, _mm256_add_epi32(b, rotated), b, c]
}

/// Loads one half of block `index` of every stream, transposed: vector i holds word i, with one
/// stream in each lane.
#[inline]
#[target_feature(enable = "avx2")]
fn transposed(streams: &[&[Block]; LANES], index: usize, half: usize) -> [__m256i; 8] {
    let mut quarters = [[_mm256_setzero_si256(); 4]; 2];
    for (quarter, streams) in quarters.iter_mut().zip(streams.as_chunks::<4>().0) {
        let row = |lane: usize| from_bytes(streams[lane][index].as_chunks().0[half]);
        let a = row(0);
        let b = row(1);
        let c = row(2);
        let d = row(3);
        let ab_low = _mm256_unpacklo_epi32(a, b);
        let ab_high = _mm256_unpackhi_epi32(a, b);
        let cd_low = _mm256_unpacklo_epi32(c, d);
        let cd_high = _mm256_unpackhi_epi32(c, d);
        *quarter = [
            _mm256_unpacklo_epi64(ab_low, cd_low),
            _mm256_unpackhi_epi64(ab_low, cd_low),
            _mm256_unpacklo_epi64(ab_high, cd_high),
            _mm256_unpackhi_epi64(ab_high, cd_high),
        ];
    }
    let [first, second] = quarters;
    let mut words = [_mm256_setzero_si256(); 8];
    for at in 0..4 {
        words[at] = _mm256_permute2x128_si256::<0x20>(first[at], second[at]);
        words[at + 4] = _mm256_permute2x128_si256::<0x31>(first[at], second[at]);
    }
    words
}

#[expect(unsafe_code, reason = "every bit pattern is valid in both types")]
fn from_bytes(bytes: [u8; 32]) -> __m256i {
    unsafe { transmute(bytes) }
}

#[expect(unsafe_code, reason = "every bit pattern is valid in both types")]
fn from_words(words: [u32; LANES]) -> __m256i {
    unsafe { transmute(words) }
}

#[expect(unsafe_code, reason = "every bit pattern is valid in both types")]
fn to_words(vector: __m256i) -> [u32; LANES] {
    unsafe { transmute(vector) }
}
