//! The call that writes a backup's needle under its own fid, also into a full volume. It needs feature
//! level 7.
//!
//! It is a PUT to the fid API on a volume server's cluster port, with the query parameter
//! [`PARAMETER`]. It fails with `conflict` if the needle is not as the mode requires, or is written
//! while the call is in progress.

use std::str::FromStr;

/// The query parameter whose value is a [`RestoreMode`].
pub const PARAMETER: &str = "restore";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoreMode {
    /// The needle must be deleted, expired or absent.
    Missing,
    /// An existing needle is replaced.
    Replace,
}

impl RestoreMode {
    pub const fn word(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Replace => "replace",
        }
    }
}

impl FromStr for RestoreMode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = [Self::Missing, Self::Replace].into_iter().find(|mode| mode.word() == text);
        found.ok_or("expected missing or replace")
    }
}
