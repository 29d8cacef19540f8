//! The errors of decoding and encoding a record.

/// Why bytes are not a valid record or superblock. The reason is a message for people, not a code
/// to match on.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(pub &'static str);

impl DecodeError {
    pub const CHECKSUM: Self = Self("checksum mismatch in the record's data");
    pub(super) const TOO_SHORT: Self = Self("the record is truncated");
}

/// Why a needle cannot be written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{what} is {found}, which exceeds the needle format's limit of {limit}")]
pub struct EncodeError {
    /// The name of the quantity that exceeds its limit, such as "the file name length".
    pub what: &'static str,
    /// The actual value of the quantity.
    pub found: u64,
    /// The largest value that the format allows.
    pub limit: u64,
}

pub(super) fn check_len(what: &'static str, found: u64, limit: u64) -> Result<(), EncodeError> {
    if found > limit {
        return Err(EncodeError { what, found, limit });
    }
    Ok(())
}
