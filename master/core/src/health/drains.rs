//! The stage of each drain, and the findings about drains that run or are blocked.

use std::collections::BTreeSet;

use dulse_master_raft::{
    cluster_state::ClusterState,
    finding::{Finding, named},
};
use dulse_shared::{
    id::{ServerId, VolumeId},
    plural::counted,
    shell::ShellCommand,
    wire::{FindingCode, VolumeConfig, VolumeState},
};

use super::{
    Report,
    repairs::{REMOVE_CAUSE, with_disk_type, with_figures},
};
use crate::{
    cluster::boards::CodingSurvey,
    coding::{ClusterView, drain_obstacle},
    placement::TargetFinder,
    plan::disk_types::{DiskTypes, Patience},
    topology::{
        Topology, VolumeServer,
        failed_copies::{failed_copy, stuck_copy},
    },
    volume_layout::former_replicas::{has_unlisted_trash, is_awaiting_members},
};

const ADD_CAPACITY: &str = "add a volume server or delete files";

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
        let keeps_files = topology
            .server(server)
            .is_some_and(|it| has_unlisted_trash(it) || !left_behind(state, it).is_empty());
        let is_needed = keeps_files || state.configs().any(|it| needs(state, topology, it, server));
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
fn needs(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
    server: ServerId,
) -> bool {
    let has_files =
        || topology.server(server).is_some_and(|it| it.volumes.contains_key(&config.id));
    config.holders().any(|holder| holder.server == server)
        || config.has_shard_on(server)
        || (config.members.len() < config.log_copies() && has_files())
        || topology
            .server(server)
            .is_some_and(|it| is_awaiting_members(state, topology, config, it))
}

/// Adds the findings about the drains of running servers, and returns the volumes that cannot move.
pub(super) fn examine(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    survey: &CodingSurvey,
    patience: Patience,
) -> BTreeSet<VolumeId> {
    let ClusterView { state, topology } = cluster_view;
    let mut all_blocked = BTreeSet::new();
    let mut running = Vec::new();
    for server in topology.alive().filter(|server| state.leaving.contains(&server.id)) {
        let mut finder = TargetFinder::new(state, topology, std::iter::empty());
        let types = DiskTypes::new(state, topology, patience);
        let held: Vec<&VolumeConfig> =
            state.configs().filter(|config| needs(state, topology, config, server.id)).collect();
        let blocked = held.iter().filter(|config| config.state == VolumeState::Writable);
        let blocked = blocked.filter_map(|config| {
            let lasting = if config.has_shard_on(server.id) {
                let cause = drain_obstacle(cluster_view, survey, config, server.id);
                cause.map(|cause| format!("{cause}: {ADD_CAPACITY}"))
            } else if needs_target(cluster_view, config) && !finder.has_target(config) {
                why_no_target(topology, &types, config)
            } else {
                None
            };
            let stuck = || Some(format!("{}: {REMOVE_CAUSE}", stuck_copy(topology, config)?));
            Some((config.id, lasting.or_else(stuck)?))
        });
        let (ids, obstacles): (Vec<VolumeId>, Vec<String>) = blocked.unzip();
        all_blocked.extend(&ids);
        let url = &server.url;
        if let Some(obstacle) = obstacles.first() {
            let cancel = ShellCommand::new("dulse cluster drain --cancel").arg(url);
            let sentence = format!(
                "the drain of {url} is blocked for {}, because {obstacle}, or cancel it with `{cancel}`",
                named(ids)
            );
            report.add(Finding::new(FindingCode::DrainBlocked, sentence).with_commands([cancel]));
            report.pending.moves = report.pending.moves.blocked();
        } else if !held.is_empty() {
            running.push((url, held.len()));
        }
    }
    for (url, volumes) in running {
        let sentence = format!(
            "{url} is being drained, and still holds data of {}: keep it running{}",
            counted(volumes, "volume"),
            with_figures(report.pending.moves)
        );
        report.find(FindingCode::Draining, sentence);
    }
    all_blocked
}

/// The cause and the remedy for a volume that has no target. `None` if it is about to take a disk type
/// that has one.
fn why_no_target(
    topology: &Topology,
    types: &DiskTypes<'_>,
    config: &VolumeConfig,
) -> Option<String> {
    if let Some(failure) = failed_copy(topology, config) {
        return Some(format!(
            "{}: {REMOVE_CAUSE}",
            stuck_copy(topology, config).unwrap_or(failure)
        ));
    }
    if let Some(fallback) = types.fallback(config) {
        return types.remedy(config, fallback).map(|(remedy, _)| remedy);
    }
    let disk = with_disk_type(topology, &config.disk);
    Some(format!("no other server{disk} can take a replica: {ADD_CAPACITY}"))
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
