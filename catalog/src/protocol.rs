//! The routes by which gateways and followers call the embedded catalog on the leader's cluster
//! port.

use std::{borrow::Cow, fmt, sync::Arc};

use dulse_shared::{
    id::ClusterId,
    net::{
        call::{Calls, Encoding},
        peer::PeerError,
        route::{Get, Post, Stream},
    },
    wire::{Code, Commit, FeatureLevel, Page, Problem, Row, Scan},
};
use serde::{Deserialize, Serialize};

use crate::contract::CommitOutcome;

/// Returns the row of each key.
pub const ROWS: Post<Vec<String>, Vec<Option<Row>>> = Post::new(ROWS_CALLS.path);
pub const SCAN: Post<Scan, Page> = Post::new(SCAN_CALLS.path);
/// Returns whether the commit's conditions held.
pub const COMMIT: Post<Commit, bool> = Post::new(COMMIT_CALLS.path);
/// Returns the whole catalog as a [row stream](crate::row_stream).
pub const EXPORT: Get<Stream> = Get::new("/leader/catalog/export");
/// Joined with a segment of the change log, it returns a row stream of the changes since then.
pub const CHANGES: Get<Stream> = Get::new("/leader/catalog/changes");
pub const LEVEL: Post<(), FeatureLevel> = Post::new("/leader/catalog/level");
pub const CLUSTER: Post<(), ClusterId> = Post::new("/leader/catalog/cluster");
/// Salvages a damaged catalog. Returns `None` if the catalog is healthy.
pub const SALVAGE: Post<(), Option<Salvage>> = Post::new("/leader/catalog/salvage");

/// The routes that take lookups, scans and commits as framed calls.
pub const ROWS_CALLS: Calls<RowsCall<'static>, Vec<Option<Row>>> = calls("/leader/catalog/rows");
pub const SCAN_CALLS: Calls<Scan, Page> = calls("/leader/catalog/scan");
pub const COMMIT_CALLS: Calls<CommitCall<'static>, bool> = calls("/leader/catalog/commit");

pub const MAX_REQUEST_BYTES: usize = 512 << 10;

const fn calls<Q, A>(path: &'static str) -> Calls<Q, A> {
    Calls::new(path, Encoding::Binary, MAX_REQUEST_BYTES)
}

/// The keys of a lookup.
pub type RowsCall<'a> = Cow<'a, [String]>;

/// A [`Commit`] that serializes its empty fields too.
#[derive(Serialize, Deserialize)]
pub struct CommitCall<'a> {
    expect: Cow<'a, [(String, u64)]>,
    expect_none: Cow<'a, [(String, String)]>,
    rows: Cow<'a, [(String, Option<Arc<str>>)]>,
}

impl<'a> From<&'a Commit> for CommitCall<'a> {
    fn from(Commit { expect, expect_none, rows }: &'a Commit) -> Self {
        Self { expect: expect.into(), expect_none: expect_none.into(), rows: rows.into() }
    }
}

impl From<CommitCall<'_>> for Commit {
    fn from(CommitCall { expect, expect_none, rows }: CommitCall<'_>) -> Self {
        Self { expect: expect.into(), expect_none: expect_none.into(), rows: rows.into() }
    }
}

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
