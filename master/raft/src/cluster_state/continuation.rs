//! The changes that recovery from a surviving master makes to the replicated state. They are pure
//! and deterministic.

use std::sync::Arc;

use dulse_shared::{
    id::ClusterId,
    wire::{FeatureLevel, Timeline, VolumeConfig},
};
use serde::{Deserialize, Serialize};

use super::{
    ClusterState, Command,
    desired::{DesiredChange, Proposal, ReplicatedState},
    ids_above,
    marks::MarkChange,
};

/// The record of the latest recovery from a single surviving master.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Continuation {
    /// The log index at which the survivor became the only voter.
    pub index: u64,
    /// Whether the surviving master has yet to catch up from the volume servers.
    pub(crate) is_pending: bool,
}

impl Continuation {
    /// Moves `state` to a new timeline, and raises its next ids above any that the lost masters can
    /// have assigned.
    pub fn begin(state: &mut ReplicatedState, cluster: ClusterId, timeline: Timeline, index: u64) {
        let ClusterState { next_key, next_volume_id, .. } = state.cluster;
        let ids = ids_above(cluster, next_key, next_volume_id.wrapping_sub(1));
        state.cluster.apply(&Command::RecoverCluster(ids));
        // The old masters may have reached this level, and older servers would not store the timeline.
        state.apply(&Command::RaiseFeatureLevel { level: FeatureLevel::LOWEST }.into());
        let desired = Arc::make_mut(&mut state.desired);
        desired.timeline = timeline;
        desired.continuation = Some(Self { index, is_pending: true });
    }
}

/// Whether a log entry creates, deletes or reconfigures volumes.
pub fn changes_volumes(proposal: &Proposal) -> bool {
    matches!(
        proposal,
        Proposal::Cluster(
            Command::CreateVolumes { .. }
                | Command::AdmitVolume { .. }
                | Command::RestoreVolume(_)
                | Command::RenewEpochs { .. }
                | Command::ChangeVolumes { .. }
                | Command::RecodeVolume(_)
                | Command::DeleteVolumes { .. }
        ) | Proposal::Desired(
            DesiredChange::DiscardVolumes { .. }
                | DesiredChange::ChangeMarks {
                    change: MarkChange::BeginEpochs { .. }
                        | MarkChange::Reset(_)
                        | MarkChange::Lose(_)
                }
        )
    )
}

/// Adopts volume configurations read from sidecars, except those of deleted volumes and those for
/// which the state has the same or a later epoch.
pub fn adopt(state: &mut ClusterState, volumes: &[Arc<VolumeConfig>]) {
    for held in volumes.iter().filter(|held| !state.deleted.contains(held.id)) {
        // The volume may have taken writes, so a missing replica must not be created again empty.
        state.unmade.remove(&held.id);
        let known = state.volumes.entry(held.id).or_insert_with(|| held.clone());
        if held.epoch > known.epoch {
            // Keep the higher replication, because it is raised without a new epoch.
            let placements = [held.placement, known.placement].into_iter();
            let placement = placements.max_by_key(|it| it.copies()).unwrap_or(held.placement);
            *known = Arc::new(VolumeConfig { placement, ..VolumeConfig::clone(held) });
            state.moves.remove(&held.id);
        }
    }
}
