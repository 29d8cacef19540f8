//! The progress and the result that a migration reports.

use std::{fmt, time::Duration};

use serde::{Deserialize, Serialize};

/// The interval for reporting progress and saving the cursor.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// A progress event of a migration or a prune.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Progress {
    /// The migration resumes after this many rows, which an earlier run copied.
    Resumed(u64),
    /// The number of rows copied to the target so far.
    Copied(u64),
    /// The number of rows verified against the target so far.
    Verified(u64),
    /// The number of rows deleted from the retired back end so far.
    Deleted(u64),
    /// The estimated number of rows to copy.
    Estimated(u64),
    /// The number of rows that were copied again because they changed during the copy.
    CaughtUp(u64),
    /// The copy restarts, because the change log no longer has every change since it began.
    Restarted,
    /// Writes are now paused.
    Paused,
    /// The source is retired, and no longer serves requests.
    Retired,
    /// The target is now current, and serves requests.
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

/// A summary of the source's rows at the time of the switch. Each row was verified against the
/// target.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Migrated {
    /// The number of rows.
    pub rows: u64,
    /// The SHA-256 digest of the rows' keys and values, in hexadecimal.
    pub digest: String,
}
