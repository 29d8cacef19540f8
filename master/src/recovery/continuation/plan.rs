//! Decides what a surviving master adopts from the volume servers, once all required servers have
//! joined its timeline. The decision is pure.
//!
//! A volume takes writes in an epoch only after its members have stored that epoch, and each epoch
//! shares a server with the one before. The latest epoch that took writes is therefore found by
//! asking the servers of every configuration that is discovered.

use std::{collections::BTreeMap, sync::Arc};

use dulse_master_core::plan::recovery::highest_epochs;
use dulse_master_raft::cluster_state::{ClusterState, Recovery, ids_above};
use dulse_shared::{
    id::{ClusterId, ServerId},
    wire::{HeldVolumes, Incarnation, VolumeConfig},
};

#[derive(PartialEq, Eq, Debug)]
pub(super) enum ContinuationPlan {
    /// The recovery must wait until these servers join the timeline or are forgotten. Each maps to
    /// its last known run.
    Await(BTreeMap<ServerId, Incarnation>),
    Adopt(Adoption),
}

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Adoption {
    pub(super) ids: Recovery,
    pub(super) volumes: Vec<Arc<VolumeConfig>>,
    /// One message for each volume that is not recovered, because it could not be read or decided.
    pub(super) left_out: Vec<String>,
}

/// Plans a recovery from the volumes that the `joined` servers hold. Each is given with its
/// address, and must have stored the new timeline.
pub(super) fn plan(
    state: &ClusterState,
    cluster: ClusterId,
    joined: &[(&str, &HeldVolumes)],
) -> ContinuationPlan {
    let mut left_out = Vec::new();
    let mut found = highest_epochs(joined, &mut left_out);
    found.retain(|id, _| !state.deleted.contains(*id));
    let mut awaited = BTreeMap::new();
    for holder in state.configs().chain(found.values()).flat_map(VolumeConfig::holders) {
        let has_joined = joined.iter().any(|(_, held)| held.server == holder.server);
        if !has_joined && !state.has_forgotten(holder.server, holder.run) {
            let run = awaited.entry(holder.server).or_insert(holder.run);
            *run = holder.run.max(*run);
        }
    }
    if !awaited.is_empty() {
        return ContinuationPlan::Await(awaited);
    }
    let is_news = |held: &VolumeConfig| {
        state.unmade.contains(&held.id)
            || state.volume(held.id).is_none_or(|known| held.epoch > known.epoch)
    };
    let max_key = joined.iter().map(|(_, held)| held.max_key).max().unwrap_or(0);
    let max_id = joined.iter().map(|(_, held)| held.max_volume_id).max().unwrap_or(0);
    ContinuationPlan::Adopt(Adoption {
        ids: ids_above(cluster, max_key, max_id),
        volumes: found.into_values().filter(is_news).map(Arc::new).collect(),
        left_out,
    })
}
