//! How the embedded catalog is called on the leader's cluster port, by gateways and by followers.

use std::fmt;

use dulse_shared::{
    net::peer::PeerError,
    wire::{Code, Problem, ProblemBody},
};
use serde::{Deserialize, Serialize};

use crate::contract::CommitOutcome;

/// `POST` keys; returns the row of each.
pub const ROWS: &str = "/leader/catalog/rows";
/// `POST` a scan; returns a page.
pub const SCAN: &str = "/leader/catalog/scan";
/// `POST` a commit; returns whether its conditions held.
pub const COMMIT: &str = "/leader/catalog/commit";
/// `POST` several commits; returns a [`CommitResult`] for each, in their order. They are independent of
/// each other. An error of the whole call means what it means for [`COMMIT`]. From feature level 2 on.
pub const COMMITS: &str = "/leader/catalog/commits";
/// `GET` a [row stream](crate::row_stream).
pub const EXPORT: &str = "/leader/catalog/export";
/// `GET` with `/SEGMENT` appended: the changes since that segment, as a row stream. From feature level 5 on.
#[doc(hidden)]
pub const CHANGES: &str = "/leader/catalog/changes";
/// `POST` nothing; returns the cluster's feature level.
pub const LEVEL: &str = "/leader/catalog/level";
/// `POST` nothing; returns the cluster's id. From feature level 2 on.
pub const CLUSTER: &str = "/leader/catalog/cluster";
/// `POST` nothing; returns a [`Salvage`], or `null` if the catalog is healthy.
pub const SALVAGE: &str = "/leader/catalog/salvage";

/// A leader that supports only level 1 reports an unknown outcome as `no_leader` with this message.
const LEVEL_1_UNKNOWN: &str = "the change may or may not have been made";

/// Whether a commit whose call failed may be applied all the same. If so, it must not be resent.
pub fn may_be_applied(error: &PeerError) -> bool {
    match error {
        PeerError::Unreachable { source, .. } => !source.is_connect(),
        PeerError::Distrust { .. } => false,
        PeerError::Refused { code: Some(Code::NoLeader), message, .. } => {
            message.starts_with(LEVEL_1_UNKNOWN)
        }
        PeerError::Refused { code: Some(Code::Overloaded | Code::Corrupt), .. } => false,
        PeerError::Refused { status, .. } => *status >= 500,
        PeerError::Unreadable { .. } => true,
    }
}

/// The error of a commit that may be applied. No caller of any version retries this code.
pub fn unknown_outcome(cause: impl fmt::Display) -> Problem {
    Problem::new(
        Code::WriteUnknown,
        format!("the outcome of the S3 catalog transaction is unknown: {cause}"),
    )
}

/// The response to a commit in the contract's terms.
pub fn commit_outcome(response: Result<bool, Problem>) -> Result<CommitOutcome, Problem> {
    match response {
        Ok(true) => Ok(CommitOutcome::Committed),
        Ok(false) => Ok(CommitOutcome::Conflict),
        Err(problem) if problem.code == Code::WriteUnknown => Ok(CommitOutcome::Unknown(problem)),
        Err(problem) => Err(problem),
    }
}

/// What [`COMMIT`] would have returned for one commit of [`COMMITS`].
pub type CommitResult = Result<bool, ProblemBody>;

/// What was recovered from a damaged catalog.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Salvage {
    /// Rows in the new catalog.
    pub rows_kept: u64,
    /// Rows of the damaged file that did not verify, if its row count was readable.
    pub rows_lost: Option<u64>,
    /// Logged commits that were dropped because their outcome depends on lost rows.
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
