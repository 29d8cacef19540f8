//! How much is left in the cluster: slots for new volumes, and bytes in those that take writes.
//!
//! As of the last heartbeats. Of disks that are low on space, and of servers that stop or are not
//! there, nothing counts.

use std::{collections::HashMap, hash::Hash};

use dulse_shared::id::ReplicaPlacement;
use serde::Serialize;

use super::{LayoutKey, VolumeLayout};
use crate::topology::{Topology, VolumeServer};

/// What is left, over everything that takes writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub(crate) struct Capacity {
    /// Volumes that servers may hold, whether they have room or not.
    pub(crate) max_volumes: u64,
    /// Volumes that can still be created; never more than `max_volumes`.
    pub(crate) free_slots: u64,
    /// Bytes on the disks of directories with room above the marks below which nothing is created,
    /// each directory by itself: two on one file system count twice.
    pub(crate) free_disk_bytes: u64,
    /// Bytes that still fit into the writable volumes.
    pub(crate) writable_bytes: u64,
    /// Volumes that assign picks from.
    pub(crate) writable_volumes: u64,
}

impl Capacity {
    /// That of the whole cluster.
    pub(crate) fn of(topology: &Topology, layouts: &HashMap<LayoutKey, VolumeLayout>) -> Self {
        let mut capacity = Self::default();
        for server in topology.alive() {
            capacity.max_volumes = capacity.max_volumes.saturating_add(server.max_volumes());
        }
        for server in topology.alive().filter(|server| server.takes_writes()) {
            capacity.free_slots = capacity.free_slots.saturating_add(server.empty_slots(None));
            let free = free_bytes(server);
            capacity.free_disk_bytes = capacity.free_disk_bytes.saturating_add(free);
        }
        for layout in layouts.values() {
            capacity.writable_bytes = capacity.writable_bytes.saturating_add(layout.room_bytes);
            capacity.writable_volumes += layout.writable.ids().len() as u64;
        }
        capacity
    }

    /// How much new data fits when every byte is replicated by `placement`.
    pub(crate) fn usable_bytes(topology: &Topology, placement: ReplicaPlacement) -> u64 {
        let per_rack = u64::from(placement.same_rack()) + 1;
        let per_center = per_rack + u64::from(placement.other_racks());
        let replicas = per_center + u64::from(placement.other_data_centers());
        let servers = free_by(topology, |server| server.id);
        let racks = free_by(topology, |server| (&server.data_center, &server.rack));
        let centers = free_by(topology, |server| &server.data_center);
        usable(servers, 1, replicas)
            .min(usable(racks, per_rack, replicas))
            .min(usable(centers, per_center, replicas))
    }
}

fn free_bytes(server: &VolumeServer) -> u64 {
    let roomy = server.dirs.iter().filter(|dir| !dir.is_low);
    roomy.map(|dir| dir.free_bytes.saturating_sub(dir.min_free_bytes)).sum()
}

/// The free bytes of each failure domain.
fn free_by<'a, K: Eq + Hash>(
    topology: &'a Topology,
    domain: impl Fn(&'a VolumeServer) -> K,
) -> Vec<u64> {
    let mut free = HashMap::<K, u64>::new();
    for server in topology.alive().filter(|server| server.takes_writes()) {
        let sum = free.entry(domain(server)).or_default();
        *sum = sum.saturating_add(free_bytes(server));
    }
    free.into_values().collect()
}

/// However large a domain is, it takes only `per_domain` replicas: the rest must fit into the smaller ones.
fn usable(mut free: Vec<u64>, per_domain: u64, mut replicas: u64) -> u64 {
    free.sort_unstable();
    let mut usable = u64::MAX;
    while replicas > 0 {
        usable = usable.min(free.iter().copied().fold(0, u64::saturating_add) / replicas);
        free.pop();
        replicas = replicas.saturating_sub(per_domain);
    }
    usable
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_need_space_in_different_domains() {
        assert_eq!(usable(vec![69, 69, 69], 1, 1), 207);
        assert_eq!(usable(vec![69, 69, 69], 1, 2), 103);
        assert_eq!(usable(vec![1000, 10, 20], 1, 2), 30);
        assert_eq!(usable(vec![1000], 1, 2), 0);
        assert_eq!(usable(vec![1000, 10], 2, 3), 10);
    }
}
