//! The protocols by which transactions are isolated from each other.
//!
//! Mixing protocols is unsafe. The name of the checksum column therefore says which one a database
//! uses. The statements of the other protocols fail, even on connections that were opened before
//! the column was renamed.

use super::stored::SHARDS;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Protocol {
    /// Schema 1. Every transaction is serializable, reads included.
    ///
    /// On PostgreSQL, that takes predicate locks from a small table that all databases of the server share.
    /// Any serializable transaction that stays open keeps them from being released.
    Serializable,
    /// Schema 2, for PostgreSQL only. Conflicting commits are ordered by locks, so reads need only
    /// a plain snapshot.
    Locking,
    /// Schema 3. One lock covers all versions of a key, counters have more shards, and batches keep the change log.
    PrefixLocking,
}

impl Protocol {
    pub(super) const ALL: [Self; 3] = [Self::Serializable, Self::Locking, Self::PrefixLocking];
    pub(super) const NEWEST: Self = Self::PrefixLocking;

    pub(super) fn schema_version(self) -> i64 {
        match self {
            Self::Serializable => 1,
            Self::Locking => 2,
            Self::PrefixLocking => 3,
        }
    }

    /// The number of counter shards that every gateway of this schema reads, and that may therefore
    /// be written.
    pub(super) fn shards(self) -> u8 {
        if self == Self::PrefixLocking { SHARDS } else { 16 }
    }

    pub(super) fn logs_changes(self) -> bool {
        self == Self::PrefixLocking
    }

    pub(super) fn checksum_column(self) -> &'static str {
        match self {
            Self::Serializable => "checksum",
            Self::Locking => "crc32c",
            Self::PrefixLocking => "row_crc32c",
        }
    }

    /// The transaction mode for reads. A standby refuses each of these modes, so a pooler cannot
    /// route a read to a stale server.
    pub(super) fn read_mode(self) -> &'static str {
        match self {
            Self::Serializable => "SERIALIZABLE, READ ONLY",
            Self::Locking | Self::PrefixLocking => "REPEATABLE READ, READ WRITE",
        }
    }

    pub(super) fn write_mode(self) -> &'static str {
        match self {
            Self::Serializable => "SERIALIZABLE",
            Self::Locking | Self::PrefixLocking => "READ COMMITTED",
        }
    }
}
