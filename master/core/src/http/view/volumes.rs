//! A volume as the pages and their JSON show it. A volume that only a move has paused is shown as
//! moving, and not by the states that it shares with a repair.

use std::collections::BTreeMap;

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::ServerId,
    wire::{VolumeConfig, VolumeReport, VolumeState},
};
use serde::Serialize;

use crate::{
    cluster::activity::has_leaving_member,
    health::{disks, moves},
    http::{css, state::HttpState},
    topology::{Topology, failed_copies::stuck_copy},
    volume_layout::{Layouts, VolumeStatus},
};

#[derive(Serialize)]
pub struct VolumeView {
    pub id: u32,
    pub collection: String,
    pub replication: String,
    /// The code and the stage of an erasure-coded volume, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub erasure_coding: Option<String>,
    pub ttl: String,
    pub disk: String,
    pub state: &'static str,
    pub reason: String,
    /// Whether a replica is due to move, while the volume keeps its own state.
    #[serde(skip)]
    pub has_pending_move: bool,
    /// The server that a move or a repair copies the volume to, once this master knows it.
    #[serde(skip)]
    pub copy_target: Option<String>,
    /// The CSS class that sets the colour of the volume's state.
    #[serde(skip)]
    pub css_class: &'static str,
    /// The number of replicas on live servers.
    pub copies: usize,
    /// The number of replicas that the volume should have. After a failover it has fewer members
    /// than this.
    #[serde(skip)]
    pub wanted_copies: usize,
    /// Whether any server has reported the volume to this master. The sizes and counts come from
    /// the last report.
    pub is_known: bool,
    pub epoch: u64,
    pub size_bytes: u64,
    pub live_needles: u64,
    pub live_bytes: u64,
    pub garbage_bytes: u64,
    pub servers: Vec<String>,
    /// The members, and those of the last writable epoch, which may have died since.
    #[serde(skip)]
    pub holders: Vec<String>,
}

impl VolumeView {
    pub fn collection_label(&self) -> &str {
        collection_label(&self.collection)
    }

    /// The volume's state for display, with spaces instead of underscores.
    pub fn state_words(&self) -> String {
        self.state.replace('_', " ")
    }

    /// The states under which the volume is counted and found: its own, and that of a pending move.
    pub fn states(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.state).chain(self.has_pending_move.then_some(moves::STATE_WORD))
    }

    /// The percentage of the file that is garbage.
    pub fn garbage_percent(&self) -> u64 {
        let scaled = u128::from(self.garbage_bytes) * 100;
        let percent = scaled.checked_div(u128::from(self.size_bytes)).unwrap_or(0);
        u64::try_from(percent).unwrap_or(100)
    }
}

/// Builds a view of every volume in the cluster.
pub fn all_volumes(state: &HttpState) -> Vec<VolumeView> {
    let layouts = state.cluster.layouts();
    state.cluster.read(|replicated, topology| {
        replicated
            .configs()
            .map(|config| volume_view(config, replicated, topology, &layouts))
            .collect()
    })
}

/// The number of volumes in each state.
pub(super) fn count_by_state(state: &HttpState) -> BTreeMap<&'static str, usize> {
    let layouts = state.cluster.layouts();
    let mut volumes = BTreeMap::new();
    state.cluster.read(|replicated, topology| {
        for (id, volume) in &layouts.volumes {
            let is_moving = replicated.volume(*id).is_some_and(|config| {
                moves::is_paused_by_move(replicated, topology, config, volume.status)
            });
            let word = if is_moving { moves::STATE_WORD } else { volume.status.word() };
            *volumes.entry(word).or_default() += 1;
        }
    });
    volumes
}

pub fn volume_view(
    config: &VolumeConfig,
    replicated: &ClusterState,
    topology: &Topology,
    layouts: &Layouts,
) -> VolumeView {
    // A volume that was committed after the layouts were built counts as not reported yet.
    let status =
        layouts.volumes.get(&config.id).map_or(VolumeStatus::NotThere, |volume| volume.status);
    // A missing member makes a volume unavailable only if it is the last one.
    let is_missed = matches!(status, VolumeStatus::ServerGone | VolumeStatus::NotThere);
    let effect = if is_missed && topology.has_replica(config) {
        VolumeStatus::MissingCopies
    } else {
        status
    };
    let target = copy_target(config, replicated, topology).map(|id| topology.name_of(id));
    let (state, reason, css_class) =
        if moves::is_paused_by_move(replicated, topology, config, status) {
            let destination = target.as_ref().map(|name| format!(" to {name}")).unwrap_or_default();
            (moves::STATE_WORD, format!("{}{destination}", moves::STATE_SENTENCE), "working")
        } else {
            let sentence = if effect == VolumeStatus::MissingCopies {
                repair_in_words(config, replicated, topology)
            } else {
                effect.sentence().to_owned()
            };
            (status.word(), with_cause(sentence, config, topology), css::of_volume(effect))
        };
    let report = topology.last_report_of(config);
    VolumeView {
        id: config.id.as_u32(),
        collection: config.collection.to_string(),
        replication: config.placement.to_string(),
        erasure_coding: config.coding.as_deref().and_then(|coding| {
            Some(format!("{}, {}", coding.generations.last()?.code, coding.stage.words()))
        }),
        ttl: config.ttl.to_string(),
        disk: config.disk.0.clone(),
        state,
        reason,
        has_pending_move: state != moves::STATE_WORD && has_leaving_member(replicated, config),
        copy_target: target,
        css_class,
        copies: topology.reports_of(config).count(),
        wanted_copies: match config.coding {
            Some(_) => config.members.len(),
            None => config.members.len().max(config.placement.copies()),
        },
        is_known: report.is_some(),
        epoch: config.epoch.0,
        size_bytes: report.map_or(0, VolumeReport::logical_bytes),
        live_needles: report.map_or(0, |report| report.live_needles),
        live_bytes: report.map_or(0, |report| report.live_bytes),
        garbage_bytes: report.map_or(0, |report| report.garbage_bytes),
        servers: config.members.iter().map(|member| topology.name_of(member.server)).collect(),
        holders: config.holders().map(|holder| topology.name_of(holder.server)).collect(),
    }
}

/// The server that gets a copy of the volume. Only the leader knows that of a drain's staged copy.
fn copy_target(
    config: &VolumeConfig,
    replicated: &ClusterState,
    topology: &Topology,
) -> Option<ServerId> {
    if let VolumeState::Repairing { target } = config.state {
        return Some(target);
    }
    let planned = replicated.moves.get(&config.id).map(|moved| moved.to);
    topology.staged.targets.get(&config.id).copied().or(planned)
}

/// Says how far the repair of an under-replicated volume is. Only a volume that no running server
/// could take gets the advice to add one.
fn repair_in_words(
    config: &VolumeConfig,
    replicated: &ClusterState,
    topology: &Topology,
) -> String {
    if let Some(cause) = stuck_copy(topology, config) {
        return format!("is under-replicated, and {cause}");
    }
    if let VolumeState::Repairing { target } = config.state {
        return format!("is under-replicated, and is being copied to {}", topology.name_of(target));
    }
    let could_take = |id: ServerId| !config.has_member(id) && !replicated.leaving.contains(&id);
    if topology.alive().any(|server| could_take(server.id)) {
        return "is under-replicated, and waits for its repair".to_owned();
    }
    VolumeStatus::MissingCopies.sentence().to_owned()
}

/// The message for a volume's status, followed by the cause that a member reports.
fn with_cause(sentence: String, config: &VolumeConfig, topology: &Topology) -> String {
    match disks::reason_of(config, topology) {
        Some(reason) => format!("{sentence}; {reason}"),
        None => sentence,
    }
}

/// A collection's name for display, which is `(default)` for the empty name.
pub fn collection_label(name: &str) -> &str {
    if name.is_empty() { "(default)" } else { name }
}
