//! Every kernel against the golden vectors, the definition of the code, and every loss pattern.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use dulse_shared_codec::{Code, CodecError, Kernel, MAX_SHARDS};

fn noise(shards: usize, length: usize) -> Vec<Vec<u8>> {
    let mut state = length as u64;
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 56) as u8
    };
    (0..shards).map(|_| (0..length).map(|_| next()).collect()).collect()
}

fn parity(code: Code, kernel: Kernel, data: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut parity = vec![vec![0xAA; data[0].len()]; code.parity_shards()];
    code.encoder().with_kernel(kernel).apply(data, &mut parity).unwrap();
    parity
}

/// Long multiplication, independent of the codec's tables.
fn multiply(a: u8, b: usize) -> u8 {
    let product = (0..8).fold(0, |sum, bit| sum ^ (usize::from(a) * (b & 1 << bit)));
    (0..8).rev().fold(product, |rest, bit| rest ^ ((rest >> (bit + 8)) * (0x11D << bit))) as u8
}

#[test]
#[cfg(target_arch = "aarch64")]
fn arm_prefers_the_neon_kernel() {
    assert_eq!(Kernel::supported().map(Kernel::name).collect::<Vec<_>>(), ["neon", "portable"]);
}

#[test]
fn parity_matches_the_golden_vectors_of_the_format_document() {
    let vectors = include_str!("../FORMAT.md").split("## Golden vectors").nth(1).unwrap();
    let rows: Vec<_> = vectors.lines().filter(|line| line.starts_with('|')).skip(2).collect();
    assert_eq!(rows.len(), 7);
    let shards = |cell: &str| -> Vec<Vec<u8>> {
        let shard = |hex| u32::from_str_radix(hex, 16).unwrap().to_be_bytes().repeat(100);
        cell.trim_matches([' ', '`']).split(' ').map(shard).collect()
    };
    let data = shards(vectors.lines().find(|line| line.starts_with("    ")).unwrap());
    for row in rows {
        let cells: Vec<_> = row.split(['|', '+']).map(str::trim).collect();
        let code = Code::new(cells[1].parse().unwrap(), cells[2].parse().unwrap()).unwrap();
        for kernel in Kernel::supported() {
            let computed = parity(code, kernel, &data[..code.data_shards()]);
            assert!(computed == shards(cells[3]), "{code:?} {}", kernel.name());
        }
    }
}

#[test]
fn shards_are_the_values_of_one_polynomial_for_every_code_and_length() {
    let codes = (1..MAX_SHARDS).flat_map(|k| (1..=MAX_SHARDS - k).map(move |m| (k, m, 300)));
    for (k, m, length) in codes.chain((0..1100).map(|length| (3, 2, length))) {
        let coefficients = noise(k, length);
        let value = |x, byte: usize| coefficients.iter().fold(0, |y, c| multiply(y, x) ^ c[byte]);
        let shards: Vec<Vec<u8>> =
            (0..k + m).map(|x| (0..length).map(|byte| value(x, byte)).collect()).collect();
        for kernel in Kernel::supported() {
            let computed = parity(Code::new(k, m).unwrap(), kernel, &shards[..k]);
            assert!(computed == shards[k..], "{k}+{m}, {length} bytes, {}", kernel.name());
        }
    }
}

#[test]
fn any_k_shards_in_any_order_determine_all_shards() {
    for (k, m) in [(1, 1), (2, 1), (3, 1), (2, 2), (3, 2), (4, 2), (6, 3), (10, 4)] {
        let code = Code::new(k, m).unwrap();
        let all: Vec<usize> = (0..k + m).collect();
        for kernel in Kernel::supported() {
            let mut shards = noise(k, 777);
            shards.extend(parity(code, kernel, &shards));
            for mask in (0..1usize << (k + m)).filter(|mask| mask.count_ones() as usize == k) {
                let mut sources: Vec<_> = (0..k + m).filter(|n| mask >> n & 1 == 1).collect();
                sources.rotate_left(mask % k);
                let inputs: Vec<_> = sources.iter().map(|&source| &shards[source]).collect();
                let mut outputs = vec![vec![0xAA; 777]; k + m];
                let coder = code.coder(&sources, &all).unwrap().with_kernel(kernel);
                coder.apply(&inputs, &mut outputs).unwrap();
                assert!(outputs == shards, "{code:?} from {sources:?}, {}", kernel.name());
            }
        }
    }
}

#[test]
fn invalid_arguments_are_rejected() {
    use CodecError::*;
    for (data, parity) in [(0, 1), (1, 0), (30, 3), (usize::MAX, 2)] {
        assert_eq!(Code::new(data, parity), Err(InvalidCode { data, parity }));
    }
    let code = Code::new(2, 1).unwrap();
    assert_eq!(code.coder(&[0], &[1]).unwrap_err(), ShardCount { expected: 2, given: 1 });
    assert_eq!(code.coder(&[1, 1], &[0]).unwrap_err(), DuplicateShard(1));
    assert_eq!(code.coder(&[0, 1], &[3]).unwrap_err(), NoSuchShard { shard: 3, total: 3 });
    let coder = code.encoder();
    assert_eq!(coder.apply(&["a"], &mut [[0]]), Err(ShardCount { expected: 2, given: 1 }));
    assert_eq!(coder.apply(&["a", "b"], &mut [[0]; 2]), Err(ShardCount { expected: 1, given: 2 }));
    assert_eq!(coder.apply(&["a", "bc"], &mut [[0]]), Err(UnequalLengths));
    assert_eq!(coder.apply(&["a", "b"], &mut [[0, 0]]), Err(UnequalLengths));
}
