//! How transactions are isolated from each other.
//!
//! The two protocols are unsafe together. So the name of a column says which one a database uses, and the
//! statements of the other one fail, even on connections that were open before the column was renamed.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Protocol {
    /// Schema 1. Every transaction is serializable, reads included.
    ///
    /// On PostgreSQL, that takes predicate locks from a small table that all databases of the server share.
    /// Any serializable transaction that stays open keeps them from being released.
    Serializable,
    /// Schema 2, for PostgreSQL only. Locks order the commits that conflict, so reads need only a plain snapshot.
    Locking,
}

impl Protocol {
    pub(super) fn checksum_column(self) -> &'static str {
        match self {
            Self::Serializable => "checksum",
            Self::Locking => "crc32c",
        }
    }

    /// A standby refuses both modes, which matters where a pooler chooses the server.
    pub(super) fn read_mode(self) -> &'static str {
        match self {
            Self::Serializable => "SERIALIZABLE, READ ONLY",
            Self::Locking => "REPEATABLE READ, READ WRITE",
        }
    }

    pub(super) fn write_mode(self) -> &'static str {
        match self {
            Self::Serializable => "SERIALIZABLE",
            Self::Locking => "READ COMMITTED",
        }
    }
}
