//! Needles too large to hold: read whole and in ranges, and never with a wrong byte in them.

use std::ops::Range;

use bytes::Bytes;
use dulse_volume::{
    disk::simulated::{Operation, SimulatedDisk},
    engine::log::Write,
    io::large_needle::LargeNeedle,
    io::reader::{Found, ReadError, WHOLE_BODY_BYTES, read_needle},
};
use futures_util::TryStreamExt;
use proptest::prelude::*;

use crate::harness::{COOKIE, RUNTIME, Rig, key, needle};

const LEN: usize = WHOLE_BODY_BYTES as usize + 700_001;

fn data(tag: u64) -> Vec<u8> {
    // No two stretches of eight bytes are alike.
    let words = (0..LEN as u64 / 8 + 1).flat_map(|n| (n ^ tag << 40).to_le_bytes());
    words.take(LEN).collect()
}

fn large(rig: &Rig, key: u64) -> Result<LargeNeedle, ReadError> {
    let read = read_needle(&rig.volume, self::key(key), COOKIE);
    match RUNTIME.with(|runtime| runtime.block_on(read))? {
        Found::Large(needle) => Ok(needle),
        Found::Whole(_) => panic!("it is large"),
    }
}

/// The bytes that arrived, and whether all did.
fn whole(rig: &Rig, key: u64) -> Result<(Vec<u8>, bool), ReadError> {
    let stream = large(rig, key)?.stream();
    let mut received = Vec::new();
    let outcome = RUNTIME.with(|runtime| {
        runtime.block_on(stream.try_for_each(|chunk| {
            received.extend_from_slice(&chunk);
            std::future::ready(Ok(()))
        }))
    });
    Ok((received, outcome.is_ok()))
}

fn range(rig: &Rig, key: u64, range: Range<u64>) -> Result<Vec<u8>, ReadError> {
    let needle = large(rig, key)?;
    RUNTIME.with(|runtime| {
        runtime.block_on(async {
            let chunks = needle.stream_range(range).await?.try_collect::<Vec<_>>().await;
            Ok(chunks.map_err(|error| error.downcast::<ReadError>().unwrap())?.concat())
        })
    })
}

/// The data whose block checksums are in [`PAIRS`].
fn fixture_data() -> Vec<u8> {
    b"eleven byte".repeat(100_000)
}

const PAIRS: &str = include_str!("../../../tests/fixtures/block-checksums-1.json");

fn with_pairs(disk: &SimulatedDisk, key: u64, pairs: &str) -> Rig {
    let rig = Rig::on(disk);
    let mut needle = needle(key, &fixture_data());
    needle.meta.pairs = Bytes::from(pairs.trim_end().to_owned());
    rig.commit(vec![Write::Put(needle)]).remove(0).unwrap();
    rig
}

#[test]
fn a_bit_flipped_in_the_data_or_its_checksums_gives_the_right_bytes_or_an_error() {
    let data = fixture_data();
    let data_start = 8 + 20;
    for (key, pairs) in [(1, PAIRS), (2, "")] {
        let disk = SimulatedDisk::new(1);
        let rig = with_pairs(&disk, key, pairs);
        assert_eq!(range(&rig, key, 5..9).unwrap(), data[5..9]);
        let edges = (32_768..data.len()).step_by(32_768).flat_map(|at| [at - 1, at]);
        for at in edges.chain([0, data.len() - 1]) {
            let bit = (data_start + at) * 8 + at % 7;
            disk.flip(&rig.dat(), bit);
            let read = range(&rig, key, at as u64..at as u64 + 1);
            assert!(matches!(read, Err(ReadError::Corrupt { .. })), "byte {at}: {read:?}");
            let (received, is_whole) = whole(&rig, key).unwrap();
            assert!(!is_whole && data.starts_with(&received), "byte {at}");
            disk.flip(&rig.dat(), bit);
        }
        let end = rig.volume.report().size_bytes as usize;
        for bit in (data_start + data.len()) * 8..end * 8 {
            disk.flip(&rig.dat(), bit);
            let read = range(&rig, key, 40_000..40_100);
            assert!(matches!(read, Err(ReadError::Corrupt { .. })), "bit {bit}");
            disk.flip(&rig.dat(), bit);
        }
    }
}

#[test]
fn wrong_block_checksums_fall_back_to_that_of_the_whole_needle() {
    let data = fixture_data();
    let text = PAIRS.split('"').nth(3).unwrap();
    let wrong = ["A".repeat(text.len()), text[16..].to_owned(), "not base64".to_owned()];
    for (key, wrong) in (10..).zip(wrong) {
        let rig = with_pairs(&SimulatedDisk::new(1), key, &PAIRS.replace(text, &wrong));
        assert!(range(&rig, key, 40_000..900_000).unwrap() == data[40_000..900_000]);
        assert!(whole(&rig, key).unwrap() == (data.clone(), true));
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 30, ..ProptestConfig::default() })]
    #[test]
    #[ignore = "exhaustive"]
    fn exhaustive_a_range_is_that_of_the_newest_version_or_an_error(
        from in 0..LEN as u64,
        len in 1_u64..200_000,
        is_reopened: bool,
        flipped in prop::option::of(any::<usize>()),
    ) {
        let disk = SimulatedDisk::new(from);
        let mut rig = Rig::on(&disk);
        rig.put(1, &data(1)).unwrap();
        let overwritten_to = rig.volume.report().size_bytes as usize;
        rig.put(1, &data(2)).unwrap();
        if is_reopened {
            rig.reopen(false);
        }
        let expected = &data(2)[from as usize..LEN.min((from + len) as usize)];
        if let Some(bit) = flipped {
            let bits = disk.contents(&rig.dat()).unwrap().len() * 8;
            disk.flip(&rig.dat(), overwritten_to * 8 + bit % (bits - overwritten_to * 8));
            match range(&rig, 1, from..from + len) {
                Ok(bytes) => prop_assert_eq!(bytes, expected),
                Err(error) => prop_assert!(matches!(error, ReadError::Corrupt { .. }), "{error}"),
            }
            if let Ok((received, is_whole)) = whole(&rig, 1) {
                prop_assert!(!is_whole && received.len() < LEN);
            }
        } else {
            prop_assert_eq!(range(&rig, 1, from..from + len).unwrap(), expected);
            prop_assert_eq!(whole(&rig, 1).unwrap(), (data(2), true));
        }
    }
}

#[test]
fn a_large_needle_is_appended_after_the_preallocated_zeros_are_truncated() {
    let disk = SimulatedDisk::new(1);
    let rig = Rig::on(&disk);
    rig.put(1, b"small").unwrap();
    let before = disk.operations().len();
    rig.put(2, &data(2)).unwrap();
    assert_eq!(disk.operations()[before], Operation::Truncate);
    assert_eq!(whole(&rig, 2).unwrap(), (data(2), true));
}
