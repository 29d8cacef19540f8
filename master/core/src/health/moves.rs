//! Tells a planned move of a replica from a repair, for the findings and the pages.
//!
//! A move passes through the same read-only epochs as a repair, but the volume keeps all its
//! replicas. Its finding still makes the verdict "at risk", because scripts stop servers by that.

use std::collections::BTreeSet;

use dulse_master_raft::{
    cluster_state::ClusterState,
    finding::{Finding, named},
};
use dulse_shared::{
    id::VolumeId,
    wire::{Condition, FindingCode, VolumeConfig},
};

use super::{
    Report,
    repairs::{REMOVE_CAUSE, with_figures},
};
use crate::{
    cluster::activity::{has_leaving_member, is_gaining_extra_replica},
    coding::ClusterView,
    topology::{Topology, failed_copies::stuck_copy, has_healthy_replica},
    volume_layout::{Layouts, VolumeStatus},
};

/// The state that pages and JSON show for a volume that [`is_paused_by_move`].
pub const STATE_WORD: &str = "moving";
/// The message for [`STATE_WORD`].
pub const STATE_SENTENCE: &str = "has all its replicas, and one of them is being moved";

/// Whether a replica of the volume is being moved, or its source has yet to delete it, while the
/// volume has all its replicas.
pub fn is_moving(state: &ClusterState, topology: &Topology, config: &VolumeConfig) -> bool {
    let is_on_drained_server =
        || state.leaving.iter().any(|server| topology.live_report(*server, config.id).is_some());
    let is_planned = state.moves.contains_key(&config.id)
        || is_gaining_extra_replica(config)
        || config.holders().any(|holder| state.leaving.contains(&holder.server))
        || is_on_drained_server();
    let sound = topology
        .reports_of(config)
        .filter(|(server, _)| has_healthy_replica(server, config.id) && !server.is_stale(config));
    is_planned && sound.count() >= config.log_copies()
}

/// Whether a volume has `status` only because of the epochs of a move.
pub fn is_paused_by_move(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
    status: VolumeStatus,
) -> bool {
    // A follower may apply the epoch with the new member before that member has reported to it.
    let is_between_epochs = matches!(
        status,
        VolumeStatus::Behind
            | VolumeStatus::MissingCopies
            | VolumeStatus::NotThere
            | VolumeStatus::OnServer(Condition::Starting)
    );
    is_between_epochs && is_moving(state, topology, config)
}

/// Adds the findings for the volumes that take writes while their move is queued or copying. The
/// `blocked` ones are left out, so that they do not keep servers from restarting.
pub(super) fn examine(
    report: &mut Report,
    ClusterView { state, topology }: ClusterView<'_>,
    layouts: &Layouts,
    blocked: &BTreeSet<VolumeId>,
) {
    if state.leaving.is_empty() && state.moves.is_empty() {
        return;
    }
    let moving = state.configs().filter(|config| {
        has_leaving_member(state, config)
            && !blocked.contains(&config.id)
            && layouts.volumes.get(&config.id).is_some_and(|placed| placed.is_in_sync)
    });
    let (stuck, advancing): (Vec<_>, Vec<_>) =
        moving.partition(|config| stuck_copy(topology, config).is_some());
    let fact = |configs: &[&VolumeConfig]| {
        let ids = configs.iter().map(|config| config.id).collect();
        format!("a replica of {} is being moved to another server", named(ids))
    };
    if let Some(cause) = stuck.first().and_then(|config| stuck_copy(topology, config)) {
        let sentence = format!("{}, but {cause}: {REMOVE_CAUSE}", fact(&stuck));
        report.add(Finding {
            in_progress: false,
            ..Finding::new(FindingCode::VolumeMoving, sentence)
        });
    }
    if !advancing.is_empty() {
        let sentence = fact(&advancing) + &with_figures(report.pending.moves);
        report.find(FindingCode::VolumeMoving, sentence);
    }
}
