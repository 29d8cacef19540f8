//! Collects the gateways' renewals, so that they share one Raft log entry.
//!
//! An entry costs every master about 32 KiB of writes, however small it is. Gateways renew at the
//! same moments of the wall clock, and nothing waits for a renewal, so a short delay turns the
//! commits of an idle cluster into one entry.

use std::{sync::Arc, time::Duration};

use dulse_catalog::protocol::unknown_outcome;
use dulse_shared::{net::tasks::Tasks, wire::Commit};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::commit_queue::{CommitApplied, CommitQueue};

/// How long the first renewal waits for others. It covers the latency of their reads, and the
/// differences between synchronized clocks.
pub(super) const RENEWAL_WINDOW: Duration = Duration::from_millis(250);
/// The maximum number of renewals that wait. Further ones are committed at once.
const MAX_WAITING: usize = 1_024;

type Waiting = Vec<(Commit, oneshot::Sender<CommitApplied>)>;

#[derive(Clone)]
pub(super) struct RenewalQueue {
    queue: Arc<CommitQueue>,
    waiting: Arc<Mutex<Waiting>>,
    window: Duration,
    tasks: Tasks,
}

impl RenewalQueue {
    pub(super) fn new(queue: Arc<CommitQueue>, window: Duration, tasks: &Tasks) -> Self {
        Self { queue, waiting: Arc::default(), window, tasks: tasks.clone() }
    }

    /// Commits a renewal together with the others of its window. Each keeps its own conditions and
    /// its own result.
    pub(super) async fn submit(&self, commit: Commit) -> CommitApplied {
        if self.waiting.lock().len() >= MAX_WAITING {
            return self.queue.submit(commit).await;
        }
        self.enqueue(commit).await.map_err(unknown_outcome)?
    }

    fn enqueue(&self, commit: Commit) -> oneshot::Receiver<CommitApplied> {
        let (reply, applied) = oneshot::channel();
        let mut waiting = self.waiting.lock();
        waiting.push((commit, reply));
        if waiting.len() == 1 {
            self.tasks.spawn_contained(self.clone().close_window());
        }
        applied
    }

    async fn close_window(self) {
        self.tasks.pause(self.window).await;
        let renewals = std::mem::take(&mut *self.waiting.lock());
        // One task submits all renewals, so that they are queued before their batch begins.
        let queue = &self.queue;
        let commits = renewals.into_iter().map(|(commit, reply)| async move {
            // The caller may be gone.
            drop(reply.send(queue.submit(commit).await));
        });
        join_all(commits).await;
    }
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::raft::{Raft, RaftConfig};
    use dulse_shared::net::peer::PeerClient;

    use super::*;

    #[tokio::test]
    async fn the_renewals_of_a_window_share_a_log_entry_and_conflict_separately() {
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
        let queue = Arc::new(CommitQueue::start(raft.clone(), false, &tasks));
        assert_eq!(queue.submit(Commit::default()).await, Ok(true));
        let before = raft.catalog.applied();
        let creating = |key: &str| Commit {
            expect: vec![(key.to_owned(), 0)],
            rows: vec![(key.to_owned(), Some("".into()))],
            ..Commit::default()
        };
        // Stopping these tasks closes the window.
        let window = Tasks::new();
        let renewals = RenewalQueue::new(queue, Duration::from_secs(3_600), &window);
        let mut results = Vec::new();
        for key in ["a", "b", "a"] {
            results.push(renewals.enqueue(creating(key)));
            tokio::task::yield_now().await;
        }
        window.stop();
        assert_eq!(join_all(results).await, [true, true, false].map(|held| Ok(Ok(held))));
        assert_eq!(raft.catalog.applied(), before + 1);
        assert_eq!(renewals.submit(creating("c")).await, Ok(true));
        raft.stop().await;
    }
}
