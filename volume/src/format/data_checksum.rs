//! The CRC-32C of a needle's data, which may be long.

use crc_fast::{CrcAlgorithm, Digest};

/// The length from which carry-less multiplication is used, because it is faster than the CRC
/// instruction alone. The threshold is low enough to include a shard's page.
const FOLDED_FROM_BYTES: usize = 4_000;

/// Continues the CRC-32C `crc` over `bytes`. Pass 0 to start a new checksum.
pub(crate) fn append_crc(crc: u32, bytes: &[u8]) -> u32 {
    if bytes.len() < FOLDED_FROM_BYTES {
        return crc32c::crc32c_append(crc, bytes);
    }
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    digest.finalize() as u32
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn both_implementations_agree_at_any_length_and_alignment(
            crc: u32,
            bytes in prop::collection::vec(any::<u8>(), 3_900..9_000),
            skipped in 0..64_usize,
        ) {
            let (_, bytes) = bytes.split_at(skipped);
            prop_assert_eq!(append_crc(crc, bytes), crc32c::crc32c_append(crc, bytes));
        }
    }
}
