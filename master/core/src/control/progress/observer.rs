//! The leader's loop that observes copies and servers, and publishes what it finds.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::id::{ServerId, VolumeId};

use super::{
    copies::CopyTracker,
    needs::{Inputs, Need},
    servers::ServerTracker,
};
use crate::{
    cluster::{Cluster, revision::RoundGate},
    topology::{TopologyChange, failed_copies::stuck_copy},
};

const INTERVAL: Duration = Duration::from_millis(500);

pub(crate) struct ProgressObserver {
    repair_delay: Duration,
    /// The term in which this master leads.
    term: Option<u64>,
    copies: CopyTracker,
    servers: ServerTracker,
    gate: RoundGate<u64>,
}

pub(crate) async fn run(cluster: Arc<Cluster>, repair_delay: Duration) {
    let mut observer = ProgressObserver::new(repair_delay);
    loop {
        tokio::time::sleep(cluster.clock.until_tick(INTERVAL)).await;
        observer.observe(&cluster);
    }
}

impl ProgressObserver {
    pub(crate) fn new(repair_delay: Duration) -> Self {
        let (copies, servers, gate) = Default::default();
        Self { repair_delay, term: None, copies, servers, gate }
    }

    pub(crate) fn observe(&mut self, cluster: &Cluster) {
        let term = cluster.log.confirmed_term();
        if term != self.term {
            *self = Self { term, ..Self::new(self.repair_delay) };
        }
        let failures = std::mem::take(&mut *cluster.progress.failures.lock());
        let now = cluster.clock.boot();
        if term.is_some() {
            let now_secs = cluster.clock.wall_secs();
            cluster.read(|state, topology| {
                let is_awaited = |id| state.awaited.get(&id).is_some_and(|until| now_secs < *until);
                self.servers.observe(topology, is_awaited, now);
                for (id, target) in failures {
                    self.copies.note_failure(id, target, members(state, id), now);
                }
            });
            let is_news = self.gate.admits(cluster.revision(), cluster.coding.survey_number(), now);
            if is_news || !self.copies.is_idle() {
                let needs = needs(cluster);
                cluster.log.read(|state| {
                    self.copies.observe(needs, |id| members(state, id), self.repair_delay, now);
                });
            }
        }
        self.publish(cluster);
    }

    fn publish(&self, cluster: &Cluster) {
        *cluster.progress.long_stalled.lock() = self.servers.long_stalled();
        cluster.update_topology(|topology, now| {
            topology.troubled_copies = self.copies.troubles(now);
            topology.flapping = self.servers.flapping();
            ((), TopologyChange::None)
        });
        *cluster.progress.figures.lock() = cluster.read(|state, topology| {
            self.copies.figures(|id| {
                state.volume(id).is_some_and(|config| stuck_copy(topology, config).is_some())
            })
        });
    }
}

fn members(state: &ClusterState, id: VolumeId) -> Vec<ServerId> {
    let members = state.volume(id).into_iter().flat_map(|config| &config.members);
    members.map(|member| member.server).collect()
}

/// The volumes that need a copy, each with its need.
fn needs(cluster: &Cluster) -> BTreeMap<VolumeId, Need> {
    let layouts = cluster.layouts();
    let survey = &*cluster.coding.survey();
    let shard_moves = &cluster.coding.moves.lock().clone();
    let now_secs = cluster.clock.wall_secs();
    cluster.read(|state, topology| {
        if cluster.awaits_members(state, topology) {
            return BTreeMap::new();
        }
        let inputs = Inputs { state, topology, survey, shard_moves, now_secs };
        let doubtful = state.configs().filter(|config| {
            config.coding.is_some()
                || config.members.iter().any(|it| state.is_leaving(config.id, it.server))
                || layouts.volumes.get(&config.id).is_some_and(|placed| !placed.is_in_sync)
        });
        doubtful.filter_map(|config| Some((config.id, inputs.need_of(config)?))).collect()
    })
}
