//! What a survivor takes over from the volume servers, once all that matter have joined its timeline. Pure.
//!
//! A volume takes writes in an epoch only after its members have stored it, and each epoch shares a server
//! with the one before. So the latest epoch that took writes is found by asking the servers of every
//! configuration that turns up.

use std::{collections::BTreeMap, sync::Arc};

use dulse_master_core::plan::recovery::highest_epochs;
use dulse_master_raft::cluster_state::{ClusterState, Recovery, ids_above};
use dulse_shared::{
    id::{ClusterId, ServerId},
    wire::{HeldVolumes, Incarnation, VolumeConfig},
};

#[derive(PartialEq, Eq, Debug)]
pub(super) enum Plan {
    /// These servers must join the timeline or be forgotten. Each with its last known run.
    Await(BTreeMap<ServerId, Incarnation>),
    Adopt(Adoption),
}

#[derive(PartialEq, Eq, Debug)]
pub(super) struct Adoption {
    pub(super) ids: Recovery,
    pub(super) volumes: Vec<Arc<VolumeConfig>>,
    /// Messages about what could not be read or decided.
    pub(super) left_out: Vec<String>,
}

/// Plans from what the servers at these addresses hold. All of them have stored the timeline.
pub(super) fn plan(
    state: &ClusterState,
    cluster: ClusterId,
    joined: &[(&str, &HeldVolumes)],
) -> Plan {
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
        return Plan::Await(awaited);
    }
    let is_news = |held: &VolumeConfig| {
        state.unmade.contains(&held.id)
            || state.volume(held.id).is_none_or(|known| held.epoch > known.epoch)
    };
    let max_key = joined.iter().map(|(_, held)| held.max_key).max().unwrap_or(0);
    let max_id = joined.iter().map(|(_, held)| held.max_volume_id).max().unwrap_or(0);
    Plan::Adopt(Adoption {
        ids: ids_above(cluster, max_key, max_id),
        volumes: found.into_values().filter(is_news).map(Arc::new).collect(),
        left_out,
    })
}
