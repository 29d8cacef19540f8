//! The leader's loop that fails over, repairs and moves replicas.
//!
//! Each round:
//! 1. [`RepairPlanner`] selects the volumes that are degraded or being moved.
//! 2. Their servers receive the latest configuration. A server that accepts an epoch refuses all
//!    older ones, so this fences the previous primary. It responds with its log position.
//! 3. The planner derives each volume's next epoch from these positions, and Raft commits it.
//!
//! A failover takes several rounds, one for each epoch. The loop keeps nothing that a new leader
//! needs: that one polls again, and continues from the committed epochs.

use std::{collections::HashSet, sync::Arc, time::Duration};

use dulse_master_raft::{
    cluster_state::{Command, NextEpoch, VolumeChange, marks::MarkChange},
    finding::named,
};
use dulse_shared::{
    id::{ClusterId, ServerId, VolumeId},
    net::{
        peer::{PeerClient, PeerError},
        routes,
        tasks::Tasks,
    },
    wire::replicas::ReplicaStatus,
};
use tokio::{task::JoinSet, time::timeout};

use super::planner::{RepairPlanner, Round};
use crate::cluster::Cluster;

/// The pause between rounds while a failover or repair is recent. `PAUSE` applies to older ones,
/// and on followers.
const BUSY_PAUSE: Duration = Duration::from_millis(50);
const PAUSE: Duration = Duration::from_millis(500);
/// The pause while no volume needs work. A change of the layouts ends any pause.
const IDLE_PAUSE: Duration = Duration::from_secs(2);
/// How long rounds stay fast for a degraded volume. After that it is waiting for something slow,
/// such as a transfer or an operator.
const BUSY: Duration = Duration::from_secs(30);
/// How long a round waits for responses. Later ones count in a later round.
const RESPONSE_WAIT: Duration = Duration::from_millis(50);
/// The timeout for polling a server, which syncs each volume whose configuration it receives.
const LIMIT: Duration = Duration::from_secs(10);

type Polled = (ServerId, Vec<VolumeId>, Result<Vec<ReplicaStatus>, PeerError>);

pub(crate) struct ReplicationController {
    cluster: Arc<Cluster>,
    peers: PeerClient,
    planner: RepairPlanner,
    /// The servers with a poll in flight. They get no second one.
    in_flight: HashSet<ServerId>,
    responses: JoinSet<Polled>,
}

impl ReplicationController {
    pub(crate) fn new(cluster: Arc<Cluster>, peers: PeerClient, repair_delay: Duration) -> Self {
        let planner = RepairPlanner::new(cluster.clone(), repair_delay);
        Self { cluster, peers, planner, in_flight: HashSet::new(), responses: JoinSet::new() }
    }

    pub(crate) async fn run(mut self, tasks: Tasks) {
        let mut layouts = self.cluster.watch_layouts();
        while !tasks.is_stopping() {
            let pause = self.round().await;
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                _ = layouts.changed() => {}
                () = tasks.stopped() => {}
            }
        }
    }

    /// Polls, plans and commits once. Returns the pause before the next round.
    async fn round(&mut self) -> Duration {
        let (cluster, due) = match self.planner.begin_round() {
            Round::Follower => return PAUSE,
            Round::AwaitsServers => return BUSY_PAUSE,
            Round::Due(_, due) if due.is_empty() => {
                return self.cluster.clock.until_tick(IDLE_PAUSE);
            }
            Round::Due(cluster, due) => (cluster, due),
        };
        self.poll_servers(cluster, &due).await;
        let (volumes, ended) = self.planner.end_round(&due);
        if !ended.is_empty() {
            tracing::info!("the replica move of {} has ended", named(ended.clone()));
            let volumes = ended.into_iter().map(|id| (id, None)).collect();
            drop(self.cluster.log.propose(Command::MoveCopies { volumes }).await);
        }
        if volumes.is_empty() {
            return if self.planner.has_recent_work(BUSY) { BUSY_PAUSE } else { PAUSE };
        }
        volumes.iter().for_each(log_change);
        let commits = self.planner.commits(&volumes);
        match self
            .cluster
            .log
            .propose_desired(MarkChange::BeginEpochs { commits, volumes }.into())
            .await
        {
            Ok(_) => self.cluster.refresh(),
            Err(error) => {
                tracing::warn!("cannot update the replica sets of volumes, will retry: {error}");
            }
        }
        Duration::ZERO
    }

    /// Sends the latest configuration to every server that has or receives a replica, and records
    /// the log positions that they return.
    async fn poll_servers(&mut self, cluster: ClusterId, due: &[VolumeId]) {
        for (server, (address, request)) in self.planner.requests(cluster, due) {
            if self.in_flight.insert(server) {
                let peers = self.peers.clone();
                let volumes = request.volumes.iter().map(|config| config.id).collect();
                self.responses.spawn(async move {
                    let response =
                        peers.post(&address, routes::CONFIGURE_REPLICA, &request, LIMIT).await;
                    (server, volumes, response)
                });
            }
        }
        let collect = async {
            while let Some(Ok(polled)) = self.responses.join_next().await {
                self.record_response(polled);
            }
        };
        // A slow server must not delay the failover of other volumes.
        drop(timeout(RESPONSE_WAIT, collect).await);
    }

    fn record_response(&mut self, (server, polled, response): Polled) {
        self.in_flight.remove(&server);
        match response {
            Ok(reports) => self.planner.take_reports(server, polled, &reports),
            Err(error) => {
                tracing::debug!("cannot get the replication positions of server {server}: {error}");
            }
        }
    }
}

fn log_change(change: &VolumeChange) {
    let VolumeChange { id, members, to, .. } = change;
    let replicas = members.len();
    match to {
        NextEpoch::Seal => tracing::info!("volume {id} is read-only: {replicas} replicas remain"),
        NextEpoch::Repair { target } => {
            tracing::info!("bringing the replica of volume {id} on server {target} up to date");
        }
        NextEpoch::Open => tracing::info!("volume {id} has {replicas} replicas in sync"),
    }
}
