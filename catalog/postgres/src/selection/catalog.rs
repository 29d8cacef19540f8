//! The catalog of a gateway or a command. Every call goes to the cluster's current back end, or fails.

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering},
};

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, Item, Page, Problem, Row, RowsAndPages,
    Scan,
    lineage::{SharedRounds, commit_anchored_lazily, is_renewal},
    placement::{self, paused},
};
use dulse_shared::{
    id::ClusterId,
    wire::{Lineage, OUTDATED_KEY, S3Status},
};
use futures_util::{
    StreamExt, TryStreamExt,
    future::{BoxFuture, ready},
};
use parking_lot::Mutex;

use super::{
    refusal,
    selector::{SelectedBackend, Selector, explain},
};
use crate::Database;

/// The key of a row that is written only to wait for the database's standby.
const BARRIER_KEY: &str = "#barrier";

/// The embedded catalog or a database, whichever is the cluster's current one.
///
/// While a database is current, the masters keep only the placement row and the S3 status that they
/// show.
pub struct SelectedCatalog {
    pub(crate) selector: Selector,
    /// Whether a commit was sent since the catalog was last anchored for rollback detection.
    has_written: AtomicBool,
    deletion_anchors: SharedRounds,
    commit_anchors: SharedRounds,
    first_anchors: SharedRounds,
    spent_receipts: Mutex<Vec<String>>,
}

impl SelectedCatalog {
    /// Creates the catalog without contacting either back end. Without a `database`, only the
    /// masters' embedded catalog can be selected.
    pub fn new(masters: Arc<dyn Catalog>, database: Option<Arc<dyn Database>>) -> Self {
        Self {
            selector: Selector::new(masters, database),
            has_written: AtomicBool::new(false),
            deletion_anchors: SharedRounds::default(),
            commit_anchors: SharedRounds::default(),
            first_anchors: SharedRounds::default(),
            spent_receipts: Mutex::default(),
        }
    }

    /// Makes calls fail after a migration, instead of following it to the new back end. A migration
    /// changes every revision, so work that compares the revisions of two passes would see every
    /// row as changed.
    pub fn pinned(mut self) -> Self {
        self.selector.pinned = Some(OnceLock::new());
        self
    }

    /// Asks the masters again whether the back end is current, and checks for a rollback.
    /// Afterwards, a rollback that loses any commit already sent through this catalog will be
    /// detected.
    pub async fn verify(&self) -> Result<(), Problem> {
        self.verify_showing_pause().await.map_err(refusal::for_callers)
    }

    /// Like [`Self::verify`], but a pause that lasts too long keeps the code [`placement::PAUSED`].
    pub(super) async fn verify_showing_pause(&self) -> Result<(), Problem> {
        let has_written = self.has_written.swap(false, Ordering::Relaxed);
        let verified = self.selector.waiting_out_pauses(|| self.selector.verify(has_written)).await;
        self.has_written.fetch_or(has_written && verified.is_err(), Ordering::Relaxed);
        verified.map(drop)
    }

    /// Makes the next `verify` anchor the database, so that a rollback to an earlier time is
    /// detected.
    pub(super) fn request_anchor(&self) {
        self.has_written.store(true, Ordering::Relaxed);
    }

    /// Returns the selected back end, for direct access to the rows that describe the back end
    /// itself.
    pub(super) async fn backend(&self) -> Result<&dyn Catalog, Problem> {
        let selection = self.selector.selected().await.map_err(refusal::for_callers)?;
        Ok(self.selector.backend(selection))
    }

    async fn refresh(&self, selection: SelectedBackend) -> Result<SelectedBackend, Problem> {
        Ok(Box::pin(self.selector.read(selection, &[])).await?.1)
    }

    /// Makes the masters check for a rollback against the volume servers, or fails. Reading the
    /// outdated marker triggers that check.
    async fn anchor_masters(&self) -> Result<(), Problem> {
        self.selector.masters.get(&[OUTDATED_KEY.to_owned()]).await.map(drop)
    }

    /// Anchors the catalog for rollback detection, and fails while writes are paused. This runs
    /// when the outdated marker is read, which workers do before each round of deletions.
    async fn prepare_deletions(&self) -> Result<(), Problem> {
        let round = async {
            if self.selector.database.is_some() {
                self.anchor_masters().await?;
            }
            // While writes are paused, downloads cannot renew their holds.
            self.selector.verify(true).await?.require_writable()
        };
        self.deletion_anchors.run(round).await
    }

    /// Anchors the database and the masters, so that a rollback that loses any earlier commit is
    /// detected.
    async fn anchor_commits(&self) -> Result<(), Problem> {
        let round = async {
            match self.selector.backends(self.selector.selected().await?) {
                Some(backends) => backends.anchor_database().await,
                None => Ok(()),
            }
        };
        self.commit_anchors.run(round).await?;
        self.anchor_masters().await
    }

    /// Anchors the database if this process has not done so yet. That must precede any write,
    /// because a cloned cluster is indistinguishable from its original until one of them anchors.
    async fn anchor_before_first_write(&self, selection: SelectedBackend) -> Result<(), Problem> {
        if selection.binding.is_none() || self.selector.has_anchored() {
            return Ok(());
        }
        let round = async { self.selector.verify(true).await?.require_writable() };
        Box::pin(self.first_anchors.run(round)).await
    }

    /// Commits to the selected back end, conditional on its placement row. A conflict is reported
    /// only if the caller's own conditions failed.
    async fn commit_guarded(&self, commit: &Commit) -> Result<CommitOutcome, Problem> {
        let mut selection = self.selector.selected().await?;
        loop {
            if !commit.rows.is_empty() {
                selection.require_writable()?;
                self.anchor_before_first_write(selection).await?;
            }
            let mut guarded = commit.clone();
            guarded.expect.push(selection.placement.condition());
            let outcome = self.selector.backend(selection).commit(&guarded).await;
            if outcome != Ok(CommitOutcome::Conflict) {
                let needs_anchor = !commit.rows.is_empty() && !is_renewal(commit);
                self.has_written.fetch_or(needs_anchor, Ordering::Relaxed);
                return outcome.map_err(|problem| explain(selection, problem));
            }
            let current = self.refresh(selection).await?;
            if std::mem::replace(&mut selection, current) == current {
                return outcome;
            }
        }
    }

    /// Starts an export, and retries unless the same back end was current both before and after the
    /// start.
    async fn export_guarded<'a>(
        &'a self,
        start: &(dyn Fn(&'a dyn Catalog) -> BoxFuture<'a, Result<Export, Problem>> + Sync),
    ) -> Result<Export, Problem> {
        let attempt = || async {
            let before = self.selector.verify(false).await?;
            let rows = start(self.selector.backend(before)).await?;
            if self.refresh(before).await? == before { Ok(rows) } else { Err(paused()) }
        };
        self.selector.following(attempt).await
    }

    /// Whether a call concerns only the S3 status row. The masters show the status, so they keep
    /// that row even while a database has the others.
    fn is_for_masters<'a>(&self, mut keys: impl ExactSizeIterator<Item = &'a String>) -> bool {
        self.selector.database.is_some() && keys.len() == 1 && keys.all(|key| key == S3Status::KEY)
    }
}

impl Catalog for SelectedCatalog {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        if self.is_for_masters(keys.iter()) {
            return self.selector.masters.get(keys);
        }
        Box::pin(self.selector.following(move || async move {
            if keys.iter().any(|key| key == OUTDATED_KEY) {
                Box::pin(self.prepare_deletions()).await?;
            }
            Ok(self.selector.read(self.selector.selected().await?, keys).await?.0)
        }))
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        // An empty scan asks for the leader's clock.
        if scan.limit == 0 {
            return self.selector.masters.scan(scan);
        }
        Box::pin(self.selector.following(move || async move {
            if scan.from == OUTDATED_KEY {
                self.selector.verify(false).await?;
            }
            let selection = self.selector.selected().await?;
            let page = self.selector.backend(selection).scan(scan).await;
            let mut page = page.map_err(|problem| explain(selection, problem))?;
            self.refresh(selection).await?;
            // Hide the back end's own rows, such as its change log, unless the scan covers only
            // those.
            if !(is_placement_row(&scan.from) && is_placement_row(&scan.to)) {
                page.items
                    .retain(|item| !matches!(item, Item::Row(key, _) if is_placement_row(key)));
            }
            Ok(page)
        }))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        if self.is_for_masters(commit.rows.iter().map(|(key, _)| key)) {
            self.selector.masters.commit(commit)
        } else {
            Box::pin(self.selector.following(move || self.commit_guarded(commit)))
        }
    }

    fn commit_anchored<'a>(
        &'a self,
        commit: &'a Commit,
    ) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async move {
            let anchor = self.selector.following(|| self.anchor_commits());
            let token = Lineage::random_token();
            let before = self.selector.following(|| self.selector.selected()).await?.database();
            let spent = Some(&self.spent_receipts);
            let outcome = commit_anchored_lazily(self, commit, token, anchor, spent).await?;
            // A migration does not copy the commit's receipt row, whose absence would look like a
            // rollback.
            let has_moved = self.selector.known().is_some_and(|now| now.database() != before);
            Ok(match outcome {
                CommitOutcome::Unknown(_) if has_moved => {
                    CommitOutcome::Unknown(refusal::has_moved_during_request())
                }
                outcome => outcome,
            })
        })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async {
            let rows = self.export_guarded(&|backend| backend.export()).await?;
            Ok(rows.try_filter(|(key, _)| ready(!is_placement_row(key))).boxed())
        })
    }

    fn logs_changes(&self) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(async { self.backend().await?.logs_changes().await })
    }

    fn export_changes(&self, since: Option<u64>) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async move { self.export_guarded(&|backend| backend.export_changes(since)).await })
    }

    /// Does not verify the placement row. The caller reads its slot in the change log instead, which
    /// a migration deletes when it retires the back end.
    fn read_together<'a>(
        &'a self,
        keys: &'a [String],
        scans: &'a [Scan],
    ) -> BoxFuture<'a, Result<Option<RowsAndPages>, Problem>> {
        Box::pin(async { self.backend().await?.read_together(keys, scans).await })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.selector.masters.feature_level()
    }

    fn cluster_id(&self) -> BoxFuture<'_, Result<ClusterId, Problem>> {
        self.selector.masters.cluster_id()
    }

    /// Commits a barrier row and returns whether that succeeded. The standby receives the WAL in
    /// order, so a commit that waits for it makes all earlier ones durable too.
    fn confirm_durable(&self, expect: Vec<(String, u64)>) -> BoxFuture<'_, bool> {
        let rows = vec![(BARRIER_KEY.to_owned(), Some("".into()))];
        let barrier = Commit { expect, rows, ..Commit::default() };
        Box::pin(async move {
            self.selector.database.is_none()
                || self.commit(&barrier).await == Ok(CommitOutcome::Committed)
        })
    }

    fn check_writable(&self) -> Result<(), Problem> {
        let writable = self.selector.known().map_or(Ok(()), SelectedBackend::require_writable);
        if writable.is_err() && self.selector.pause.is_too_long() {
            writable.map_err(refusal::for_callers)
        } else {
            Ok(())
        }
    }
}

fn is_placement_row(key: &str) -> bool {
    key.starts_with(placement::PREFIX)
}
