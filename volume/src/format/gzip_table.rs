//! The table of a needle that dulse has compressed, and its encoding in the needle's pairs.
//!
//! The stored data is one gzip member. Its blocks hold [`GZIP_BLOCK_BYTES`] of plain data each, and
//! do not refer to each other, so a range is decompressed without the rest.

use std::ops::Range;

use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD as BASE64};

use super::{BlockChecksums, DecodeError, NeedleMeta, own_pairs::OwnPair};

/// The length of a block's plain data. The last block may be shorter.
pub(crate) const GZIP_BLOCK_BYTES: usize = 64 << 10;
/// A gzip header without a name, a time or an operating system.
pub(crate) const GZIP_HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];
/// The length of gzip's trailer, which has the CRC-32 and the length of the plain data.
const TRAILER_BYTES: u64 = 8;
/// The longest stored block, which bounds the memory of a read. Deflate expands no block as much.
const MAX_STORED_BLOCK_BYTES: u64 = 2 * GZIP_BLOCK_BYTES as u64;
const INVALID: DecodeError = DecodeError("the table of the compressed data is invalid");

/// What a reader needs to present a compressed needle as the plain one.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct GzipTable {
    plain_len: u32,
    /// The CRC-32C of the plain data.
    plain_checksum: u32,
    /// The offset in the stored data at which each block ends.
    block_ends: Vec<u32>,
}

impl GzipTable {
    pub(crate) fn new(plain_len: u32, plain_checksum: u32, block_ends: Vec<u32>) -> Self {
        Self { plain_len, plain_checksum, block_ends }
    }

    pub(crate) fn plain_len(&self) -> u64 {
        self.plain_len.into()
    }

    pub(crate) fn plain_checksum(&self) -> u32 {
        self.plain_checksum
    }

    /// The numbers of the blocks that hold a range of the plain data.
    pub(crate) fn blocks_of(&self, plain: &Range<u64>) -> Range<usize> {
        let end = (plain.end as usize).div_ceil(GZIP_BLOCK_BYTES).min(self.block_ends.len());
        if plain.is_empty() { end..end } else { plain.start as usize / GZIP_BLOCK_BYTES..end }
    }

    /// The range of the plain data that `blocks` hold.
    pub(crate) fn plain_range(&self, blocks: &Range<usize>) -> Range<u64> {
        let start_of = |block: usize| block.saturating_mul(GZIP_BLOCK_BYTES) as u64;
        start_of(blocks.start).min(self.plain_len())..start_of(blocks.end).min(self.plain_len())
    }

    /// The range of the stored data that `blocks` take.
    pub(crate) fn stored_range(&self, blocks: &Range<usize>) -> Range<u64> {
        let start_of = |block: usize| {
            let end_of_previous = self.block_ends.iter().take(block).next_back();
            end_of_previous.map_or(GZIP_HEADER.len() as u64, |end| u64::from(*end))
        };
        start_of(blocks.start)..start_of(blocks.end)
    }

    /// The metadata of the compressed needle, whose stored data has the `checksums`. `None` if the
    /// table does not fit into the pairs.
    pub(crate) fn add_to(
        &self,
        plain: &NeedleMeta,
        checksums: &BlockChecksums,
    ) -> Option<NeedleMeta> {
        let mut meta = NeedleMeta { is_gzipped: true, ..plain.clone() };
        BlockChecksums::remove_from(&mut meta.pairs);
        if !OwnPair::GZIP.add_to(&mut meta.pairs, &self.encode()?) {
            return None;
        }
        checksums.add_to(&mut meta.pairs);
        Some(meta)
    }

    /// Turns the metadata of a compressed needle with `stored_len` bytes into that of the plain one,
    /// and returns its table. Block checksums must have been removed. `None` for any other needle.
    pub(crate) fn remove_from(
        meta: &mut NeedleMeta,
        stored_len: u64,
    ) -> Result<Option<Self>, DecodeError> {
        if !meta.is_gzipped {
            return Ok(None);
        }
        let Some(text) = OwnPair::GZIP.remove_from(&mut meta.pairs) else { return Ok(None) };
        meta.is_gzipped = false;
        Self::decode(&text, stored_len).map(Some).ok_or(INVALID)
    }

    /// Whether `meta` is that of a needle which dulse has compressed.
    pub(crate) fn is_in(meta: &NeedleMeta) -> bool {
        let mut pairs = meta.pairs.clone();
        BlockChecksums::remove_from(&mut pairs);
        meta.is_gzipped && OwnPair::GZIP.remove_from(&mut pairs).is_some()
    }

    /// The table as ASCII text. `None` if it has no block.
    pub(crate) fn encode(&self) -> Option<String> {
        // The last block ends at the trailer.
        let (_, inner_ends) = self.block_ends.split_last()?;
        let numbers = [&self.plain_len, &self.plain_checksum].into_iter().chain(inner_ends);
        let bytes: Vec<u8> = numbers.flat_map(|number| number.to_be_bytes()).collect();
        Some(BASE64.encode(bytes))
    }

    /// Undoes [`Self::encode`]. `None` unless the table fits data of `stored_len` bytes.
    pub(crate) fn decode(text: &[u8], stored_len: u64) -> Option<Self> {
        let bytes = BASE64.decode(text).ok()?;
        let (numbers, []) = bytes.as_chunks() else { return None };
        let mut numbers = numbers.iter().copied().map(u32::from_be_bytes);
        let plain_len = numbers.next()?;
        let plain_checksum = numbers.next()?;
        let last_end = u32::try_from(stored_len.checked_sub(TRAILER_BYTES)?).ok()?;
        let table = Self::new(plain_len, plain_checksum, numbers.chain([last_end]).collect());
        let blocks = (plain_len as usize).div_ceil(GZIP_BLOCK_BYTES);
        let has_valid_length = |block: usize| {
            let Range { start, end } = table.stored_range(&(block..block.saturating_add(1)));
            (1..=MAX_STORED_BLOCK_BYTES).contains(&end.saturating_sub(start))
        };
        (table.block_ends.len() == blocks && (0..blocks).all(has_valid_length)).then_some(table)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;
    use crate::format::MAX_PAIRS_LEN;

    const STORED_LEN: u64 = 70_008;

    fn example() -> GzipTable {
        GzipTable::new(150_000, 0x1234_5678, vec![30_000, 61_000, 70_000])
    }

    fn plain_meta(pairs: impl Into<Bytes>) -> NeedleMeta {
        NeedleMeta { pairs: pairs.into(), ..NeedleMeta::default() }
    }

    fn stored_meta(table: &GzipTable) -> NeedleMeta {
        table.add_to(&plain_meta(r#"{"Color":"red"}"#), &BlockChecksums::default()).unwrap()
    }

    #[test]
    fn the_table_comes_first_in_the_pairs_and_leaves_the_plain_metadata() {
        let mut meta = stored_meta(&example());
        assert!(meta.is_gzipped && GzipTable::is_in(&meta));
        assert_eq!(meta.pairs, r#"{"dulse:gzip":"AAJJ8BI0VngAAHUwAADuSA","Color":"red"}"#);
        assert_eq!(GzipTable::remove_from(&mut meta, STORED_LEN), Ok(Some(example())));
        assert_eq!(meta, plain_meta(r#"{"Color":"red"}"#));
    }

    #[test]
    fn a_range_needs_only_the_blocks_that_it_touches() {
        let table = example();
        let stored = |plain| table.stored_range(&table.blocks_of(&plain));
        assert_eq!(stored(0..65_536), 10..30_000);
        assert_eq!(stored(65_535..65_537), 10..61_000);
        assert_eq!(stored(131_072..150_000), 61_000..70_000);
        assert!(stored(70_000..70_000).is_empty());
        assert_eq!(table.plain_range(&(1..3)), 65_536..150_000);
    }

    #[test]
    fn a_clients_gzip_has_no_table_and_full_pairs_take_none() {
        let mut gzipped = NeedleMeta { is_gzipped: true, ..plain_meta(r#"{"Color":"red"}"#) };
        assert_eq!(GzipTable::remove_from(&mut gzipped, STORED_LEN), Ok(None));
        assert!(gzipped.is_gzipped && !GzipTable::is_in(&gzipped));
        let full = plain_meta(format!(r#"{{"A":"{}"}}"#, "a".repeat(MAX_PAIRS_LEN - 20)));
        assert_eq!(example().add_to(&full, &BlockChecksums::default()), None);
    }

    #[test]
    fn a_table_that_does_not_fit_its_data_is_an_error() {
        for (plain_len, block_ends, stored_len) in [
            (u32::MAX, vec![30_000, 61_000, 70_000], STORED_LEN),
            (0, vec![70_000], STORED_LEN),
            (150_000, vec![61_000, 30_000, 70_000], STORED_LEN),
            (150_000, vec![5, 61_000, 70_000], STORED_LEN),
            (150_000, vec![30_000, 61_000, 70_000], 61_008),
            (150_000, vec![30_000, 61_000, 70_000], 1 << 20),
            (10, vec![70_000], 7),
        ] {
            let mut meta = stored_meta(&GzipTable::new(plain_len, 0, block_ends.clone()));
            let removed = GzipTable::remove_from(&mut meta, stored_len);
            assert_eq!(removed, Err(INVALID), "{plain_len} {block_ends:?} {stored_len}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_an_accepted_table_stays_within_its_data(
            plain_len in 0..400_000_u32,
            inner_ends in prop::collection::vec(0..300_000_u32, 0..4),
            stored_len in 0..300_000_u64,
        ) {
            let block_ends = inner_ends.into_iter().chain([0]).collect();
            let mut meta = stored_meta(&GzipTable::new(plain_len, 0, block_ends));
            if let Ok(Some(table)) = GzipTable::remove_from(&mut meta, stored_len) {
                let blocks = table.blocks_of(&(0..table.plain_len()));
                prop_assert_eq!(table.plain_range(&blocks), 0..table.plain_len());
                prop_assert!(table.stored_range(&blocks).end < stored_len);
            }
        }
    }
}
