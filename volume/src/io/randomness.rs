//! Guesses from a sample whether data is random, as compressed and encrypted files are.
//!
//! That takes a fraction of a microsecond, whereas compressing a sample takes fifty.

use std::io;

use crate::{engine::needle_data::NeedleData, format::DataLen};

/// The part at the start of the data that is sampled, in one run from each of [`RUNS`] equal parts.
const SAMPLED_BYTES: u64 = 1 << 20;
const RUNS: u64 = 16;
const RUN_BYTES: usize = 32;
/// A large odd number, whose multiples place each run within its part. At equal distances, all runs
/// could hit the headers of a file's pages.
const STAGGER: u64 = 0x9E37_79B9;
/// The number of pairs of equal bytes from which a sample is not random. Random bytes have 511 on
/// average, with a standard deviation of 23.
const MAX_RANDOM_PAIRS: u32 = 1_022;

/// Whether `data`, of at least 2 KiB, is not worth an attempt to compress it. Blocks if it is
/// spooled.
pub(crate) fn looks_random(data: &NeedleData) -> io::Result<bool> {
    let spacing = data.data_len().min(SAMPLED_BYTES) / RUNS;
    let mut counts = [0_u32; 256];
    let mut pairs = 0;
    for run in 0..RUNS {
        let position = run * spacing + (run + 1) * STAGGER % (spacing - RUN_BYTES as u64);
        for byte in data.read_at(position, RUN_BYTES)?.iter() {
            let count = &mut counts[usize::from(*byte)];
            pairs += *count;
            *count += 1;
        }
    }
    Ok(pairs < MAX_RANDOM_PAIRS)
}

#[cfg(test)]
mod tests {
    use base64::{Engine, engine::general_purpose::STANDARD};
    use rand::{Rng, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn random_bytes_look_random_and_their_base64_and_source_text_do_not() {
        let looks_random = |data: &[u8]| looks_random(&NeedleData::Memory(data.to_vec().into()));
        for seed in 0..100 {
            let mut random = vec![0; 2_048 + 1_000 * seed];
            StdRng::seed_from_u64(seed as u64).fill_bytes(&mut random);
            assert!(looks_random(&random).unwrap(), "{seed}");
            assert!(!looks_random(STANDARD.encode(&random).as_bytes()).unwrap(), "{seed}");
        }
        assert!(!looks_random(include_bytes!("reader.rs")).unwrap());
    }

    #[test]
    fn random_pages_with_short_headers_look_random() {
        for len in [128 << 10, 1 << 20] {
            let mut data = vec![0; len];
            let mut random = StdRng::seed_from_u64(1);
            data.chunks_mut(4_096).for_each(|page| random.fill_bytes(&mut page[8..]));
            assert!(looks_random(&NeedleData::Memory(data.into())).unwrap(), "{len}");
        }
    }
}
