//! Parses the checksums that a client sent with an object, from the form in which MinIO stores
//! them.

use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};

/// Each checksum algorithm's flag bit, name, and digest length in bytes.
const ALGORITHMS: [(u64, &str, usize); 5] = [
    (1 << 1, "SHA256", 32),
    (1 << 2, "SHA1", 20),
    (1 << 3, "CRC32", 4),
    (1 << 4, "CRC32C", 4),
    (CRC64, "CRC64NVME", 8),
];
const HAS_PART_COUNT: u64 = 1 << 6;
const HAS_PART_CHECKSUMS: u64 = 1 << 7;
const CRC64: u64 = 1 << 8;
const FULL_OBJECT: u64 = 1 << 9;
/// The maximum length of a varint. Flags and part counts have 32 bits.
const MAX_VARINT_BYTES: usize = 5;

/// Returns the stored checksums by algorithm, formatted as in S3's headers. Like MinIO, it stops at
/// the first invalid one.
pub(crate) fn parse(mut input: &[u8]) -> BTreeMap<String, String> {
    std::iter::from_fn(|| take_checksum(&mut input)).collect()
}

fn take_checksum(input: &mut &[u8]) -> Option<(String, String)> {
    let flags = take_varint(input)?;
    let (_, algorithm, length) = ALGORITHMS.into_iter().find(|(flag, ..)| flags & flag != 0)?;
    let mut checksum = BASE64.encode(input.split_off(..length)?);
    if flags & HAS_PART_COUNT != 0 {
        let parts = usize::try_from(take_varint(input)?).ok()?;
        if flags & (FULL_OBJECT | CRC64) == 0 {
            checksum = format!("{checksum}-{parts}");
        }
        if flags & HAS_PART_CHECKSUMS != 0 {
            input.split_off(..parts.checked_mul(length)?)?;
        }
    }
    Some((algorithm.to_owned(), checksum))
}

fn take_varint(input: &mut &[u8]) -> Option<u64> {
    let last = input.iter().take(MAX_VARINT_BYTES).position(|byte| *byte < 0x80)?;
    let bytes = input.split_off(..=last)?;
    Some(bytes.iter().rfold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
}
