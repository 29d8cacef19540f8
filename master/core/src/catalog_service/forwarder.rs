//! Forwards a follower's catalog reads and commits to the leader.
//!
//! Each is executed at most once. [`Code::NoLeader`] means that a commit has reached no log, and
//! may be retried.

use std::{sync::Arc, time::Duration};

use dulse_catalog::protocol::{
    self, COMMIT_CALLS, CommitCall, ROWS_CALLS, RowsCall, SCAN_CALLS, unknown_outcome,
};
use dulse_shared::{
    net::{address::ServerAddress, call::CallClient, peer::PeerClient},
    wire::{Code, Commit, Page, Problem, Row, Scan},
};
use serde::{Serialize, de::DeserializeOwned};

use super::commit_queue::{CommitApplied, checked_weight};
use crate::cluster::{
    Cluster,
    forward::{forwarding_error, successor_leads, while_leading},
};

/// The timeout for a read that is forwarded to the leader.
const READ_LIMIT: Duration = Duration::from_secs(5);
/// The timeout for a commit that is forwarded to the leader, where it may queue behind others.
/// That commit and this one may each wait for a busy disk.
const COMMIT_LIMIT: Duration = Duration::from_secs(20);

pub(super) struct Forwarder {
    cluster: Arc<Cluster>,
    reads: CallClient<RowsCall<'static>, Vec<Option<Row>>>,
    scans: CallClient<Scan, Page>,
    commits: CallClient<CommitCall<'static>, bool>,
}

impl Forwarder {
    pub(super) fn new(cluster: Arc<Cluster>, peers: PeerClient) -> Self {
        let reads = CallClient::new(peers.clone(), ROWS_CALLS);
        let scans = CallClient::new(peers.clone(), SCAN_CALLS);
        Self { cluster, reads, scans, commits: CallClient::new(peers, COMMIT_CALLS) }
    }

    pub(super) async fn rows(
        &self,
        leader: ServerAddress,
        keys: &[String],
    ) -> Result<Vec<Option<Row>>, Problem> {
        let rows: Vec<_> = self.read(&self.reads, &leader, &keys.into()).await?;
        if rows.len() != keys.len() {
            return Err(Problem::new(
                Code::Internal,
                "the leader returned the wrong number of rows",
            ));
        }
        Ok(rows)
    }

    pub(super) async fn scan(&self, leader: ServerAddress, scan: &Scan) -> Result<Page, Problem> {
        self.read(&self.scans, &leader, scan).await
    }

    async fn read<Q: Serialize, A: DeserializeOwned>(
        &self,
        calls: &CallClient<Q, A>,
        leader: &ServerAddress,
        request: &Q,
    ) -> Result<A, Problem> {
        let address = leader.cluster();
        let call = calls.call(&address, request, READ_LIMIT);
        while_leading(&self.cluster, leader, call).await
    }

    pub(super) async fn commit(&self, leader: ServerAddress, commit: &Commit) -> CommitApplied {
        checked_weight(commit)?;
        let leader_change = async {
            successor_leads(&self.cluster, &leader).await;
            "the leader changed"
        };
        let failed = |error| {
            if protocol::may_be_applied(&error) {
                unknown_outcome(error)
            } else {
                forwarding_error(&leader, error)
            }
        };
        let address = leader.cluster();
        // A leader that was restarted accepts connections before it serves them. A commit that
        // waits for such a connection was never sent, and can go to the successor.
        self.commits
            .call_until(&address, &commit.into(), COMMIT_LIMIT, leader_change)
            .await
            .map_err(failed)
    }
}
