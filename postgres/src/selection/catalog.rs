//! The configured catalog of a gateway or a command, usable only while it is the cluster's current one.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, Page, Problem, Row, Scan,
    lineage::{SharedRounds, commit_anchored},
    placement::{self, PLACEMENT_KEY, State},
};
use dulse_shared::{
    id::ClusterId,
    wire::{Code, Lineage, OUTDATED_KEY, S3Status},
};
use futures_util::{
    StreamExt, TryStreamExt,
    future::{BoxFuture, ready},
};
use parking_lot::RwLock;

use super::{
    binding::Binding,
    lineage::{Backends, has_lineages},
    placement::Recorded,
    refusal,
};
use crate::Database;

/// A row that is written only to wait for the standby.
const BARRIER_KEY: &str = "#barrier";

/// The embedded catalog or a database, whose every call fails unless it is the cluster's current one.
///
/// With a database, the masters keep only the placement and the status that they show.
pub struct SelectedCatalog {
    pub(super) masters: Arc<dyn Catalog>,
    pub(super) database: Option<Arc<dyn Database>>,
    /// None until the masters have named the database, and after they named another.
    binding: RwLock<Option<Binding>>,
    /// The placement row as it was last admitted.
    admitted: RwLock<Option<Recorded>>,
    /// Whether a commit was sent since the last anchor.
    has_written: AtomicBool,
    /// Whether the cluster is known to be at a level that has lineages.
    has_lineages: AtomicBool,
    /// Whether the database was anchored since it was last refused.
    has_anchored: AtomicBool,
    anchors: SharedRounds,
    first_anchors: SharedRounds,
}

impl SelectedCatalog {
    /// Without a `database`, the masters' embedded catalog is selected. Nothing is called yet.
    pub fn new(masters: Arc<dyn Catalog>, database: Option<Arc<dyn Database>>) -> Self {
        Self {
            masters,
            database,
            binding: RwLock::default(),
            admitted: RwLock::default(),
            has_written: AtomicBool::new(false),
            has_lineages: AtomicBool::new(false),
            has_anchored: AtomicBool::new(false),
            anchors: SharedRounds::default(),
            first_anchors: SharedRounds::default(),
        }
    }

    /// Asks the masters again whether the back end is current, and looks for a rollback. If this catalog
    /// has sent commits, a later loss of them will be detected.
    pub async fn verify(&self) -> Result<(), Problem> {
        let has_written = self.has_written.swap(false, Ordering::Relaxed);
        let verified = self.verify_with(has_written).await;
        self.has_written.fetch_or(has_written && verified.is_err(), Ordering::Relaxed);
        verified.map(drop)
    }

    /// Makes the next verification anchor a database.
    pub(super) fn request_anchor(&self) {
        self.has_written.store(true, Ordering::Relaxed);
    }

    async fn verify_with(&self, anchors: bool) -> Result<Recorded, Problem> {
        let Some(database) = self.database.as_deref() else { return self.refresh().await };
        self.verify_database(database, anchors).await.inspect_err(|problem| {
            // If the masters are merely unavailable, the last known binding remains valid.
            if problem.code == refusal::REFUSED {
                *self.binding.write() = None;
                self.has_anchored.store(false, Ordering::Relaxed);
            }
        })
    }

    async fn verify_database(
        &self,
        database: &dyn Database,
        anchors: bool,
    ) -> Result<Recorded, Problem> {
        let binding = Binding::read(&*self.masters, database).await?;
        // Otherwise calls would go on with a database that the masters no longer name.
        self.binding.write().take_if(|known| known.database != binding.database);
        let found = Recorded::read(database).await?;
        let state = binding.admit(found)?;
        let backends =
            Backends { masters: (&*self.masters, binding.masters), database: (database, found) };
        if anchors && state == State::Current {
            backends.anchor().await?;
            self.has_anchored.store(true, Ordering::Relaxed);
        } else {
            backends.verify().await?;
        }
        self.upgrade_schema().await;
        (*self.binding.write(), *self.admitted.write()) = (Some(binding), Some(found));
        Ok(found)
    }

    /// Only after the database was verified to be this cluster's.
    async fn upgrade_schema(&self) {
        if let Some(database) = &self.database {
            database.upgrade_schema(&*self.masters).await;
        }
    }

    /// The selected back end. A database is verified before its first use.
    pub(super) async fn backend(&self) -> Result<&dyn Catalog, Problem> {
        let Some(database) = self.database.as_deref() else { return Ok(&*self.masters) };
        if self.binding.read().is_none() {
            Box::pin(self.verify_with(false)).await?;
        }
        Ok(database)
    }

    /// Reads rows together with the placement, and admits it.
    async fn read(&self, keys: &[String]) -> Result<(Vec<Option<Row>>, Recorded), Problem> {
        let keys: Vec<String> = keys.iter().cloned().chain([PLACEMENT_KEY.to_owned()]).collect();
        let mut rows =
            self.backend().await?.get(&keys).await.map_err(|problem| self.explain(problem))?;
        let row = rows.pop().flatten();
        let (revision, known) = (row.as_ref().map_or(0, |row| row.revision), *self.admitted.read());
        let found = match known.filter(|known| known.revision == revision) {
            Some(known) => known,
            None => Recorded::of(row.as_ref())?,
        };
        let admitted = self.admit(found).map(|()| found);
        if admitted.as_ref().ok() != known.as_ref() {
            *self.admitted.write() = admitted.as_ref().ok().copied();
        }
        Ok((rows, admitted?))
    }

    fn admit(&self, found: Recorded) -> Result<(), Problem> {
        match (&self.database, *self.binding.read()) {
            (None, _) if found.database_in_use().is_some() => Err(refusal::needs_url()),
            (None, _) => Ok(()),
            (Some(_), Some(binding)) => binding.admit(found).map(drop),
            (Some(_), None) => Err(refusal::is_not_current()),
        }
    }

    fn explain(&self, problem: Problem) -> Problem {
        match problem.code {
            Code::NotFound if self.database.is_some() => refusal::is_empty(),
            _ => problem,
        }
    }

    async fn refresh(&self) -> Result<Recorded, Problem> {
        Ok(Box::pin(self.read(&[])).await?.1)
    }

    /// Workers read the marker of an outdated catalog before each round of deletions.
    async fn prepare_deletions(&self) -> Result<(), Problem> {
        let round = async {
            if self.database.is_some() {
                // This read makes the masters check for a rollback against the volume servers, or fail.
                self.masters.get(&[OUTDATED_KEY.to_owned()]).await?;
            }
            // While a migration runs, downloads cannot renew their holds.
            require_writable(self.verify_with(true).await?)
        };
        self.anchors.run(round).await
    }

    /// A clone and its original are the same until one of them anchors, so that must precede any write.
    async fn anchor_before_first_write(&self) -> Result<(), Problem> {
        if self.database.is_none() || self.has_anchored.load(Ordering::Relaxed) {
            return Ok(());
        }
        let round = async { require_writable(self.verify_with(true).await?) };
        Box::pin(self.first_anchors.run(round)).await
    }

    /// A conflict is reported only if the caller's own conditions failed.
    async fn commit_guarded(&self, commit: &Commit) -> Result<CommitOutcome, Problem> {
        let backend = self.backend().await?;
        let known = self.admitted.read().filter(|known| require_writable(*known).is_ok());
        let mut placement = match known {
            Some(known) => known,
            None => self.refresh().await?,
        };
        loop {
            if !commit.rows.is_empty() {
                require_writable(placement)?;
                self.anchor_before_first_write().await?;
            }
            let mut guarded = commit.clone();
            guarded.expect.push(placement.condition());
            let outcome = backend.commit(&guarded).await;
            if outcome != Ok(CommitOutcome::Conflict) {
                self.has_written.fetch_or(!commit.rows.is_empty(), Ordering::Relaxed);
                return outcome.map_err(|problem| self.explain(problem));
            }
            let used = std::mem::replace(&mut placement, self.refresh().await?);
            if used == placement {
                return outcome;
            }
        }
    }

    /// The masters show the status, so they keep it even while a database has the other rows.
    fn is_for_masters<'a>(&self, mut keys: impl ExactSizeIterator<Item = &'a String>) -> bool {
        self.database.is_some() && keys.len() == 1 && keys.all(|key| key == S3Status::KEY)
    }
}

fn require_writable(placement: Recorded) -> Result<(), Problem> {
    match placement.state() {
        Some(State::Frozen) => Err(refusal::is_migrating()),
        _ => Ok(()),
    }
}

impl Catalog for SelectedCatalog {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        if self.is_for_masters(keys.iter()) {
            return self.masters.get(keys);
        }
        Box::pin(async move {
            if keys.iter().any(|key| key == OUTDATED_KEY) {
                Box::pin(self.prepare_deletions()).await?;
            }
            Ok(self.read(keys).await?.0)
        })
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        // An empty scan asks for the leader's clock.
        if scan.limit == 0 {
            return self.masters.scan(scan);
        }
        Box::pin(async move {
            if scan.from == OUTDATED_KEY {
                self.verify_with(false).await?;
            }
            let mut page =
                self.backend().await?.scan(scan).await.map_err(|problem| self.explain(problem))?;
            self.refresh().await?;
            page.items.retain(
                |item| !matches!(item, dulse_catalog::Item::Row(key, _) if is_placement_row(key)),
            );
            Ok(page)
        })
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        match self.is_for_masters(commit.rows.iter().map(|(key, _)| key)) {
            true => self.masters.commit(commit),
            false => Box::pin(self.commit_guarded(commit)),
        }
    }

    fn commit_anchored<'a>(
        &'a self,
        commit: &'a Commit,
    ) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async move {
            if !self.has_lineages.load(Ordering::Relaxed) && !has_lineages(&*self.masters).await? {
                return self.commit(commit).await;
            }
            self.has_lineages.store(true, Ordering::Relaxed);
            let anchor = async { self.get(&[OUTDATED_KEY.to_owned()]).await.map(drop) };
            commit_anchored(self, commit, Lineage::random_token(), anchor).await
        })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async {
            let before = self.verify_with(false).await?;
            let rows = self.backend().await?.export().await?;
            if self.refresh().await? != before {
                return Err(refusal::is_migrating());
            }
            Ok(rows.try_filter(|(key, _)| ready(!is_placement_row(key))).boxed())
        })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        self.masters.feature_level()
    }

    fn cluster_id(&self) -> BoxFuture<'_, Result<ClusterId, Problem>> {
        self.masters.cluster_id()
    }

    /// The standby receives the WAL in order, so a commit that waits for it makes all earlier ones durable too.
    fn confirm_durable(&self, expect: Vec<(String, u64)>) -> BoxFuture<'_, bool> {
        let rows = vec![(BARRIER_KEY.to_owned(), Some("".into()))];
        let barrier = Commit { expect, rows, ..Commit::default() };
        Box::pin(async move {
            self.database.is_none()
                || self.commit_guarded(&barrier).await == Ok(CommitOutcome::Committed)
        })
    }

    fn check_writable(&self) -> Result<(), Problem> {
        self.admitted.read().map_or(Ok(()), require_writable)
    }
}

fn is_placement_row(key: &str) -> bool {
    key.starts_with(placement::PREFIX)
}
