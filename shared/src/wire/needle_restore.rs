//! The call that writes a needle again under its own fid, also into a full volume. It needs feature
//! level 7.
//!
//! It is a PUT to the fid API on a volume server's cluster port, with the query parameter
//! [`PARAMETER`]. It fails with `conflict` if the needle is not as the mode requires, or is written
//! while the call is in progress.

use std::{fmt, str::FromStr};

use crate::id::Ts;

/// The query parameter whose value is a [`RestoreMode`].
pub const PARAMETER: &str = "restore";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RestoreMode {
    /// The needle must be deleted, expired or absent.
    Missing,
    /// An existing needle is replaced.
    Replace,
    /// The live needle is replaced, if it has this stamp. It needs feature level 9.
    Version(Ts),
}

impl fmt::Display for RestoreMode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing => f.write_str("missing"),
            Self::Replace => f.write_str("replace"),
            Self::Version(stamp) => stamp.0.fmt(f),
        }
    }
}

impl FromStr for RestoreMode {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "missing" => Ok(Self::Missing),
            "replace" => Ok(Self::Replace),
            _ => {
                let stamp = text.parse().map_err(|_| "expected missing, replace or a stamp")?;
                Ok(Self::Version(Ts(stamp)))
            }
        }
    }
}
