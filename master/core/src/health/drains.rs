//! The stage of each drain, and the findings about drains that run or are blocked.

use std::collections::BTreeSet;

use dulse_master_raft::{
    cluster_state::ClusterState,
    finding::{Finding, named, shell_word},
};
use dulse_shared::{
    id::{ServerId, VolumeId},
    plural::counted,
    wire::{FindingCode, VolumeConfig, VolumeState},
};

use super::Report;
use crate::{
    cluster::boards::CodingSurvey,
    coding::{ClusterView, drain_obstacle},
    placement::TargetFinder,
    topology::{Topology, VolumeServer, failed_copies::failed_copy},
};

const ADD_CAPACITY: &str = "add a volume server or delete files";
const READ_LOGS: &str = "see the cause in those servers' logs";

/// How far the drain of a server has come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DrainStage {
    Draining,
    /// No volume needs the server any more.
    Drained,
}

impl DrainStage {
    /// The stage of the drain of `server`, or `None` if it has none.
    pub fn of(state: &ClusterState, topology: &Topology, server: ServerId) -> Option<Self> {
        if !state.leaving.contains(&server) {
            return None;
        }
        let keeps_files =
            topology.server(server).is_some_and(|it| !left_behind(state, it).is_empty());
        let is_needed = keeps_files || state.configs().any(|it| needs(topology, it, server));
        Some(if is_needed { Self::Draining } else { Self::Drained })
    }

    /// The stage's name on pages, in commands and in JSON.
    pub const fn words(self) -> &'static str {
        match self {
            Self::Draining => "draining",
            Self::Drained => "drained",
        }
    }
}

/// The volumes whose files a drain does not move, because they await an operator: they are set
/// aside, not adopted, or cannot be opened. A replica that cannot be opened is repaired instead.
pub fn left_behind(state: &ClusterState, server: &VolumeServer) -> BTreeSet<VolumeId> {
    let set_aside = server.set_aside.iter().map(|replica| replica.volume);
    let foreign = server.foreign.iter().filter(|file| file.live_needles > 0).map(|file| file.id);
    let unknown = server.unserved.iter().filter(|file| {
        state.volume(file.id).is_none_or(|config| config.collection != file.collection)
    });
    set_aside.chain(foreign).chain(unknown.map(|file| file.id)).collect()
}

/// Whether a volume still needs `server`. A failover releases a member only once it is replaced.
fn needs(topology: &Topology, config: &VolumeConfig, server: ServerId) -> bool {
    let has_files =
        || topology.server(server).is_some_and(|it| it.volumes.contains_key(&config.id));
    config.holders().any(|holder| holder.server == server)
        || config.has_shard_on(server)
        || (config.members.len() < config.log_copies() && has_files())
}

/// Adds the findings about the drains of running servers, and returns the volumes that cannot move.
pub(super) fn examine(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    survey: &CodingSurvey,
) -> BTreeSet<VolumeId> {
    let ClusterView { state, topology } = cluster_view;
    let mut all_blocked = BTreeSet::new();
    for server in topology.alive().filter(|server| state.leaving.contains(&server.id)) {
        let mut finder = TargetFinder::new(state, topology, std::iter::empty());
        let held: Vec<&VolumeConfig> =
            state.configs().filter(|config| needs(topology, config, server.id)).collect();
        let blocked = held.iter().filter(|config| config.state == VolumeState::Writable);
        let blocked = blocked.filter_map(|config| {
            let obstacle = if config.has_shard_on(server.id) {
                (drain_obstacle(cluster_view, survey, config, server.id)?, ADD_CAPACITY)
            } else if !needs_target(cluster_view, config) || finder.has_target(config) {
                return None;
            } else if let Some(failure) = failed_copy(topology, config) {
                (failure, READ_LOGS)
            } else {
                ("no other server can take a replica".to_owned(), ADD_CAPACITY)
            };
            Some((config.id, obstacle))
        });
        let (ids, obstacles): (Vec<VolumeId>, Vec<(String, &str)>) = blocked.unzip();
        all_blocked.extend(&ids);
        let url = &server.url;
        if let Some((obstacle, remedy)) = obstacles.first() {
            let sentence = format!(
                "the drain of {url} is blocked for {} ({obstacle}): {remedy}, or cancel \
                 it with `dulse cluster drain --cancel {url}`",
                named(ids)
            );
            let cancel = format!("dulse cluster drain --cancel {}", shell_word(url));
            report.add(Finding::new(FindingCode::DrainBlocked, sentence).with_commands([cancel]));
        } else if !held.is_empty() {
            let sentence = format!(
                "{url} is being drained, and still holds data of {}: keep it running",
                counted(held.len(), "volume")
            );
            report.find(FindingCode::Draining, sentence);
        }
    }
    all_blocked
}

/// Whether a server has yet to be found for the volume. None is needed once its move has a target,
/// or its new replica is a member. A server with a surplus replica is a target once it has deleted
/// that, which takes a heartbeat.
fn needs_target(ClusterView { state, topology }: ClusterView<'_>, config: &VolumeConfig) -> bool {
    let with_replica = topology.alive().filter(|server| {
        !state.leaving.contains(&server.id) && server.volumes.contains_key(&config.id)
    });
    !state.moves.contains_key(&config.id) && with_replica.count() < config.log_copies()
}
