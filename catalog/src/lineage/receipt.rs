//! Commits that are acknowledged only once a rollback that loses them would be detected.
//!
//! The catalog may be rolled back between the commit and the anchor, which would then cover a
//! history without the commit. So the commit also writes a receipt row, which must still exist
//! after the anchor.

use std::collections::BTreeSet;

use dulse_shared::wire::{Code, Commit, Item, Problem, Scan, behind_all};
use parking_lot::Mutex;

use super::row::try_commit;
use crate::contract::{Catalog, CommitOutcome};

const RECEIPT_PREFIX: &str = "#receipt/";
const RECEIPTS_PER_SWEEP: usize = 1_000;
/// The maximum number of used receipts that one commit deletes. It exceeds the one that a commit
/// adds, so that a burst's receipts are cleared too.
const SPENT_PER_COMMIT: usize = 4;

/// Applies `commit`, then runs `anchor`. The outcome is unknown unless both succeed. `token` is random.
pub async fn commit_anchored(
    catalog: &dyn Catalog,
    commit: &Commit,
    token: u64,
    anchor: impl Future<Output = Result<(), Problem>>,
) -> Result<CommitOutcome, Problem> {
    commit_anchored_lazily(catalog, commit, token, anchor, None).await
}

/// Like [`commit_anchored`]. If `spent` is given, this call's receipt row is added to that list for
/// a later call to delete, which saves a commit.
pub async fn commit_anchored_lazily(
    catalog: &dyn Catalog,
    commit: &Commit,
    token: u64,
    anchor: impl Future<Output = Result<(), Problem>>,
    spent: Option<&Mutex<Vec<String>>>,
) -> Result<CommitOutcome, Problem> {
    let key = format!("{RECEIPT_PREFIX}{token:016x}");
    let mut commit = commit.clone();
    let earlier: Vec<String> = (0..SPENT_PER_COMMIT).map_while(|_| spent?.lock().pop()).collect();
    commit.rows.extend(earlier.iter().map(|key| (key.clone(), None)));
    commit.rows.push((key.clone(), Some("".into())));
    let redeemed = match (catalog.commit(&commit).await?, spent) {
        (CommitOutcome::Conflict, _) => {
            spent.inspect(|spent| spent.lock().extend(earlier));
            return Ok(CommitOutcome::Conflict);
        }
        (CommitOutcome::Committed, Some(spent)) => {
            let found = async {
                anchor.await?;
                find(catalog, &key, rolled_back()).await
            }
            .await;
            spent.lock().push(key);
            found.map(drop)
        }
        (CommitOutcome::Committed, None) => redeem(catalog, key, anchor, rolled_back()).await,
        // A commit with an unknown outcome is known to be durable only after another commit.
        (CommitOutcome::Unknown(problem), _) => redeem(catalog, key, anchor, problem).await,
    };
    Ok(redeemed.map_or_else(CommitOutcome::Unknown, |()| CommitOutcome::Committed))
}

/// Runs `anchor`, then deletes the receipt row. Succeeds only if the receipt existed both before
/// and after the anchor.
async fn redeem(
    catalog: &dyn Catalog,
    key: String,
    anchor: impl Future<Output = Result<(), Problem>>,
    if_absent: Problem,
) -> Result<(), Problem> {
    let expect = vec![(key.clone(), find(catalog, &key, if_absent).await?)];
    let anchored = anchor.await;
    let removal = Commit { expect, rows: vec![(key, None)], ..Commit::default() };
    let was_present = try_commit(catalog, &removal).await;
    anchored?;
    was_present?.then_some(()).ok_or_else(rolled_back)
}

/// Returns the revision of a receipt row, or the error `if_absent`.
async fn find(catalog: &dyn Catalog, key: &str, if_absent: Problem) -> Result<u64, Problem> {
    Ok(catalog.get(&[key.to_owned()]).await?.pop().flatten().ok_or(if_absent)?.revision)
}

fn rolled_back() -> Problem {
    Problem::new(Code::WriteUnknown, "the S3 catalog was rolled back during the request: try again")
}

/// Deletes the receipt rows that interrupted anchored commits left behind.
#[derive(Debug, Default)]
pub struct ReceiptSweeper {
    seen: BTreeSet<String>,
}

impl ReceiptSweeper {
    /// Deletes the receipts that already existed at the previous call. Calls must be further apart
    /// than a request lasts.
    pub async fn sweep(&mut self, catalog: &dyn Catalog) -> Result<(), Problem> {
        let from = RECEIPT_PREFIX.to_owned();
        let to = behind_all(RECEIPT_PREFIX).unwrap_or_default();
        let scan = Scan { from, to, limit: RECEIPTS_PER_SWEEP, ..Scan::default() };
        let keys = catalog.scan(&scan).await?.items.into_iter().filter_map(|item| match item {
            Item::Row(key, _) => Some(key.to_string()),
            Item::Prefix(_) => None,
        });
        let earlier = std::mem::replace(&mut self.seen, keys.collect());
        let rows: Vec<_> =
            earlier.intersection(&self.seen).map(|key| (key.clone(), None)).collect();
        if !rows.is_empty() {
            try_commit(catalog, &Commit { rows, ..Commit::default() }).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use futures_util::FutureExt;

    use super::*;
    use crate::MemoryCatalog;

    fn writing(key: &str, value: Option<&str>) -> Commit {
        Commit { rows: vec![(key.to_owned(), value.map(Into::into))], ..Commit::default() }
    }

    #[tokio::test]
    async fn a_commit_is_acknowledged_only_if_it_is_anchored_and_still_there() {
        let catalog = MemoryCatalog::default();
        let commit = writing("a", Some(""));
        let outcome = commit_anchored(&catalog, &commit, 1, ready(Ok(()))).await;
        assert_eq!(outcome, Ok(CommitOutcome::Committed));

        let unreachable = Problem::new(Code::NotReady, "no volume server");
        let outcome = commit_anchored(&catalog, &commit, 2, ready(Err(unreachable.clone()))).await;
        assert_eq!(outcome, Ok(CommitOutcome::Unknown(unreachable)));
        assert_eq!(catalog.snapshot().len(), 1);

        let loss = writing("#receipt/0000000000000003", None);
        let after_rollback = async { catalog.commit(&loss).await.map(drop) };
        let outcome = commit_anchored(&catalog, &commit, 3, after_rollback).await;
        assert_eq!(outcome, Ok(CommitOutcome::Unknown(rolled_back())));
    }

    #[tokio::test]
    async fn a_spent_receipt_goes_with_the_next_commit_and_a_lost_one_is_noticed() {
        let catalog = MemoryCatalog::default();
        let commit = writing("a", Some(""));
        let spent = Mutex::default();
        for token in 0..3 {
            let outcome =
                commit_anchored_lazily(&catalog, &commit, token, ready(Ok(())), Some(&spent));
            assert_eq!(
                (outcome.await, catalog.snapshot().len()),
                (Ok(CommitOutcome::Committed), 2)
            );
        }
        let loss = writing("#receipt/0000000000000003", None);
        let after_rollback = async { catalog.commit(&loss).await.map(drop) };
        let outcome = commit_anchored_lazily(&catalog, &commit, 3, after_rollback, Some(&spent));
        assert_eq!(outcome.await, Ok(CommitOutcome::Unknown(rolled_back())));
    }

    #[tokio::test]
    async fn the_receipt_of_an_interrupted_request_goes_with_the_second_sweep() {
        let catalog = MemoryCatalog::default();
        let mut sweeper = ReceiptSweeper::default();
        let commit = writing("a", Some(""));
        assert_eq!(commit_anchored(&catalog, &commit, 1, pending()).now_or_never(), None);
        for rows in [2, 1] {
            sweeper.sweep(&catalog).await.unwrap();
            assert_eq!(catalog.snapshot().len(), rows);
        }
    }
}
