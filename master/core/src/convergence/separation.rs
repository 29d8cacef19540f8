//! Finds the volumes that have two replicas on one machine although another machine could take one,
//! and plans the moves that separate them. Does no I/O.
//!
//! Placement avoids this where it can, so such volumes date from when the cluster had fewer
//! machines.

use std::collections::{BTreeSet, HashMap};

use dulse_master_raft::cluster_state::Move;
use dulse_shared::{
    id::ServerId,
    wire::{DiskType, VolumeConfig},
};

use crate::{
    coding::ClusterView,
    placement::{ServerCapacity, allows, capacities, is_staying, place_replica},
    topology::{VolumeServer, host_of},
};

/// A volume that has several replicas on one machine, although another machine could take one.
pub(crate) struct ColocatedVolume<'a> {
    pub(crate) config: &'a VolumeConfig,
    /// The move that separates the replicas. `None` if no other machine has a running server with
    /// capacity.
    pub(crate) relief: Option<Move>,
}

/// The number of machines with a server that is neither drained nor forgotten.
pub(crate) fn machine_count(ClusterView { state, topology }: ClusterView<'_>) -> usize {
    let staying =
        topology.servers().filter(|it| !it.url.is_empty() && is_staying(state, topology, it.id));
    staying.map(|server| host_of(&server.url)).collect::<BTreeSet<_>>().len()
}

/// Returns the volumes with several replicas on one machine, in id order. There is capacity for all
/// their proposed moves together.
pub(crate) fn crowded_volumes(
    cluster_view: ClusterView<'_>,
) -> impl Iterator<Item = ColocatedVolume<'_>> {
    let ClusterView { state, topology } = cluster_view;
    let has_machines = machine_count(cluster_view) > 1;
    let mut by_disk = HashMap::<&DiskType, Vec<ServerCapacity>>::new();
    let replicated =
        state.configs().filter(|config| config.coding.is_none() && config.members.len() > 1);
    replicated.take_while(move |_| has_machines).filter_map(move |config| {
        let (from, others) = split_members(cluster_view, config)?;
        let is_elsewhere = |url: &str| others.iter().all(|it| host_of(&it.url) != host_of(url));
        let could_take = |server: &VolumeServer| {
            is_elsewhere(&server.url)
                && is_staying(state, topology, server.id)
                && topology.has_disk(server, &config.disk)
                && allows(config.placement, &[&others[..], &[server]].concat())
        };
        if !topology.servers().any(could_take) {
            return None;
        }
        let capacities = by_disk
            .entry(&config.disk)
            .or_insert_with(|| capacities(topology, state, &config.disk).unwrap_or_default());
        let can_take = |capacity: &ServerCapacity| {
            is_elsewhere(&capacity.url)
                && topology.server(capacity.server).is_some_and(|server| {
                    !server.volumes.contains_key(&config.id)
                        && !server.has_unusable_files(config.id)
                })
        };
        let bytes = topology.largest_replica_bytes(config);
        let to = place_replica(config.placement, &others, capacities, bytes, can_take);
        Some(ColocatedVolume { config, relief: to.map(|to| Move { from, to }) })
    })
}

/// Splits a volume's members into one that shares its machine with an earlier member, and the rest.
/// `None` if all are on different machines.
fn split_members<'a>(
    ClusterView { topology, .. }: ClusterView<'a>,
    config: &VolumeConfig,
) -> Option<(ServerId, Vec<&'a VolumeServer>)> {
    let mut members: Vec<&VolumeServer> =
        config.members.iter().filter_map(|member| topology.server(member.server)).collect();
    let mut machines = BTreeSet::new();
    let repeated = members.iter().position(|server| !machines.insert(host_of(&server.url)))?;
    Some((members.remove(repeated).id, members))
}
