//! Applies a batch of commits with two round trips: one reads, the other writes.
//!
//! A transaction is retried only if it is known not to have committed.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

use dulse_catalog::{Commit, CommitOutcome, Problem};
use dulse_shared::wire::Code;
use futures_util::future::{join, join3};
use tokio::time::timeout;
use tokio_postgres::types::Type;

use super::{
    batch::{Batch, Columns, ReadResults, Reads, Writes},
    failure::{Failure, Retries, describe, unavailable},
    locked_write,
    pool::Pool,
    protocol::Protocol,
    read::in_transaction,
    session::{Parameter, Session, Unlogged},
    stored::{self, SHARDS},
    timeouts::{NO_RESPONSE, RESPONSE_LIMIT, with_timeout},
};

/// Turns `synchronous_commit` on if it skips the sync or the standby. An acknowledged commit must
/// survive a crash and a failover, whatever the server's default.
const BE_DURABLE: &str = "SELECT set_config('synchronous_commit', 'on', true)
    WHERE current_setting('synchronous_commit') IN ('off', 'local')";
const PUT: &str = "INSERT INTO dulse_rows (key, revision, checksum, value)
    SELECT w.k, $1, w.c, w.v FROM unnest($2, $3, $4) AS w (k, c, v)
    ON CONFLICT (key) DO UPDATE
    SET revision = excluded.revision, checksum = excluded.checksum, value = excluded.value";
const DELETE: &str = "DELETE FROM dulse_rows WHERE key = ANY ($1)";

pub(super) type Outcome = Result<CommitOutcome, Problem>;

pub(super) struct Committer {
    pool: Pool,
    /// The counter shard that this gateway adds to. A new one is picked after a collision with
    /// another gateway, so that each ends up with its own.
    shard: AtomicU8,
    /// Whether an abandoned commit may still wait for the standby: at the start, and after an
    /// unknown outcome.
    may_be_stalled: AtomicBool,
}

/// What the last attempt decided, before it wrote anything.
#[derive(Default)]
struct AttemptDecision {
    /// Whether each commit's conditions held.
    holds: Vec<bool>,
    /// The counter shard that the attempt used, and its [`Batch::shard_revision`].
    shard: Option<(u8, u64)>,
    /// Whether the counter shard changed between the last two attempts, which means that another
    /// gateway uses it too.
    is_shard_shared: bool,
}

impl AttemptDecision {
    fn make(&mut self, batch: Batch<'_>, reads: &Reads, found: &ReadResults) -> Writes {
        let (holds, writes) = batch.decide(reads, found);
        let revision = batch.shard_revision(found);
        self.holds = holds;
        let earlier = self.shard.replace((batch.shard, revision));
        self.is_shard_shared = earlier.is_some_and(|it| it.0 == batch.shard && it.1 != revision);
        writes
    }
}

impl Committer {
    pub(super) fn new(pool: Pool) -> Self {
        let shard = AtomicU8::new(rand::random_range(0..SHARDS));
        Self { pool, shard, may_be_stalled: AtomicBool::new(true) }
    }

    /// Applies the commits, and returns the outcome of each. A corrupt row fails only the commits
    /// that depend on it.
    pub(super) async fn apply(&self, commits: &[Commit]) -> Vec<Outcome> {
        let outcomes = self.apply_together(commits).await;
        if commits.len() == 1
            || !matches!(outcomes.first(), Some(Err(Problem { code: Code::Corrupt, .. })))
        {
            return outcomes;
        }
        let mut outcomes = Vec::new();
        for commit in commits.chunks(1) {
            outcomes.extend(self.apply_together(commit).await);
        }
        outcomes
    }

    async fn apply_together(&self, commits: &[Commit]) -> Vec<Outcome> {
        let mut retries = Retries::default();
        let mut decision = AttemptDecision::default();
        let problem = loop {
            let Err(failure) = self.attempt(commits, &mut decision).await else {
                let outcome =
                    |holds| if holds { CommitOutcome::Committed } else { CommitOutcome::Conflict };
                return decision.holds.into_iter().map(outcome).map(Ok).collect();
            };
            if let Err(problem) = retries.after(failure).await {
                break problem;
            }
        };
        if problem.code != Code::WriteUnknown {
            return vec![Err(problem); commits.len()];
        }
        self.may_be_stalled.store(true, Ordering::Relaxed);
        // Conflicts are not reported as such: the winning commit of this batch may not have been
        // applied after all.
        let outcome = |holds| {
            if holds {
                Ok(CommitOutcome::Unknown(problem.clone()))
            } else {
                Err(unavailable("the connection was lost"))
            }
        };
        decision.holds.into_iter().map(outcome).collect()
    }

    /// Fails while abandoned commits wait for the standby. Each keeps a server connection, even
    /// after its socket is closed, so further ones would use up the connections that reads need.
    /// Cancelling them would show readers commits that a failover loses.
    async fn require_standby(&self) -> Result<(), Failure> {
        if !self.may_be_stalled.load(Ordering::Relaxed) {
            return Ok(());
        }
        let lease = self.pool.lease().await?;
        let is_stalled = with_timeout(lease.has_stalled_commits()).await;
        if lease.finish(is_stalled)? {
            let cause =
                "earlier commits still wait for the synchronous standby: start or replace it";
            return Err(Failure::Final(unavailable(cause)));
        }
        self.may_be_stalled.store(false, Ordering::Relaxed);
        Ok(())
    }

    async fn attempt(
        &self,
        commits: &[Commit],
        decision: &mut AttemptDecision,
    ) -> Result<(), Failure> {
        if commits.iter().any(|commit| !commit.rows.is_empty()) {
            self.require_standby().await?;
        }
        let lease = self.pool.lease().await?;
        let batch = Batch {
            commits,
            shard: self.shard.load(Ordering::Relaxed) % lease.protocol.shards(),
            revision: stored::new_revision(),
            logs_changes: lease.protocol.logs_changes(),
        };
        let result = match lease.protocol {
            Protocol::Serializable => attempt_serializable(&lease, batch, decision).await,
            Protocol::Locking | Protocol::PrefixLocking => {
                attempt_locking(&lease, batch, decision).await
            }
        };
        if decision.is_shard_shared {
            self.shard.store(rand::random_range(0..SHARDS), Ordering::Relaxed);
        }
        lease.finish(result)
    }
}

/// Makes one attempt at a batch under a locking protocol, which reads and writes in separate
/// transactions.
async fn attempt_locking(
    session: &Session,
    batch: Batch<'_>,
    decision: &mut AttemptDecision,
) -> Result<(), Failure> {
    let reads = batch.reads();
    let found = in_transaction(session, find(session, &reads)).await?;
    let writes = decision.make(batch, &reads, &found);
    if writes.is_empty() {
        return Ok(());
    }
    let begin = begin(session);
    let columns = batch.columns(&writes);
    let dependencies = (&batch.dependencies(&decision.holds), &found);
    durably(session, locked_write::write(session, &begin, dependencies, &columns)).await
}

async fn attempt_serializable(
    session: &Session,
    batch: Batch<'_>,
    decision: &mut AttemptDecision,
) -> Result<(), Failure> {
    let reads = batch.reads();
    let found = with_timeout(begin_and_find(session, &reads)).await?;
    let writes = decision.make(batch, &reads, &found);
    match durably(session, write_and_commit(session, &batch.columns(&writes))).await {
        Err(Failure::Unknown(cause)) if writes.is_empty() => Err(Failure::Connection(cause)),
        result => result,
    }
}

fn begin(session: &Session) -> String {
    session.begin(session.protocol.write_mode()) + BE_DURABLE
}

/// Runs `commit`, and reports an unknown outcome if it times out or if its wait for the synchronous
/// standby is cancelled.
async fn durably(
    session: &Session,
    commit: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    timeout(RESPONSE_LIMIT, commit)
        .await
        .map_err(|_| Failure::Unknown(NO_RESPONSE.to_owned()))??;
    if session.has_skipped_standby() {
        Err(Failure::Unknown("the wait for the standby was cancelled".to_owned()))
    } else {
        Ok(())
    }
}

async fn find(session: &Session, reads: &Reads) -> Result<ReadResults, Failure> {
    let keys: Vec<&[u8]> = reads.keys.iter().map(String::as_bytes).collect();
    let (rows, occupied) = join(session.rows(&keys), session.occupied(&reads.ranges)).await;
    Ok(ReadResults { rows: rows?, occupied: occupied? })
}

async fn begin_and_find(session: &Session, reads: &Reads) -> Result<ReadResults, Failure> {
    let client = &session.client;
    let (began, found) = join(client.batch_execute(&begin(session)), find(session, reads)).await;
    began?;
    if matches!(found, Err(Failure::Serialization)) {
        client.batch_execute("ROLLBACK").await?;
    }
    found
}

/// Sends the writes with COMMIT pipelined after them. If a write fails, COMMIT rolls back without
/// returning an error.
async fn write_and_commit(session: &Session, columns: &Columns<'_>) -> Result<(), Failure> {
    let client = &session.client;
    let values = Unlogged(&columns.values);
    let rows: [Parameter<'_>; 4] = [
        (&columns.revision, Type::INT8),
        (&columns.keys, Type::BYTEA_ARRAY),
        (&columns.checksums, Type::INT8_ARRAY),
        (&values, Type::BYTEA_ARRAY),
    ];
    let deleted: [Parameter<'_>; 1] = [(&columns.deleted_keys, Type::BYTEA_ARRAY)];
    let put = execute_unless(columns.keys.is_empty(), session, PUT, &rows);
    let delete = execute_unless(columns.deleted_keys.is_empty(), session, DELETE, &deleted);
    match join3(put, delete, client.batch_execute("COMMIT")).await {
        (put, delete, Ok(())) => match put.and(delete) {
            Ok(()) => Ok(()),
            Err(error) if error.as_db_error().is_some() => Err(error.into()),
            // A client-side error, so the server may still have committed.
            Err(error) => Err(Failure::Unknown(describe(&error))),
        },
        (_, _, Err(error)) => {
            let cause = describe(&error);
            match Failure::from(error) {
                Failure::Serialization => Err(Failure::Serialization),
                _ => Err(Failure::Unknown(cause)),
            }
        }
    }
}

async fn execute_unless(
    is_needless: bool,
    session: &Session,
    sql: &str,
    parameters: &[Parameter<'_>],
) -> Result<(), tokio_postgres::Error> {
    if is_needless {
        return Ok(());
    }
    session.client.execute_typed(sql, parameters).await.map(drop)
}
