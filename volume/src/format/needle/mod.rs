//! Needle records: a needle or a tombstone as it is stored in the volume file.
//!
//! `layout` has the lengths and the header, `meta` the metadata, and `checksum` the checksums.
//! `encode` and `decode` convert.

mod checksum;
mod decode;
mod encode;
mod error;
mod layout;
mod meta;

#[cfg(test)]
#[expect(
    clippy::indexing_slicing,
    clippy::arithmetic_side_effects,
    reason = "a panic in a test is a failed test"
)]
mod properties;

pub use decode::{Head, Needle, Tail};
#[cfg(test)]
pub(in crate::format) use encode::encode_without_body;
pub use encode::{DataLen, NewNeedle, Record, encode_tombstone};
pub use error::{DecodeError, EncodeError};
pub use layout::{
    CURRENT_VERSION, HEAD_LEN, HEADER_LEN, MAX_BODY_LEN, MAX_MIME_LEN, MAX_NAME_LEN, MAX_PAIRS_LEN,
    MAX_TAIL_BYTES, NeedleHeader, TOMBSTONE_LEN, Version, record_len,
};
pub use meta::NeedleMeta;
