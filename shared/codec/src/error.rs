//! The arguments that the codec rejects.

use std::fmt;

use crate::field::MAX_SHARDS;

/// Invalid arguments. No output was modified.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum CodecError {
    InvalidCode { data: usize, parity: usize },
    ShardCount { expected: usize, given: usize },
    NoSuchShard { shard: usize, total: usize },
    DuplicateShard(usize),
    UnequalLengths,
}

impl fmt::Display for CodecError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InvalidCode { data, parity } => write!(
                f,
                "invalid erasure code {data}+{parity}: it needs at least one data and one parity \
                 shard, and at most {MAX_SHARDS} shards in all"
            ),
            Self::ShardCount { expected, given } => {
                write!(f, "expected {expected} shards, got {given}")
            }
            Self::NoSuchShard { shard, total } => {
                write!(f, "shard {shard} does not exist in a code of {total} shards")
            }
            Self::DuplicateShard(shard) => write!(f, "shard {shard} is listed twice"),
            Self::UnequalLengths => f.write_str("the shards differ in length"),
        }
    }
}

impl std::error::Error for CodecError {}
