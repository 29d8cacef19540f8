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
    /// Reads the rows with these keys from one consistent state, and returns them in the same
    /// order.
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>>;

    /// Reads one page of a key range, in key order. A page may be short although more rows follow.
    ///
    /// A scan is not a snapshot: it returns every row that exists throughout the call, and may or
    /// may not return a row that is written or deleted meanwhile.
    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>>;

    /// Applies all writes, in order and durably, if every condition holds. A commit without writes only
    /// checks its conditions. An error means that the commit was not applied and never will be.
    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>>;

    /// Like [`Self::commit`], for a change that protects data from deletion. It counts as committed
    /// only once another store would detect a rollback that loses it: see [`crate::lineage`]. By
    /// default there is no other store, and this is a plain commit.
    fn commit_anchored<'a>(
        &'a self,
        commit: &'a Commit,
    ) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        self.commit(commit)
    }

    /// Streams all rows of one consistent state that existed during the call.
    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>>;

    /// Whether the back end can keep a change log, which [`crate::changes`] describes.
    fn logs_changes(&self) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(async { Ok(false) })
    }

    /// Streams, from one consistent state and in any order, the change log's slots, its records
    /// from the given segment onward, and the rows that they name. Without a segment, streams every
    /// row in key order, including the log's own rows.
    fn export_changes(&self, _since: Option<u64>) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async { Err(Problem::new(Code::Internal, "this catalog has no change log")) })
    }

    /// Reads the rows with these keys, and one page of each scan, from one consistent state. A page
    /// is empty only at the end of its range. Only a back end that suffers from long exports offers
    /// this, and the others return `None`.
    fn read_together<'a>(
        &'a self,
        _keys: &'a [String],
        _scans: &'a [Scan],
    ) -> BoxFuture<'a, Result<Option<RowsAndPages>, Problem>> {
        Box::pin(async { Ok(None) })
    }

    /// The cluster's feature level, which decides the formats that may be written. The value may
    /// lag behind an upgrade.
    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>>;

    /// The id of the cluster. Only the masters' back end knows it.
    fn cluster_id(&self) -> BoxFuture<'_, Result<ClusterId, Problem>> {
        Box::pin(async { Err(Problem::new(Code::Internal, "this catalog has no cluster id")) })
    }

    /// Whether the rows still have these revisions, and are now as durable as an acknowledged
    /// commit. A database can show a commit with an unknown outcome before its standby has it.
    fn confirm_durable(&self, _revisions: Vec<(String, u64)>) -> BoxFuture<'_, bool> {
        Box::pin(async { true })
    }

    /// Fails if the last read showed that commits are refused, so that a caller can skip preparing
    /// one.
    fn check_writable(&self) -> Result<(), Problem> {
        Ok(())
    }
}

/// A separator in a back end's error message. The text after it is for logs and operators, and not
/// for S3 clients.
pub const PRIVATE_DETAIL: &str = "; database error: ";

/// A stream of rows in key order. It ends without an error only if it is complete.
pub type Export = BoxStream<'static, Result<(Arc<str>, Row), Problem>>;

/// The row of each key and the page of each scan, in the order in which they were requested.
pub type RowsAndPages = (Vec<Option<Row>>, Vec<Page>);

/// The result of a commit that was sent.
#[derive(Clone, PartialEq, Eq, Debug)]
#[must_use]
pub enum CommitOutcome {
    /// The commit is applied and durable.
    Committed,
    /// A condition did not hold, and nothing changed.
    Conflict,
    /// The commit may have been applied, or may still be applied at any later time. It must not be
    /// sent again.
    Unknown(Problem),
}
