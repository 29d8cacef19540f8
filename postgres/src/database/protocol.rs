//! How transactions are isolated from each other.
//!
//! The protocols are unsafe together. So the name of a column says which one a database uses, and the
//! statements of the others fail, even on connections that were open before the column was renamed.

use dulse_catalog::FeatureLevel;

use super::stored::SHARDS;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Protocol {
    /// Schema 1. Every transaction is serializable, reads included.
    ///
    /// On PostgreSQL, that takes predicate locks from a small table that all databases of the server share.
    /// Any serializable transaction that stays open keeps them from being released.
    Serializable,
    /// Schema 2, for PostgreSQL only. Locks order the commits that conflict, so reads need only a plain snapshot.
    Locking,
    /// Schema 3. One lock covers all versions of a key, counters have more shards, and batches keep the change log.
    PrefixLocking,
}

impl Protocol {
    pub(super) const ALL: [Self; 3] = [Self::Serializable, Self::Locking, Self::PrefixLocking];
    pub(super) const NEWEST: Self = Self::PrefixLocking;

    /// The newest that all gateways of a cluster support.
    pub(super) fn for_level(level: FeatureLevel) -> Self {
        match level {
            _ if level >= FeatureLevel::CHANGE_LOG => Self::PrefixLocking,
            _ if level >= FeatureLevel::CONVERGENCE => Self::Locking,
            _ => Self::Serializable,
        }
    }

    pub(super) fn schema_version(self) -> i64 {
        match self {
            Self::Serializable => 1,
            Self::Locking => 2,
            Self::PrefixLocking => 3,
        }
    }

    /// How many shards of a counter every gateway reads.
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

    /// A standby refuses both modes, which matters where a pooler chooses the server.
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
