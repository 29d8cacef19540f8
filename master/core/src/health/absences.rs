//! Finds the replicas and shards that the cluster state expects, but no running server reports.

use std::collections::{BTreeSet, HashMap};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::ServerId,
    wire::{Coding, VolumeConfig},
};

use crate::{
    control::replication::is_being_created,
    placement::{has_left, is_forgotten},
    topology::{Topology, VolumeServer},
};

/// The servers whose replica or shard of a volume cannot be read.
pub fn absent_servers(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
) -> BTreeSet<ServerId> {
    if is_being_created(state, topology, config) {
        return BTreeSet::new();
    }
    let is_down = |id: &ServerId| topology.server(*id).is_none_or(|server| !server.is_alive);
    let mut absent: BTreeSet<ServerId> = config.holders().map(|holder| holder.server).collect();
    if config.members.len() < config.log_copies() {
        // A failover has removed a member. Only that server's last report identifies it, so any
        // server that has not reported may be the one.
        let former = topology.servers().filter(|server| {
            let may_hold = server.volumes.contains_key(&config.id)
                || server.has_unusable_files(config.id)
                || !topology.has_reported(server.id);
            may_hold && !has_left(state, topology, server)
        });
        absent.extend(former.map(|server| server.id));
    }
    absent.retain(|id| {
        topology.live_report(*id, config.id).is_none_or(|(server, _)| server.is_stale(config))
    });
    absent.extend(shard_holders(config).filter(is_down));
    absent.retain(|id| !is_forgotten(state, topology, *id));
    absent
}

/// For each server that is down, the number of volumes whose replica or shard on it has not been replaced.
pub(crate) fn volumes_of_absent(
    state: &ClusterState,
    topology: &Topology,
) -> HashMap<ServerId, usize> {
    let absent: Vec<&VolumeServer> = topology.servers().filter(|it| !it.is_alive).collect();
    let mut counts: HashMap<ServerId, usize> = absent.iter().map(|it| (it.id, 0)).collect();
    if counts.is_empty() {
        return counts;
    }
    for config in state.configs() {
        let holders = config.holders().map(|holder| holder.server);
        let mut holders: BTreeSet<ServerId> = holders.chain(shard_holders(config)).collect();
        if config.members.len() < config.log_copies() {
            let former = absent.iter().filter(|server| server.volumes.contains_key(&config.id));
            holders.extend(former.map(|server| server.id));
        }
        for server in holders {
            counts.entry(server).and_modify(|count| *count += 1);
        }
    }
    counts
}

fn shard_holders(config: &VolumeConfig) -> impl Iterator<Item = ServerId> {
    let generation = config.coding.as_deref().and_then(Coding::active);
    generation.into_iter().flat_map(|generation| generation.holders.iter().copied())
}
