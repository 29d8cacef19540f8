//! The routes by which gateways and followers call the embedded catalog on the leader's cluster
//! port.

use std::fmt;

use dulse_shared::{
    net::peer::PeerError,
    wire::{Code, Problem},
};
use serde::{Deserialize, Serialize};

use crate::contract::CommitOutcome;

/// The route for lookups: `POST` keys, and get the row of each.
pub const ROWS: &str = "/leader/catalog/rows";
/// The route for scans: `POST` a scan, and get a page.
pub const SCAN: &str = "/leader/catalog/scan";
/// The route for commits: `POST` a commit, and get whether its conditions held.
pub const COMMIT: &str = "/leader/catalog/commit";
/// The route for exports: `GET` the whole catalog as a [row stream](crate::row_stream).
pub const EXPORT: &str = "/leader/catalog/export";
/// The route for the change log: `GET` it with `/SEGMENT` appended, for a row stream of the changes
/// since that segment.
pub const CHANGES: &str = "/leader/catalog/changes";
/// The route that returns the cluster's feature level for an empty `POST`.
pub const LEVEL: &str = "/leader/catalog/level";
/// The route that returns the cluster's id for an empty `POST`.
pub const CLUSTER: &str = "/leader/catalog/cluster";
/// The route that salvages a damaged catalog on an empty `POST`. It returns a [`Salvage`], or
/// `null` if the catalog is healthy.
pub const SALVAGE: &str = "/leader/catalog/salvage";

/// The maximum size of a request. The leader closes the connection of a larger framed call.
pub const MAX_REQUEST_BYTES: usize = 512 << 10;

/// Whether a commit may be applied even though its call failed with this error. If so, it must not
/// be resent.
pub fn may_be_applied(error: &PeerError) -> bool {
    match error {
        PeerError::Unreachable { source, .. } => !source.is_connect(),
        PeerError::Distrust { .. } => false,
        PeerError::Refused {
            code: Some(Code::NoLeader | Code::Overloaded | Code::Corrupt),
            ..
        } => false,
        PeerError::Refused { status, .. } => *status >= 500,
        PeerError::Unreadable { .. } => true,
    }
}

/// Builds the error for a commit whose outcome is unknown. No caller of any version retries its
/// error code.
pub fn unknown_outcome(cause: impl fmt::Display) -> Problem {
    Problem::new(
        Code::WriteUnknown,
        format!("the outcome of the S3 catalog transaction is unknown: {cause}"),
    )
}

/// Converts the leader's response to a commit into a `CommitOutcome`.
pub fn commit_outcome(response: Result<bool, Problem>) -> Result<CommitOutcome, Problem> {
    match response {
        Ok(true) => Ok(CommitOutcome::Committed),
        Ok(false) => Ok(CommitOutcome::Conflict),
        Err(problem) if problem.code == Code::WriteUnknown => Ok(CommitOutcome::Unknown(problem)),
        Err(problem) => Err(problem),
    }
}

/// What was recovered from a damaged catalog.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Salvage {
    /// The number of rows in the new catalog.
    pub rows_kept: u64,
    /// The number of rows in the damaged file that failed verification. `None` if its row count was
    /// unreadable.
    pub rows_lost: Option<u64>,
    /// The number of logged commits that were dropped because their outcome depends on lost rows.
    pub commits_dropped: u64,
    /// Where the leader keeps the damaged file, if there was one.
    pub damaged_file: Option<String>,
}

impl fmt::Display for Salvage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rows_kept, rows_lost, commits_dropped, damaged_file } = self;
        let lost = rows_lost.map_or_else(|| "an unknown number".to_owned(), |n| n.to_string());
        write!(f, "salvaged the catalog: {rows_kept} rows kept, {lost} lost, ")?;
        write!(f, "{commits_dropped} logged commits dropped")?;
        damaged_file.iter().try_for_each(|path| write!(f, "; the damaged file is kept as {path}"))
    }
}
