//! A follower's reads and commits on their way to the leader. Concurrent ones share a request.
//!
//! Each call is sent once. [`Code::NoLeader`] means that a commit has reached no log, and may be repeated.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use dulse_catalog::protocol::{self, COMMIT, COMMITS, CommitResult, ROWS, unknown_outcome};
use dulse_master_raft::catalog::json_text_bytes;
use dulse_shared::{
    net::{
        address::ServerAddress,
        batcher::{BatchError, Batcher, Limits},
        peer::PeerClient,
        tasks::Tasks,
    },
    wire::{Code, Commit, FeatureLevel, OUTDATED_KEY, Problem, Row},
};
use futures_util::future::join_all;

use super::commit_queue::{self, Held, submit_to};
use crate::cluster::{
    Cluster,
    forward::{ask_leader, forwarding_error, successor_leads},
};

/// The leader returns a read within this time.
pub(super) const READ_LIMIT: Duration = Duration::from_secs(5);
/// And a commit, which may wait for others.
const COMMIT_LIMIT: Duration = Duration::from_secs(10);
/// Enough to fill a link with a round trip of 300 ms.
const REQUESTS_IN_FLIGHT: usize = 32;
/// The weight of a key, beside its JSON: a batch has at most 128 rows, so its response is bounded too.
const KEY_WEIGHT: usize = 2 << 10;
const READ_LIMITS: Limits = Limits {
    queued: 32 << 10,
    batch_weight: 128 * KEY_WEIGHT,
    in_flight: REQUESTS_IN_FLIGHT,
    patience: Duration::ZERO,
};
/// A batch takes longer than at the leader, so its callers take longer to return.
const COMMIT_LIMITS: Limits = Limits {
    in_flight: REQUESTS_IN_FLIGHT,
    patience: Duration::from_millis(20),
    ..commit_queue::LIMITS
};

type Rows = Result<Vec<Option<Row>>, Problem>;

pub(super) struct Forwarder {
    link: Link,
    reads: Batcher<Vec<String>, Rows>,
    commits: Batcher<Commit, Held>,
}

impl Forwarder {
    pub(super) fn new(cluster: Arc<Cluster>, peers: PeerClient, tasks: &Tasks) -> Self {
        let link = Link(Arc::new((cluster, peers)));
        let (reading, committing) = (link.clone(), link.clone());
        Self {
            link,
            reads: Batcher::new(READ_LIMITS, tasks, move |calls| reading.clone().read_all(calls)),
            commits: Batcher::new(COMMIT_LIMITS, tasks, move |commits| {
                committing.clone().commit_all(commits)
            }),
        }
    }

    pub(super) async fn rows(&self, keys: &[String]) -> Rows {
        // The leader may refuse this key, and with it the whole request.
        if keys.iter().any(|key| key == OUTDATED_KEY) {
            return self.link.read(&keys.iter().map(String::as_str).collect::<Vec<_>>()).await;
        }
        let weight = keys.iter().map(|key| KEY_WEIGHT + json_text_bytes(key)).sum();
        self.reads.call(keys.to_vec(), weight).await.map_err(read_refused)?
    }

    pub(super) async fn commit(&self, commit: &Commit) -> Held {
        submit_to(&self.commits, commit.clone()).await
    }
}

pub(super) fn read_refused(error: BatchError) -> Problem {
    Problem::new(Code::Overloaded, format!("cannot read the S3 catalog: {error}; try again"))
}

/// Requests to whichever master leads when they are sent.
#[derive(Clone)]
struct Link(Arc<(Arc<Cluster>, PeerClient)>);

impl Link {
    fn leader(&self) -> Result<ServerAddress, Problem> {
        let log = &self.0.0.log;
        log.forwarding_target().ok_or_else(|| log.not_leading(None))
    }

    async fn read(&self, keys: &[&str]) -> Rows {
        let (cluster, peers) = &*self.0;
        let rows: Vec<_> =
            ask_leader(cluster, peers, self.leader()?, ROWS, &keys, READ_LIMIT).await?;
        if rows.len() == keys.len() {
            return Ok(rows);
        }
        let message = format!("the leader returned {} of {} catalog rows", rows.len(), keys.len());
        Err(Problem::new(Code::Internal, message))
    }

    /// Asks for each key once: most calls name the same bucket.
    async fn read_all(self, calls: Vec<Vec<String>>) -> Vec<Rows> {
        let keys: BTreeSet<&str> = calls.iter().flatten().map(String::as_str).collect();
        let keys: Vec<&str> = keys.into_iter().collect();
        let rows = match self.read(&keys).await {
            Ok(rows) => rows,
            Err(problem) => return vec![Err(problem); calls.len()],
        };
        let row = |key: &String| rows[keys.partition_point(|other| *other < key.as_str())].clone();
        calls.iter().map(|call| Ok(call.iter().map(row).collect())).collect()
    }

    async fn commit_all(self, commits: Vec<Commit>) -> Vec<Held> {
        let failure = match self.leader() {
            Ok(leader) => tokio::select! {
                results = self.send_commits(&leader, &commits) => return results,
                () = successor_leads(&self.0.0, &leader) => unknown_outcome("the leader changed"),
            },
            Err(problem) => problem,
        };
        vec![Err(failure); commits.len()]
    }

    async fn send_commits(&self, leader: &ServerAddress, commits: &[Commit]) -> Vec<Held> {
        let (peers, address) = (&self.0.1, leader.cluster());
        let failed = |error| match protocol::may_be_applied(&error) {
            true => unknown_outcome(error),
            false => forwarding_error(leader, error),
        };
        // Until the upgrade is finalized, the leader may be of a release that lacks the route for several.
        if self.0.0.feature_level() < FeatureLevel::PROTECTED_S3 {
            let each = commits.iter().map(|it| peers.post(&address, COMMIT, it, COMMIT_LIMIT));
            return join_all(each).await.into_iter().map(|held| held.map_err(failed)).collect();
        }
        let response =
            peers.post::<_, Vec<CommitResult>>(&address, COMMITS, &commits, COMMIT_LIMIT);
        let failure = match response.await {
            Ok(results) if results.len() == commits.len() => {
                let held =
                    |result: CommitResult| result.map_err(|it| Problem::new(it.code, it.error));
                return results.into_iter().map(held).collect();
            }
            Ok(_) => unknown_outcome("the leader's response is incomplete"),
            Err(error) => failed(error),
        };
        vec![Err(failure); commits.len()]
    }
}
