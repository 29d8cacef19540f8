//! What S3 may assume of a catalog, whichever back end stores it.

use std::sync::Arc;

use dulse_shared::{
    id::ClusterId,
    wire::{Code, Commit, FeatureLevel, Page, Problem, Row, Scan},
};
use futures_util::{future::BoxFuture, stream::BoxStream};

/// An ordered key-value store with conditional commits.
///
/// 1. Reads and commits are linearizable. No reader sees part of a commit.
/// 2. A commit is applied at most once. No layer resends one that may have arrived.
/// 3. A key never shows the same revision for two different writes, even after a delete.
/// 4. Corruption is an error. It is never a wrong row, an absent row or a conflict.
/// 5. From feature level 2, a write to a [counter](crate::counter) is added to its value.
pub trait Catalog: Send + Sync {
    /// The rows with these keys, in the same order, all from one state.
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>>;

    /// One page of a key range, in key order. A page may be short although more rows follow.
    ///
    /// A scan is no snapshot: it returns every row that exists throughout the call, and may or may not
    /// return one that is written or deleted meanwhile.
    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>>;

    /// Applies all writes, in order and durably, if every condition holds. A commit without writes only
    /// checks its conditions. An error means that the commit was not applied and never will be.
    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>>;

    /// Like [`Self::commit`], for a change that makes deletion less eager. It counts as committed only once
    /// another store would notice its loss: see [`crate::lineage`]. A back end alone has no other store.
    fn commit_anchored<'a>(
        &'a self,
        commit: &'a Commit,
    ) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        self.commit(commit)
    }

    /// Every row of one state that existed during the call.
    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>>;

    /// Whether the back end can keep a change log, which the crate `dulse-catalog-changes` describes.
    #[doc(hidden)]
    fn logs_changes(&self) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(async { Ok(false) })
    }

    /// From one state: the log's slots, its records from a segment on, and the rows that they name, in any order.
    /// Without a segment, every row in key order, the log's included.
    #[doc(hidden)]
    fn export_changes(&self, _since: Option<u64>) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async { Err(Problem::new(Code::Internal, "this catalog has no change log")) })
    }

    /// The cluster's feature level, which decides the formats that may be written. It may lag.
    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>>;

    /// The id of the cluster. Only the masters' back end knows it.
    fn cluster_id(&self) -> BoxFuture<'_, Result<ClusterId, Problem>> {
        Box::pin(async { Err(Problem::new(Code::Internal, "this catalog has no cluster id")) })
    }

    /// Whether rows that were read are unchanged, and now as durable as an acknowledged commit. A database
    /// can show a commit whose outcome is unknown before its standby has it.
    fn confirm_durable(&self, _revisions: Vec<(String, u64)>) -> BoxFuture<'_, bool> {
        Box::pin(async { true })
    }

    /// Fails if the last read showed that commits are refused, so that a caller can save their preparation.
    fn check_writable(&self) -> Result<(), Problem> {
        Ok(())
    }
}

/// In a back end's error message, what follows this is for logs and operators, not for S3 clients.
pub const PRIVATE_DETAIL: &str = "; database error: ";

/// Rows in key order. The stream ends without an error only if it is complete.
pub type Export = BoxStream<'static, Result<(Arc<str>, Row), Problem>>;

/// The result of a commit that was sent.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub enum CommitOutcome {
    /// It is applied and durable.
    Committed,
    /// A condition did not hold, and nothing changed.
    Conflict,
    /// It may have been applied, or may still be at any later time. It must not be sent again.
    Unknown(Problem),
}
