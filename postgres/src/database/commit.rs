//! Applies a batch of commits in one transaction, with two round trips: one reads, the other writes.
//!
//! A transaction is repeated only if it is known to have been rolled back, or never to have been committed.

use std::sync::atomic::{AtomicU8, Ordering};

use dulse_catalog::{Commit, CommitOutcome, Problem};
use dulse_shared::wire::Code;
use futures_util::future::join3;
use tokio::time::timeout;

use super::{
    batch::{Batch, Found, Reads, Writes},
    failure::{Failure, Retries, describe, unavailable},
    pool::{NO_RESPONSE, Pool, RESPONSE_LIMIT, in_time},
    session::Session,
    stored::{self, SHARDS},
};

/// A commit that is acknowledged must survive a crash, whatever the server's default.
const BEGIN: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE;
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";

pub(super) type Outcome = Result<CommitOutcome, Problem>;

pub(super) struct Committer {
    pool: Pool,
    /// Changes after each serialization failure, so gateways settle on different ones.
    shard: AtomicU8,
}

impl Committer {
    pub(super) fn new(pool: Pool) -> Self {
        Self { pool, shard: AtomicU8::new(rand::random_range(0..SHARDS)) }
    }

    /// The outcome of each commit. A corrupt row fails only those that depend on it.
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
        let (mut retries, mut holds) = (Retries::default(), Vec::new());
        let problem = loop {
            let shard = self.shard.load(Ordering::Relaxed);
            let batch = Batch { commits, shard, revision: stored::new_revision() };
            let Err(failure) = self.attempt(batch, &mut holds).await else {
                let outcome =
                    |holds| if holds { CommitOutcome::Committed } else { CommitOutcome::Conflict };
                return holds.into_iter().map(outcome).map(Ok).collect();
            };
            if matches!(failure, Failure::Serialization) {
                self.shard.store(rand::random_range(0..SHARDS), Ordering::Relaxed);
            }
            if let Err(problem) = retries.after(failure).await {
                break problem;
            }
        };
        if problem.code != Code::WriteUnknown {
            return vec![Err(problem); commits.len()];
        }
        // A conflict may have been with a commit that was not applied after all.
        let outcome = |holds| match holds {
            true => Ok(CommitOutcome::Unknown(problem.clone())),
            false => Err(unavailable("the connection was lost")),
        };
        holds.into_iter().map(outcome).collect()
    }

    /// Sets `holds` to whether each commit's conditions held, before anything is written.
    async fn attempt(&self, batch: Batch<'_>, holds: &mut Vec<bool>) -> Result<(), Failure> {
        let (lease, reads) = (self.pool.lease().await?, batch.reads());
        let result = match in_time(begin(&lease, &reads)).await {
            Ok(found) => {
                let writes;
                (*holds, writes) = batch.decide(&reads, &found);
                let written = timeout(RESPONSE_LIMIT, write(&lease, batch.revision, &writes)).await;
                match written.unwrap_or_else(|_| Err(Failure::Unknown(NO_RESPONSE.to_owned()))) {
                    Err(Failure::Unknown(cause)) if writes.is_empty() => {
                        Err(Failure::Connection(cause))
                    }
                    result => result,
                }
            }
            Err(failure) => Err(failure),
        };
        lease.finish(result)
    }
}

async fn begin(session: &Session, reads: &Reads) -> Result<Found, Failure> {
    let client = session.client();
    let begin = client.batch_execute(BEGIN);
    let keys: Vec<&[u8]> = reads.keys.iter().map(String::as_bytes).collect();
    let (began, rows, occupied) =
        join3(begin, session.rows(&keys), session.occupied(&reads.ranges)).await;
    began?;
    let found = rows.and_then(|rows| Ok(Found { rows, occupied: occupied? }));
    if matches!(found, Err(Failure::Serialization)) {
        client.batch_execute("ROLLBACK").await?;
    }
    found
}

/// COMMIT follows the writes without waiting for them. After a failed write it rolls back, and succeeds.
async fn write(session: &Session, revision: u64, writes: &Writes) -> Result<(), Failure> {
    let (mut puts, mut deletes) = (Vec::new(), Vec::new());
    for (key, value) in writes {
        match value {
            Some(value) => puts.push((key.as_str(), &**value)),
            None => deletes.push(key.as_bytes()),
        }
    }
    let commit = session.client().batch_execute("COMMIT");
    match join3(session.put(revision, &puts), session.delete(&deletes), commit).await {
        (put, delete, Ok(())) => match put.and(delete) {
            Ok(()) if session.has_skipped_standby() => {
                Err(Failure::Unknown("the wait for the standby was cancelled".to_owned()))
            }
            Ok(()) => Ok(()),
            Err(error) if error.as_db_error().is_some() => Err(error.into()),
            // The server may not know of this failure.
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
