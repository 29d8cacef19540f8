//! Lowers the replication of volumes. Pure and deterministic.
//!
//! The spare replica leaves as the source of a move does, so it goes to the trash only once the others have
//! confirmed intact replicas in an epoch without it.

use std::sync::Arc;

use dulse_shared::{
    id::{ReplicaPlacement, VolumeId},
    wire::Epoch,
};
use serde::{Deserialize, Serialize};

use super::{ClusterState, Move};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lowering {
    pub id: VolumeId,
    /// The volume's epoch for which the lowering was planned.
    pub epoch: Epoch,
    /// The replica to give up, expressed as a move from the member that leaves to one that stays.
    /// `None` if no member is spare.
    pub spare: Option<Move>,
}

/// Lowers the replication of those `volumes` that are still at their planned epoch, and returns
/// their ids.
pub(super) fn lower(
    state: &mut ClusterState,
    placement: ReplicaPlacement,
    volumes: &[Lowering],
) -> Vec<VolumeId> {
    let mut ids = Vec::new();
    for Lowering { id, epoch, spare } in volumes {
        let Some(config) = state.volumes.get_mut(id).filter(|config| config.epoch == *epoch) else {
            continue;
        };
        Arc::make_mut(config).placement = placement;
        state.moves.extend(spare.map(|spare| (*id, spare)));
        ids.push(*id);
    }
    ids
}
