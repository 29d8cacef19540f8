//! The control loop of erasure coding: it polls the servers, plans from that poll alone, and acts.
//!
//! A round never waits for a job. All progress is in the cluster state or on the volume servers, so
//! another leader continues where this one stops.

use std::{sync::Arc, time::Duration};

use dulse_master_raft::cluster_state::Command;
use dulse_shared::{
    id::{ClusterId, ServerId},
    net::{peer::PeerClient, route::Post, routes},
    wire::{Coding, CodingJobState, CodingStage, DiscardShards},
};
use futures_util::future::join_all;
use serde::Serialize;

use super::{
    planner::{CodingPlanner, CodingWork},
    poll::Poller,
};
use crate::cluster::{Cluster, boards::CodingSurvey, revision::RoundGate};

/// The pause between rounds while volumes are being converted or repaired.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
/// The remaining work from which a job counts as long. While every running job is long, no next
/// step is due soon, so rounds are slower.
const LONG_JOB_BYTES: u64 = 64 << 20;
const LONG_JOB_PAUSE: Duration = Duration::from_millis(300);
const PAUSE: Duration = Duration::from_secs(1);
/// The number of rounds between polls in a cluster without shards. It is still polled, because a
/// returning server may bring some.
const ROUNDS_PER_IDLE_POLL: u32 = 30;
/// The number of rounds that stay fast after the last change. Work that takes longer is waiting for
/// something slow.
const BUSY_ROUNDS: u32 = 300;
/// The timeout for a request to a volume server. An order only starts a job, and a discard renames
/// a few files.
const LIMIT: Duration = Duration::from_secs(5);

pub(crate) struct Coordinator {
    cluster: Arc<Cluster>,
    peers: PeerClient,
    poller: Poller,
    planner: CodingPlanner,
    /// Skips the planning while the survey is the same, and the last plan had nothing to do.
    gate: RoundGate<u64>,
    /// Whether any volume is erasure-coded, as of an applied index.
    is_coded: Option<(u64, bool)>,
    rounds_since_poll: u32,
    rounds_since_change: u32,
}

impl Coordinator {
    pub(crate) fn new(cluster: Arc<Cluster>, peers: PeerClient) -> Self {
        let (poller, planner, gate) = Default::default();
        Self {
            cluster,
            peers,
            poller,
            planner,
            gate,
            is_coded: None,
            rounds_since_poll: 0,
            rounds_since_change: 0,
        }
    }

    pub(crate) async fn run(mut self) {
        loop {
            let period = self.round().await;
            let pause = self.cluster.clock.until_tick(period);
            if tokio::time::timeout(pause, self.cluster.coding.wake.notified()).await.is_ok() {
                self.rounds_since_change = 0;
                self.gate.open();
            }
        }
    }

    /// Polls, plans and acts once. Returns the pause before the next round.
    async fn round(&mut self) -> Duration {
        let cluster = self.cluster.clone();
        // A server that has not reported since this master started is not lost.
        let is_early = cluster.read(|state, topology| cluster.awaits_members(state, topology));
        let is_coded = self.is_coded();
        let Some(id) = cluster.cluster_id().ok().filter(|_| !is_early) else {
            // Retry soon, because coded volumes are reported as unhealthy until the first poll.
            return if is_coded { BUSY_PAUSE } else { PAUSE };
        };
        self.rounds_since_poll += 1;
        let has_shards = is_coded || !cluster.coding.survey().volumes.is_empty();
        if has_shards || self.rounds_since_poll >= ROUNDS_PER_IDLE_POLL {
            if let Some(survey) = self.poller.poll(&cluster, &self.peers, id, has_shards).await {
                cluster.coding.publish(Arc::new(survey));
            }
            self.rounds_since_poll = 0;
        }
        if !cluster.log.leads() {
            self.planner = CodingPlanner::default();
            cluster.coding.failures.lock().clear();
            cluster.coding.moves.lock().clear();
            return PAUSE;
        }
        if !self.gate.admits(
            cluster.revision(),
            cluster.coding.survey_number(),
            cluster.clock.boot(),
        ) {
            return PAUSE;
        }
        let survey = cluster.coding.survey();
        let work = self.planner.plan(&cluster, id);
        let has_chores = !work.wanted_codes.is_empty() || !work.discards.is_empty();
        let has_changed = !work.recodings.is_empty() || !work.orders.is_empty();
        self.rounds_since_change =
            if has_changed { 0 } else { self.rounds_since_change.saturating_add(1) };
        self.perform(work, id).await;
        let is_busy =
            has_changed || (self.rounds_since_change < BUSY_ROUNDS && self.is_busy(&survey));
        if is_busy || has_chores || !cluster.coding.moves.lock().is_empty() {
            self.gate.open();
        }
        match least_left_bytes(&survey) {
            _ if !is_busy => PAUSE,
            Some(LONG_JOB_BYTES..) if !has_changed => LONG_JOB_PAUSE,
            _ => BUSY_PAUSE,
        }
    }

    fn is_coded(&mut self) -> bool {
        let log = &self.cluster.log;
        let applied = log.applied();
        self.is_coded.take_if(|(index, _)| *index != applied);
        let look = || log.read(|state| state.configs().any(|config| config.coding.is_some()));
        self.is_coded.get_or_insert_with(|| (applied, look())).1
    }

    fn is_busy(&self, survey: &CodingSurvey) -> bool {
        let is_converted = |coding: &Coding| coding.stage != CodingStage::Coded;
        least_left_bytes(survey).is_some()
            || self.cluster.log.read(|state| {
                state.configs().any(|config| config.coding.as_deref().is_some_and(is_converted))
            })
    }

    async fn perform(&self, work: CodingWork, id: ClusterId) {
        let CodingWork { wanted_codes, recodings, orders, discards } = work;
        for change in wanted_codes {
            if let Err(error) = self.cluster.log.propose_desired(change).await {
                tracing::warn!(
                    "cannot record the erasure code that a volume returns to, will retry: {error}"
                );
                return;
            }
        }
        let has_recodings = !recodings.is_empty();
        let recodings = recodings.into_values().map(async |recoding| {
            let volume = recoding.id;
            let stage = recoding.coding.as_ref().map(|coding| coding.stage);
            match self.cluster.log.propose(Command::RecodeVolume(recoding)).await {
                Ok(_) => tracing::info!(
                    "volume {volume} is {}",
                    stage.map_or("replicated", CodingStage::words)
                ),
                Err(error) => tracing::warn!(
                    "cannot change the coding of volume {volume}, will retry: {error}"
                ),
            }
        });
        let orders =
            orders.iter().map(|(server, order)| self.post(*server, routes::CODING_ORDER, order));
        let discards = discards.into_iter().map(async |(server, shards)| {
            self.post(server, routes::DISCARD_SHARDS, &DiscardShards { cluster: id, shards }).await;
        });
        tokio::join!(join_all(recodings), join_all(orders), join_all(discards));
        if has_recodings {
            self.cluster.refresh();
        }
    }

    /// Sends a request to a volume server. A failure is only logged, because the next round repeats
    /// the request.
    async fn post<Q: Serialize + Sync>(&self, server: ServerId, route: Post<Q, ()>, request: &Q) {
        let address =
            self.cluster.read(|_, topology| Some(topology.server(server)?.cluster_url.clone()));
        let Some(address) = address else { return };
        if let Err(error) = self.peers.post(&address, route, request, LIMIT).await {
            tracing::debug!("an erasure coding request failed, will retry: {error}");
        }
    }
}

/// The remaining bytes of the running job that is closest to finishing. `None` if no job is
/// running.
fn least_left_bytes(survey: &CodingSurvey) -> Option<u64> {
    let jobs = survey.volumes.values().flat_map(|facts| &facts.jobs);
    let left = jobs.filter_map(|(_, job)| match job.state {
        CodingJobState::Running { done_bytes, total_bytes } => {
            Some(total_bytes.saturating_sub(done_bytes))
        }
        _ => None,
    });
    left.min()
}
