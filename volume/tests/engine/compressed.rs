//! Compressed needles as they are stored: the fixture reads, and a corrupt or forged one is an error.

use std::{io::Read, ops::Range};

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD as BASE64};
use dulse_volume::{
    disk::simulated::SimulatedDisk,
    engine::log::Write,
    io::reader::{Found, ReadError, read_needle},
};
use flate2::read::{GzDecoder, GzEncoder};
use futures_util::TryStreamExt;

use crate::harness::{COOKIE, RUNTIME, Rig, key, needle};

const STORED: &[u8] = include_bytes!("../../../tests/fixtures/gzip-needle-1.gz");
const PAIRS: &str = include_str!("../../../tests/fixtures/gzip-needle-1.json");

fn plain() -> Vec<u8> {
    b"eleven byte".repeat(100_000)
}

fn store(disk: &SimulatedDisk, stored: &[u8], pairs: &str) -> Rig {
    let rig = Rig::on(disk);
    let mut needle = needle(1, stored);
    needle.meta.is_gzipped = true;
    needle.meta.pairs = pairs.trim_end().to_owned().into();
    rig.commit(vec![Write::Put(needle)]).remove(0).unwrap();
    rig
}

/// Reads a range of the needle, which is cut to its length.
fn read(rig: &Rig, range: Range<u64>) -> Result<Vec<u8>, ReadError> {
    let read = async {
        let needle = match read_needle(&rig.volume, key(1), COOKIE).await? {
            Found::Whole(needle) => return Ok(needle.data.to_vec()),
            Found::Large(needle) => needle,
        };
        assert!(!needle.meta().is_gzipped);
        let range = range.start..range.end.min(needle.data_len());
        let chunks = needle.stream_range(range).await?.try_collect::<Vec<_>>().await;
        Ok(chunks.map_err(|error| error.downcast::<ReadError>().unwrap())?.concat())
    };
    RUNTIME.with(|runtime| runtime.block_on(read))
}

/// The fixture's table: the plain length, the plain checksum, and the ends of the blocks but the last.
fn table() -> Vec<u32> {
    let bytes = BASE64.decode(PAIRS.split('"').nth(3).unwrap()).unwrap();
    bytes.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect()
}

#[track_caller]
fn assert_corrupt(stored: &[u8], table: &[u32]) {
    let bytes: Vec<u8> = table.iter().flat_map(|number| number.to_be_bytes()).collect();
    let pairs = format!(r#"{{"dulse:gzip":"{}"}}"#, BASE64.encode(bytes));
    let read = read(&store(&SimulatedDisk::new(1), stored, &pairs), 0..u64::MAX);
    let read = read.map(|data| data.len());
    assert!(matches!(read, Err(ReadError::Corrupt { .. })), "{table:?}: {read:?}");
}

#[test]
fn the_fixture_is_ordinary_gzip_and_reads_as_its_plain_data() {
    let mut unzipped = Vec::new();
    GzDecoder::new(STORED).read_to_end(&mut unzipped).unwrap();
    assert!(unzipped == plain());
    let rig = store(&SimulatedDisk::new(1), STORED, PAIRS);
    assert!(read(&rig, 0..u64::MAX).unwrap() == plain());
    assert_eq!(read(&rig, 65_530..65_540).unwrap(), plain()[65_530..65_540]);
}

#[test]
fn a_flipped_bit_in_the_stored_data_is_corruption() {
    let disk = SimulatedDisk::new(1);
    let rig = store(&disk, STORED, PAIRS);
    for at in (0..STORED.len()).step_by(97) {
        let bit = (8 + 20 + at) * 8 + at % 8;
        disk.flip(&rig.dat(), bit);
        assert!(matches!(read(&rig, 0..10), Err(ReadError::Corrupt { .. })), "byte {at}");
        disk.flip(&rig.dat(), bit);
    }
}

#[test]
fn a_table_with_any_wrong_number_is_corruption() {
    for at in 0..table().len() {
        for change in [1, u32::MAX, 1 << 31] {
            let mut forged = table();
            forged[at] = forged[at].wrapping_add(change);
            assert_corrupt(STORED, &forged);
        }
    }
    assert_corrupt(STORED, &table()[..5]);
    assert_corrupt(STORED, &[]);
}

#[test]
fn a_block_that_expands_beyond_its_stated_length_is_corruption() {
    let mut bomb = Vec::new();
    let zeros = std::io::repeat(0).take(32 << 20);
    GzEncoder::new(zeros, flate2::Compression::default()).read_to_end(&mut bomb).unwrap();
    assert_corrupt(&bomb, &[65_536, crc32c::crc32c(&[0; 65_536])]);
}
