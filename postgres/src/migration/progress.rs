//! What a migration reports.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

/// The interval for reporting progress and saving the cursor.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// How far a command is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Progress {
    /// Rows that an earlier run copied.
    Resumed(u64),
    /// Rows copied to the target so far.
    Copied(u64),
    /// Rows compared with the target's so far.
    Verified(u64),
    /// Rows deleted from the retired back end so far.
    Deleted(u64),
    /// About how many rows there are to copy.
    Estimated(u64),
    /// Rows that had changed during the copy, and were copied again.
    CaughtUp(u64),
    /// The change log lacks some of those, so the copy begins again.
    Restarted,
    /// Writes wait from now on.
    Paused,
    /// The source no longer serves.
    Retired,
    /// The target serves.
    Switched,
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Resumed(rows) => write!(f, "resuming after {rows} rows"),
            Self::Copied(rows) => write!(f, "copied {rows} rows"),
            Self::Verified(rows) => write!(f, "verified {rows} rows"),
            Self::Deleted(rows) => write!(f, "deleted {rows} rows"),
            Self::Estimated(rows) => write!(f, "the catalog has about {rows} rows"),
            Self::CaughtUp(rows) => write!(f, "caught up with {rows} changes"),
            Self::Restarted => {
                f.write_str("the change log does not reach back to the copy, which begins again")
            }
            Self::Paused => f.write_str("writes are paused"),
            Self::Retired => f.write_str("the source is retired"),
            Self::Switched => f.write_str("the target is current, and writes go on"),
        }
    }
}

/// The source's rows at the time of the switch. Each was compared with the target's.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Migrated {
    /// The number of rows.
    pub rows: u64,
    /// The SHA-256 of their keys and values, in hexadecimal.
    pub digest: String,
}
