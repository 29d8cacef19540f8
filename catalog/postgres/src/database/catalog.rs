//! The entry points of the database back end. Concurrent lookups share a transaction, and so do
//! concurrent commits.

use std::{sync::Arc, time::Duration};

use dulse_catalog::{
    Catalog, Commit, CommitOutcome, Export, FeatureLevel, Page, Problem, Row, RowsAndPages, Scan,
    counter, protocol::unknown_outcome,
};
use dulse_shared::{
    net::{
        batcher::{BatchError, Batcher, Limits},
        tasks::Tasks,
    },
    wire::Code,
};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{
    commit::{Committer, Outcome},
    connector::Reload,
    engine::Engine,
    export::export,
    failure::{Failure, Retries, unavailable},
    pool::Pool,
    protocol::Protocol,
    read, schema,
    timeouts::{NO_RESPONSE, with_timeout},
    url::DatabaseUrl,
};

/// The timeout for a call, including queueing and retries.
const CALL_LIMIT: Duration = Duration::from_secs(15);
/// The delay between repeatedly failing schema upgrades. While a dump holds the table, each attempt
/// briefly blocks all gateways.
const UPGRADE_RETRY_INTERVAL: Duration = Duration::from_secs(if cfg!(test) { 0 } else { 15 });
/// The size limit of a commit's keys and values. It equals the masters' limit, so that every row can be migrated.
const MAX_COMMIT_BYTES: usize = 128 << 10;
/// The limits for batching lookups. A lookup's weight is its number of keys.
const LOOKUP_LIMITS: Limits =
    Limits { queued: 8_192, batch_weight: 1_024, in_flight: 3, patience: Duration::from_millis(1) };
/// The limits for batching commits. A commit's weight is its size in bytes. Only one batch is in
/// flight, because a gateway's own transactions would conflict with each other.
const COMMIT_LIMITS: Limits = Limits {
    queued: 4_096,
    batch_weight: 512 << 10,
    in_flight: 1,
    patience: Duration::from_millis(2),
};

/// A catalog back end whose schema must be created before use.
pub trait Database: Catalog {
    /// Creates the schema unless it exists. Until then, calls fail with [`Code::NotFound`].
    fn create_schema(&self) -> BoxFuture<'_, Result<(), Problem>>;

    /// Upgrades to the newest schema. Older gateways cannot use the database afterwards, so call
    /// this only if it is known to belong to this cluster.
    /// A failure is logged, and changes nothing.
    fn upgrade_schema(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Why the last upgrade of the schema failed, if it did.
    fn upgrade_error(&self) -> Option<Problem> {
        None
    }
}

/// The catalog in a PostgreSQL table. This type does not check which cluster owns the table, so
/// gateways use it through [`crate::SelectedCatalog`].
pub struct PostgresCatalog {
    pool: Pool,
    lookups: Batcher<Vec<String>, Result<Vec<Option<Row>>, Problem>>,
    commits: Batcher<Commit, Outcome>,
    /// The earliest time for the next schema upgrade. The lock is held during an upgrade.
    next_upgrade: tokio::sync::Mutex<Instant>,
    /// The last upgrade error, so that a repeated one is logged only once.
    upgrade_error: Mutex<Option<Problem>>,
}

impl PostgresCatalog {
    /// Creates a catalog that connects on first use, and reconnects after every failure. Fails if a
    /// certificate cannot be read.
    pub fn new(url: DatabaseUrl) -> Result<Self, String> {
        Self::open(url, None)
    }

    /// Like [`Self::new`], but calls `reload` for each new connection, so that credentials can change. A URL
    /// that cannot be read or that names another database is logged, and the previous one is used.
    pub fn with_reload(
        url: DatabaseUrl,
        reload: impl Fn() -> Result<DatabaseUrl, String> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        Self::open(url, Some(Box::new(reload)))
    }

    fn open(url: DatabaseUrl, reload: Option<Box<Reload>>) -> Result<Self, String> {
        let pool = Pool::new(url, reload)?;
        let tasks = Tasks::new();
        let for_lookups = pool.clone();
        let committer = Arc::new(Committer::new(pool.clone()));
        let look_up = move |lookups: Vec<Vec<String>>| {
            let pool = for_lookups.clone();
            async move {
                match read::lookups(&pool, &lookups).await {
                    Ok(rows) => rows.into_iter().map(Ok).collect(),
                    Err(problem) if problem.code == Code::Corrupt => {
                        one_by_one(&pool, lookups).await
                    }
                    Err(problem) => vec![Err(problem); lookups.len()],
                }
            }
        };
        let apply = move |commits: Vec<Commit>| {
            let committer = committer.clone();
            async move { committer.apply(&commits).await }
        };
        Ok(Self {
            pool,
            lookups: Batcher::new(LOOKUP_LIMITS, &tasks, look_up),
            commits: Batcher::new(COMMIT_LIMITS, &tasks, apply),
            next_upgrade: Instant::now().into(),
            upgrade_error: Mutex::default(),
        })
    }

    async fn kind(&self) -> Result<(Protocol, Engine), Failure> {
        let lease = self.pool.lease().await?;
        let kind = (lease.protocol, lease.engine);
        lease.finish(Ok(kind))
    }

    pub(crate) async fn upgrade(&self, to: Protocol) -> Result<(), Problem> {
        let (from, engine) = self.kind().await?;
        if to <= from || engine != Engine::Postgres {
            return Ok(());
        }
        let lease = self.pool.lease().await?;
        let upgraded = with_timeout(schema::upgrade(&lease, from, to)).await;
        match lease.finish(upgraded) {
            Ok(()) => tracing::info!(
                "S3: the catalog's database now has schema version {}",
                to.schema_version()
            ),
            // Another process upgraded it first.
            Err(Failure::SchemaChanged(_)) => {}
            Err(failure) => return Err(failure.into()),
        }
        self.pool.close_idle();
        Ok(())
    }

    /// Runs statements that need no tables.
    pub(super) async fn execute(&self, sql: &str) -> Result<(), Failure> {
        let connection = self.pool.connect().await?;
        with_timeout(async { Ok(connection.execute(sql).await.map(drop)?) }).await
    }

    #[cfg(test)]
    pub(crate) async fn connect(&self) -> super::connection::Connection {
        self.pool.connect().await.unwrap()
    }
}

/// Runs each lookup in its own transaction, so that a corrupt row fails only the lookups that ask
/// for it.
async fn one_by_one(
    pool: &Pool,
    lookups: Vec<Vec<String>>,
) -> Vec<Result<Vec<Option<Row>>, Problem>> {
    let mut results = Vec::new();
    for keys in lookups {
        results.push(read::lookups(pool, &[keys]).await.map(|rows| rows.concat()));
    }
    results
}

async fn within_limit<T>(read: impl Future<Output = Result<T, Problem>>) -> Result<T, Problem> {
    timeout(CALL_LIMIT, read).await.unwrap_or_else(|_| Err(unavailable(NO_RESPONSE)))
}

fn overloaded() -> Problem {
    Problem::new(
        Code::Overloaded,
        "too many requests wait for the S3 catalog's database: try again",
    )
}

/// Returns the size of a commit, or an error if the back end cannot store it.
fn validated_size(Commit { expect, expect_none, rows }: &Commit) -> Result<usize, Problem> {
    if rows.iter().any(|(key, _)| counter::is_counter(key) && key.contains('\0')) {
        return Err(Problem::new(Code::Internal, "the key of a counter must not contain NUL"));
    }
    let conditions = expect.iter().map(|(key, _)| key.len());
    let gaps = expect_none.iter().map(|(from, to)| from.len() + to.len());
    let writes = rows.iter().map(|(key, value)| key.len() + value.as_deref().map_or(0, str::len));
    match conditions.chain(gaps).chain(writes).sum() {
        bytes @ ..=MAX_COMMIT_BYTES => Ok(bytes),
        _ => Err(Problem::new(
            Code::TooLarge,
            "the S3 catalog transaction exceeds the size limit: change fewer objects per request",
        )),
    }
}

impl Catalog for PostgresCatalog {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        Box::pin(within_limit(async {
            self.lookups.call(keys.to_vec(), keys.len()).await.map_err(|error| match error {
                BatchError::Full => overloaded(),
                BatchError::Aborted => unavailable(error),
            })?
        }))
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        Box::pin(within_limit(read::scan(&self.pool, scan)))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async {
            let bytes = validated_size(commit)?;
            match timeout(CALL_LIMIT, self.commits.call(commit.clone(), bytes)).await {
                Ok(Ok(outcome)) => outcome,
                Ok(Err(BatchError::Full)) => Err(overloaded()),
                Ok(Err(error @ BatchError::Aborted)) => {
                    Ok(CommitOutcome::Unknown(unknown_outcome(error)))
                }
                Err(_) => Ok(CommitOutcome::Unknown(unknown_outcome(unavailable(NO_RESPONSE)))),
            }
        })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        self.export_changes(None)
    }

    fn logs_changes(&self) -> BoxFuture<'_, Result<bool, Problem>> {
        Box::pin(within_limit(async { Ok(self.kind().await?.0.logs_changes()) }))
    }

    fn export_changes(&self, since: Option<u64>) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(export(&self.pool, since))
    }

    /// Limits each attempt but not the whole call, so that a backup goes on after it was suspended.
    fn read_together<'a>(
        &'a self,
        keys: &'a [String],
        scans: &'a [Scan],
    ) -> BoxFuture<'a, Result<Option<RowsAndPages>, Problem>> {
        Box::pin(async { read::together(&self.pool, keys, scans).await.map(Some) })
    }

    /// Returns the minimum feature level for using a database. Only the masters know the cluster's
    /// actual level.
    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async { Ok(FeatureLevel::LOWEST) })
    }
}

impl Database for PostgresCatalog {
    fn upgrade_error(&self) -> Option<Problem> {
        self.upgrade_error.lock().clone()
    }

    fn create_schema(&self) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async {
            let connection = self.pool.connect().await?;
            let mut retries = Retries::default();
            while let Err(failure) = with_timeout(schema::create(&connection)).await {
                retries.after(failure).await?;
            }
            Ok(())
        })
    }

    fn upgrade_schema(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            let is_due = |at: &Instant| *at <= Instant::now();
            let Some(mut next) = self.next_upgrade.try_lock().ok().filter(|at| is_due(at)) else {
                return;
            };
            let error = self.upgrade(Protocol::NEWEST).await.err();
            let previous = std::mem::replace(&mut *self.upgrade_error.lock(), error.clone());
            if error.is_some() && previous.is_some() {
                *next = Instant::now() + UPGRADE_RETRY_INTERVAL;
            }
            if let Some(error) = error.filter(|error| previous.as_ref() != Some(error)) {
                tracing::warn!("S3: cannot upgrade the database's schema, and will retry: {error}");
            }
        })
    }
}
