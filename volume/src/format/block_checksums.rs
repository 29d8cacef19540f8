//! Block checksums, with which a range of a large needle is verified alone, and their encoding in
//! the needle's pairs (its JSON metadata).
//!
//! Each is the CRC-32C of all data up to the end of a block. They are thus intermediate results of
//! the needle's own checksum. A run of blocks is verified by continuing the CRC from the checksum
//! before its first block, and comparing the result with that of its last.

use std::ops::Range;

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD as BASE64};
use bytes::Bytes;

use super::{append_crc, own_pairs::OwnPair};

/// The minimum needle size for which block checksums are stored. A shorter needle is read whole.
const STORED_FROM_BYTES: u64 = 1 << 20;
const MIN_BLOCK_BYTES: u64 = 32 << 10;
/// The maximum number of blocks in a needle; the block size doubles until this many suffice. Their
/// checksums take 22 KB, which every read of the needle loads.
const MAX_BLOCKS: u64 = 4_096;

/// The running CRC-32C of a needle's data at the end of each block, with which a range is verified
/// alone.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct BlockChecksums {
    len: u64,
    /// The running checksum at the end of each block but the last.
    inner: Vec<u32>,
    whole: u32,
}

fn block_bytes(len: u64) -> u64 {
    len.div_ceil(MAX_BLOCKS).next_power_of_two().max(MIN_BLOCK_BYTES)
}

impl BlockChecksums {
    /// The CRC-32C of all data.
    pub(crate) fn whole(&self) -> u32 {
        self.whole
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(self.inner.as_slice())
    }

    /// Widens the byte range `range` to whole blocks.
    pub(crate) fn cover(&self, range: Range<u64>) -> Range<u64> {
        let block = block_bytes(self.len);
        range.start & block.wrapping_neg()..range.end.next_multiple_of(block).min(self.len)
    }

    /// Whether `bytes` match the checksums at offset `start`. They must be whole blocks, or the
    /// result is `false`.
    pub(crate) fn verify(&self, start: u64, bytes: &[u8]) -> bool {
        match (self.up_to(start), self.up_to(start.saturating_add(bytes.len() as u64))) {
            (Some(before), Some(after)) => append_crc(before, bytes) == after,
            _ => false,
        }
    }

    /// The checksum of the data before `end`, if a block begins or ends there.
    fn up_to(&self, end: u64) -> Option<u32> {
        let block = block_bytes(self.len);
        match end {
            0 => Some(0),
            _ if end == self.len => Some(self.whole),
            _ if !end.is_multiple_of(block) => None,
            _ => self.inner.get(end.div_ceil(block).checked_sub(1)? as usize).copied(),
        }
    }

    /// Inserts the checksums as the first member of `pairs`, which is empty or a non-empty JSON
    /// object. Does nothing if the data is under 1 MiB, or the pairs would exceed their limit.
    pub(crate) fn add_to(&self, pairs: &mut Bytes) {
        if self.len < STORED_FROM_BYTES {
            return;
        }
        let bytes: Vec<u8> = self.inner.iter().flat_map(|crc| crc.to_be_bytes()).collect();
        OwnPair::BLOCKS.add_to(pairs, &BASE64.encode(bytes));
    }

    /// Undoes [`Self::add_to`], and returns the text for [`Self::decode`].
    pub(crate) fn remove_from(pairs: &mut Bytes) -> Option<Bytes> {
        OwnPair::BLOCKS.remove_from(pairs)
    }

    /// Parses the stored block checksums of `len` bytes of data whose CRC-32C is `whole`. `None`
    /// unless `text` has the right number of them.
    pub(crate) fn decode(text: &[u8], len: u64, whole: u32) -> Option<Self> {
        let bytes = BASE64.decode(text).ok()?;
        let (inner, []) = bytes.as_chunks() else { return None };
        let inner: Vec<_> = inner.iter().copied().map(u32::from_be_bytes).collect();
        let expected = len.div_ceil(block_bytes(len)).checked_sub(1)?;
        (inner.len() as u64 == expected).then_some(Self { len, inner, whole })
    }
}

/// Computes [`BlockChecksums`] of data whose length is not known in advance.
#[derive(Debug, Default)]
pub(crate) struct BlockHasher {
    len: u64,
    /// The running checksum at each block boundary, for the smallest block size.
    inner: Vec<u32>,
    crc: u32,
}

impl BlockHasher {
    pub(crate) fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let filled = self.len % MIN_BLOCK_BYTES;
            if filled == 0 && self.len > 0 {
                self.inner.push(self.crc);
            }
            let space = MIN_BLOCK_BYTES.saturating_sub(filled) as usize;
            let (now, later) = bytes.split_at(bytes.len().min(space));
            self.crc = append_crc(self.crc, now);
            self.len = self.len.saturating_add(now.len() as u64);
            bytes = later;
        }
    }

    pub(crate) fn finish(self) -> BlockChecksums {
        let blocks = self.inner.chunks_exact((block_bytes(self.len) / MIN_BLOCK_BYTES) as usize);
        let inner = blocks.filter_map(|block| block.last().copied()).collect();
        BlockChecksums { len: self.len, inner, whole: self.crc }
    }
}

#[cfg(test)]
#[expect(clippy::indexing_slicing, reason = "a panic in a test is a failed test")]
mod tests {
    use super::*;
    use crate::format::MAX_PAIRS_LEN;

    fn hash(data: &[u8]) -> BlockChecksums {
        let mut hasher = BlockHasher::default();
        data.chunks(50_001).for_each(|chunk| hasher.update(chunk));
        hasher.finish()
    }

    #[test]
    fn stored_checksums_verify_whole_blocks_at_their_own_offsets_only() {
        let all = b"eleven byte".repeat(13 << 20);
        for (len, block) in [
            (1 << 20, 32 << 10),
            ((1 << 20) + 1, 32 << 10),
            (128 << 20, 32 << 10),
            ((128 << 20) + 1, 64 << 10),
            ((128 << 20) + 40_000, 64 << 10),
        ] {
            let data = &all[..len];
            let mut pairs = Bytes::new();
            hash(data).add_to(&mut pairs);
            let text = BlockChecksums::remove_from(&mut pairs).unwrap();
            let blocks = BlockChecksums::decode(&text, len as u64, crc32c::crc32c(data)).unwrap();
            assert_eq!(blocks.cover(1..2), 0..block as u64);
            assert!(pairs.is_empty() && blocks.verify(0, data));
            for (start, bytes) in (0..).step_by(block).zip(data.chunks(block)) {
                assert!(blocks.verify(start, bytes), "{start} of {len}");
                assert!(!blocks.verify(start + block as u64, bytes));
                assert!(!blocks.verify(start + 1, bytes));
            }
            assert_eq!(BlockChecksums::decode(&text[16..], len as u64, blocks.whole()), None);
        }
    }

    #[test]
    fn the_format_is_that_of_the_fixture() {
        let fixture = include_bytes!("../../../tests/fixtures/block-checksums-1.json");
        let own = Bytes::from(r#"{"Color":"red"}"#);
        let mut pairs = own.clone();
        hash(&b"eleven byte".repeat(100_000)).add_to(&mut pairs);
        assert_eq!(pairs, fixture.trim_ascii_end());
        assert!(BlockChecksums::remove_from(&mut pairs).is_some());
        assert_eq!(BlockChecksums::remove_from(&mut pairs), None);
        assert_eq!(pairs, own);
    }

    #[test]
    fn short_data_and_full_pairs_get_none() {
        let full = format!(r#"{{"A":"{}"}}"#, "a".repeat(MAX_PAIRS_LEN - 100));
        for (len, own) in [((1 << 20) - 1, String::new()), (1 << 20, full)] {
            let mut pairs = Bytes::from(own.clone());
            hash(&vec![0; len]).add_to(&mut pairs);
            assert_eq!(pairs, own);
        }
    }
}
