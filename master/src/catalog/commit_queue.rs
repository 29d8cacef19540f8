//! Commits on their way into the Raft log. Those that wait while one entry is replicated share the next.
//!
//! Each is proposed once. Any failure after which it may still be applied is `WriteUnknown`.

use std::{sync::Arc, time::Duration};

use dulse_catalog::protocol::unknown_outcome;
use dulse_shared::{
    net::tasks::Tasks,
    wire::{Code, Commit, Problem},
};
use tokio::sync::{mpsc, oneshot};

use crate::{
    cluster_state::{Command, Outcome},
    raft::{ProposeError, Raft},
};

/// Keys and values of the largest commit.
pub(super) const MAX_COMMIT_BYTES: usize = 128 << 10;
/// Commits that wait; one more is refused.
const MAX_WAITING: usize = 4_096;
/// The largest batch as JSON, well within a log entry. A larger commit is proposed alone.
const BATCH_BYTES: usize = 192 << 10;
/// Between two checks of whether the catalog file has caught up.
const CROWDED_PAUSE: Duration = Duration::from_millis(20);

struct Waiting {
    commit: Commit,
    json_bytes: usize,
    reply: oneshot::Sender<Result<bool, Problem>>,
}

pub(super) struct CommitQueue(mpsc::Sender<Waiting>);

impl CommitQueue {
    pub(super) fn start(raft: Raft, tasks: &Tasks) -> Self {
        let (queue, waiting) = mpsc::channel(MAX_WAITING);
        let inner = tasks.clone();
        tasks.spawn("catalog", async move {
            tokio::select! {
                () = propose_batches(raft, waiting) => {}
                () = inner.stopped() => {}
            }
        });
        Self(queue)
    }

    /// Returns whether the commit's conditions held.
    pub(super) async fn submit(&self, commit: Commit) -> Result<bool, Problem> {
        if text_bytes(&commit) > MAX_COMMIT_BYTES {
            return Err(Problem::new(
                Code::TooLarge,
                "the S3 catalog transaction exceeds the size limit: change fewer objects per \
                 request",
            ));
        }
        let json_bytes = serde_json::to_vec(&commit)
            .map_err(|error| Problem::new(Code::Internal, error.to_string()))?
            .len();
        let (reply, replied) = oneshot::channel();
        self.0.try_send(Waiting { commit, json_bytes, reply }).map_err(|_| {
            Problem::new(
                Code::Overloaded,
                "the S3 catalog's commit queue is full: reduce the write rate and try again",
            )
        })?;
        replied.await.map_err(|_| unknown_outcome(ProposeError::Stopped))?
    }
}

/// The size of its keys and values.
pub(crate) fn text_bytes(commit: &Commit) -> usize {
    let Commit { expect, expect_none, rows } = commit;
    let length = |value: &Option<Arc<str>>| value.as_ref().map_or(0, |value| value.len());
    expect.iter().map(|(key, _)| key.len()).sum::<usize>()
        + expect_none.iter().map(|(from, to)| from.len() + to.len()).sum::<usize>()
        + rows.iter().map(|(key, value)| key.len() + length(value)).sum::<usize>()
}

async fn propose_batches(raft: Raft, mut waiting: mpsc::Receiver<Waiting>) {
    let mut left_over = None;
    loop {
        let first = if left_over.is_some() { left_over.take() } else { waiting.recv().await };
        let Some(Waiting { commit, mut json_bytes, reply }) = first else { return };
        let (mut commits, mut replies) = (vec![commit], vec![reply]);
        while let Ok(next) = waiting.try_recv() {
            json_bytes += next.json_bytes;
            if json_bytes > BATCH_BYTES {
                left_over = Some(next);
                break;
            }
            commits.push(next.commit);
            replies.push(next.reply);
        }
        while raft.catalog.is_crowded() {
            tokio::time::sleep(CROWDED_PAUSE).await;
        }
        let proposed = raft.proposals.propose(Command::ChangeCatalog { commits }).await;
        for (position, reply) in replies.into_iter().enumerate() {
            // A caller that left has reported an unknown outcome.
            let _ = reply.send(outcome_at(&proposed, position));
        }
    }
}

fn outcome_at(proposed: &Result<Outcome, ProposeError>, position: usize) -> Result<bool, Problem> {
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
    use dulse_shared::net::peer::PeerClient;
    use futures_util::future::join_all;

    use super::*;
    use crate::raft::RaftConfig;

    #[tokio::test]
    async fn commits_that_grow_as_json_do_not_fail_their_batch() {
        let (dir, tasks) = (tempfile::tempdir().unwrap(), Tasks::new());
        let config = RaftConfig {
            dir: dir.path().to_owned(),
            address: "127.0.0.1:9333".parse().unwrap(),
            peers: Vec::new(),
            client: PeerClient::new(None),
            beside: None,
            options: Default::default(),
        };
        let raft = Raft::start(config, &tasks).await.unwrap();
        let queue = CommitQueue::start(raft.clone(), &tasks);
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
