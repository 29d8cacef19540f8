//! Batches catalog commits into Raft log entries. Commits that arrive while one entry is being
//! replicated share the next entry.
//!
//! Each commit is proposed once. Any failure after which it may still be applied is reported as
//! `WriteUnknown`.

use std::time::Duration;

use dulse_catalog::protocol::{MAX_REQUEST_BYTES, unknown_outcome};
use dulse_master_raft::{
    catalog::{json_bytes, text_bytes},
    cluster_state::{Command, Outcome},
    raft::{ProposeError, Raft},
};
use dulse_shared::{
    net::{
        batcher::{BatchError, Batcher, Limits},
        tasks::Tasks,
    },
    wire::{Code, Commit, Problem},
};

/// The maximum total size of the keys and values in one commit.
const MAX_COMMIT_BYTES: usize = MAX_REQUEST_BYTES / 4;
/// The batching limits. A commit's weight is its size as JSON, and a full batch fits easily in a
/// log entry and a request body.
const LIMITS: Limits = Limits {
    queued: 4_096,
    batch_weight: 192 << 10,
    in_flight: 1,
    // A log entry costs a request and a sync on every master, so it pays to wait for more commits.
    patience: Duration::from_millis(10),
};
/// The interval between checks of whether the catalog file has caught up with the applied commits.
const CROWDED_PAUSE: Duration = Duration::from_millis(20);

/// The result of a commit: `Ok(true)` if its conditions held and it was applied, `Ok(false)` if
/// they did not.
pub(super) type CommitApplied = Result<bool, Problem>;

pub(super) struct CommitQueue(Batcher<Commit, CommitApplied>);

impl CommitQueue {
    pub(super) fn start(raft: Raft, has_peers: bool, tasks: &Tasks) -> Self {
        let inner = tasks.clone();
        // On one server, waiting for a fuller batch costs throughput and saves no CPU.
        let patience = if has_peers { LIMITS.patience } else { Duration::ZERO };
        Self(Batcher::new(Limits { patience, ..LIMITS }, tasks, move |commits| {
            propose(raft.clone(), inner.clone(), commits)
        }))
    }

    pub(super) async fn submit(&self, commit: Commit) -> CommitApplied {
        let weight = checked_weight(&commit)?;
        self.0.call(commit, weight).await.map_err(|error| match error {
            BatchError::Full => Problem::new(
                Code::Overloaded,
                "the S3 catalog's commit queue is full: reduce the write rate and try again",
            ),
            BatchError::Aborted => unknown_outcome(error),
        })?
    }
}

/// Returns a commit's weight in a batch, which is its size as JSON. Fails if the commit is too
/// large.
pub(super) fn checked_weight(commit: &Commit) -> Result<usize, Problem> {
    let weight = json_bytes(commit);
    if text_bytes(commit) > MAX_COMMIT_BYTES || weight >= MAX_REQUEST_BYTES {
        return Err(Problem::new(
            Code::TooLarge,
            "the S3 catalog transaction exceeds the size limit: change fewer objects per request",
        ));
    }
    Ok(weight)
}

async fn propose(raft: Raft, tasks: Tasks, commits: Vec<Commit>) -> Vec<CommitApplied> {
    // Do not wait during shutdown, because the flushes that would end the wait have stopped.
    while raft.catalog.must_flush() && !tasks.is_stopping() {
        tokio::time::sleep(CROWDED_PAUSE).await;
    }
    let count = commits.len();
    let proposed = raft.proposals.propose(Command::ChangeCatalog { commits }).await;
    (0..count).map(|position| outcome_at(&proposed, position)).collect()
}

fn outcome_at(proposed: &Result<Outcome, ProposeError>, position: usize) -> CommitApplied {
    match proposed {
        Ok(Outcome::Committed { made }) if position < made.len() => Ok(made[position]),
        Ok(_) => Err(unknown_outcome("the leader could not evaluate its conditions")),
        Err(ProposeError::Unknown { reason }) => Err(unknown_outcome(reason)),
        Err(error @ ProposeError::Stopped) => Err(unknown_outcome(error)),
        Err(error @ ProposeError::TooLarge { .. }) => {
            Err(Problem::new(Code::TooLarge, error.to_string()))
        }
        Err(error @ (ProposeError::NotLeader { .. } | ProposeError::Overloaded)) => {
            Err(error.clone().into())
        }
    }
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::raft::RaftConfig;
    use dulse_shared::net::peer::PeerClient;
    use futures_util::future::join_all;

    use super::*;

    #[tokio::test]
    async fn commits_that_grow_as_json_do_not_fail_their_batch() {
        let dir = tempfile::tempdir().unwrap();
        let tasks = Tasks::new();
        let config = RaftConfig {
            dir: dir.path().to_owned(),
            address: "127.0.0.1:9333".parse().unwrap(),
            peers: Vec::new(),
            client: PeerClient::new(None),
            beside: None,
            options: Default::default(),
        };
        let raft = Raft::start(config, &tasks).await.unwrap();
        let queue = CommitQueue::start(raft.clone(), false, &tasks);
        // A control character takes six bytes.
        let submitted = [1, 50_000, 50_000, 1, 100_000, 1].map(|length| {
            let rows = vec![("key".into(), Some("\u{1}".repeat(length).into()))];
            queue.submit(Commit { rows, ..Commit::default() })
        });
        let outcomes = join_all(submitted).await.into_iter();
        let outcomes: Vec<_> = outcomes.map(|held| held.map_err(|problem| problem.code)).collect();
        assert_eq!(
            outcomes,
            [Ok(true), Ok(true), Ok(true), Ok(true), Err(Code::TooLarge), Ok(true)]
        );
        raft.stop().await;
    }
}
