//! A back end in memory that can fail and be rolled back, and a cluster of two.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicI64, AtomicU32, Ordering},
    },
    time::Duration,
};

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, Page, Problem, Row, Scan,
    changes::LoggedCatalog,
};
use dulse_shared::{
    id::ClusterId,
    wire::{Code, OUTDATED_KEY},
};
use futures_util::future::BoxFuture;

use crate::{Database, Migration, SelectedCatalog, selection::is_local};

pub(super) type Rows = BTreeMap<String, String>;

pub(super) struct Backend {
    pub(super) rows: LoggedCatalog,
    cluster: ClusterId,
    level: AtomicU32,
    logs_changes: AtomicBool,
    /// The number of calls that succeed before all fail. The first failing commit is still applied.
    calls_left: Arc<AtomicI64>,
}

impl Backend {
    fn count_call(&self) -> Result<(), Problem> {
        match self.calls_left.fetch_sub(1, Ordering::Relaxed) {
            1.. => Ok(()),
            // A non-retryable code, to simulate a killed caller.
            _ => Err(Problem::new(Code::BadRequest, "interrupted")),
        }
    }

    pub(super) fn all(&self) -> Rows {
        let rows = self.rows.rows.snapshot().into_iter();
        rows.map(|(key, row)| (key.to_string(), row.value.to_string())).collect()
    }

    pub(super) fn data(&self) -> Rows {
        self.all().into_iter().filter(|(key, _)| !is_local(key)).collect()
    }

    /// Replaces all rows, as the restore of a database does.
    pub(super) async fn restore(&self, rows: &Rows) {
        let old = self.all().into_keys().map(|key| (key, None));
        let new = rows.iter().map(|(key, value)| (key.clone(), Some(value.as_str().into())));
        let commit = Commit { rows: old.chain(new).collect(), ..Commit::default() };
        assert_eq!(self.rows.rows.commit(&commit).await, Ok(CommitOutcome::Committed));
    }
}

impl Catalog for Backend {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        Box::pin(async {
            tokio::task::yield_now().await;
            self.count_call()?;
            self.rows.get(keys).await
        })
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        Box::pin(async {
            self.count_call()?;
            self.rows.scan(scan).await
        })
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async {
            tokio::task::yield_now().await;
            let is_applied = self.calls_left.load(Ordering::Relaxed) == 0;
            match self.count_call() {
                Ok(()) => self.rows.commit(commit).await,
                Err(problem) if is_applied => {
                    self.rows.commit(commit).await.map(|_| CommitOutcome::Unknown(problem))
                }
                Err(problem) => Err(problem),
            }
        })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.export_changes(None)
    }

    fn logs_changes(&self) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(async { Ok(self.logs_changes.load(Ordering::Relaxed)) })
    }

    fn export_changes(&self, since: Option<u64>) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async move {
            self.count_call()?;
            self.rows.export_changes(since).await
        })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async { Ok(FeatureLevel(self.level.load(Ordering::Relaxed))) })
    }

    fn cluster_id(&self) -> BoxFuture<'_, Result<ClusterId, Problem>> {
        Box::pin(async { Ok(self.cluster) })
    }
}

impl Database for Backend {
    fn create_schema(&self) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async { self.count_call() })
    }
}

pub(super) struct Cluster {
    pub(super) masters: Arc<Backend>,
    pub(super) database: Arc<Backend>,
}

impl Cluster {
    pub(super) fn new() -> Self {
        Self::with_id(ClusterId::random())
    }

    pub(super) fn with_id(cluster: ClusterId) -> Self {
        let calls_left = Arc::new(AtomicI64::new(i64::MAX));
        let backend = || {
            Arc::new(Backend {
                rows: LoggedCatalog::default(),
                cluster,
                level: AtomicU32::new(FeatureLevel::HIGHEST.0),
                logs_changes: AtomicBool::new(true),
                calls_left: calls_left.clone(),
            })
        };
        Self { masters: backend(), database: backend() }
    }

    /// A copy of the masters that uses the same database.
    pub(super) async fn clone_masters(&self) -> Self {
        let clone = Self { database: self.database.clone(), ..Self::with_id(self.masters.cluster) };
        clone.masters.restore(&self.masters.all()).await;
        clone
    }

    pub(super) fn set_level(&self, level: FeatureLevel) {
        self.masters.level.store(level.0, Ordering::Relaxed);
    }

    /// Without a change log, the back ends are like a database of an old schema.
    pub(super) fn set_change_log(&self, logs_changes: bool) {
        self.masters.logs_changes.store(logs_changes, Ordering::Relaxed);
        self.database.logs_changes.store(logs_changes, Ordering::Relaxed);
    }

    pub(super) fn fail_after(&self, calls: i64) {
        self.masters.calls_left.store(calls, Ordering::Relaxed);
    }

    pub(super) fn without_url(&self) -> SelectedCatalog {
        impatient(SelectedCatalog::new(self.masters.clone(), None))
    }

    pub(super) fn with_url(&self) -> SelectedCatalog {
        impatient(self.taking_over_after(Duration::MAX))
    }

    /// A gateway with the URL that waits for the end of a pause.
    pub(super) fn taking_over_after(&self, takeover: Duration) -> SelectedCatalog {
        let mut gateway = SelectedCatalog::new(self.masters.clone(), Some(self.database.clone()));
        gateway.selector.pause.takeover = takeover;
        gateway
    }

    pub(super) fn migration(&self) -> Migration {
        Migration::new(self.masters.clone(), Some(self.database.clone()))
    }
}

/// Its writes fail during a pause, instead of waiting.
fn impatient(mut gateway: SelectedCatalog) -> SelectedCatalog {
    (gateway.selector.pause.takeover, gateway.selector.pause.limit) =
        (Duration::MAX, Duration::ZERO);
    gateway
}

pub(super) fn writing(key: &str, value: Option<&str>) -> Commit {
    Commit { rows: vec![(key.to_owned(), value.map(Into::into))], ..Commit::default() }
}

pub(super) async fn put(catalog: &dyn Catalog, key: &str, value: &str) -> Result<(), Problem> {
    assert_eq!(catalog.commit(&writing(key, Some(value))).await?, CommitOutcome::Committed);
    Ok(())
}

pub(super) async fn value(catalog: &dyn Catalog, key: &str) -> Result<Option<String>, Problem> {
    Ok(catalog.get(&[key.to_owned()]).await?.pop().flatten().map(|row| row.value.to_string()))
}

/// What the garbage collector asks before it deletes.
pub(super) async fn may_delete(catalog: &dyn Catalog) -> bool {
    value(catalog, OUTDATED_KEY).await == Ok(None)
}

/// Every kind of call fails with this text.
pub(super) async fn assert_refused(catalog: &dyn Catalog, reason: &str) {
    let scan = Scan { from: "a".into(), to: "z".into(), limit: 10, ..Scan::default() };
    let errors = [
        catalog.commit(&writing("refused", Some(""))).await.err(),
        catalog.get(&[]).await.err(),
        catalog.scan(&scan).await.err(),
        catalog.export().await.err(),
        value(catalog, OUTDATED_KEY).await.err(),
    ];
    for error in errors {
        assert!(error.as_ref().is_some_and(|error| error.message.contains(reason)), "{error:?}");
    }
}
