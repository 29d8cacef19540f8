//! The byte formats of a volume's files: superblock, needle records, index rows and volume
//! information.
//!
//! A pure codec, without I/O or a clock. No input makes it panic, or allocate more than a small
//! multiple of the input's length. The engine decides what an invalid record means for its volume.
#![doc = ""]
#![doc = include_str!("../../FORMAT.md")]
#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

mod block_checksums;
mod data_checksum;
#[cfg(test)]
#[expect(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    reason = "a panic in a test is a failed test"
)]
mod golden_tests;
mod gzip_table;
mod index_entry;
mod needle;
mod offset;
mod own_pairs;
mod stamp;
mod superblock;
pub mod vif;

pub(crate) use block_checksums::{BlockChecksums, BlockHasher};
pub(crate) use data_checksum::append_crc;
pub(crate) use gzip_table::{GZIP_BLOCK_BYTES, GZIP_HEADER, GzipTable};
pub use index_entry::{IndexRow, RowSize};
pub use needle::{
    CURRENT_VERSION, DataLen, DecodeError, EncodeError, HEAD_LEN, HEADER_LEN, Head, MAX_BODY_LEN,
    MAX_MIME_LEN, MAX_NAME_LEN, MAX_PAIRS_LEN, MAX_TAIL_BYTES, Needle, NeedleHeader, NeedleMeta,
    NewNeedle, Record, TOMBSTONE_LEN, Tail, Version, encode_tombstone, record_len,
};
pub use offset::{Offset, OffsetWidth};
pub(crate) use own_pairs::{DraftMark, mark_chunk, split_pairs};
pub(crate) use stamp::{had_at_most_uncommitted, may_be_consecutive, stamp_after};
pub use superblock::{SUPERBLOCK_LEN, Superblock};
