//! The cluster's free capacity: slots for new volumes, and bytes in writable ones.
//!
//! The figures are those of the last heartbeats. Disks that are low on space do not count, nor do
//! servers that are stopping or dead.

use std::{
    collections::{HashMap, HashSet},
    hash::Hash,
};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{capacity::Work, id::ReplicaPlacement, wire::DiskType};
use serde::Serialize;

use super::{LayoutKey, VolumeLayout};
use crate::{
    placement::{RackSizes, Site, eligible_servers, rack_sizes, takes_replicas, takes_volumes},
    topology::{Topology, VolumeServer, host_of, usable_bytes},
};

/// The cluster's free capacity, summed over the servers that accept writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Capacity {
    /// The sum of all live servers' volume limits, whatever their free space.
    pub(crate) max_volumes: u64,
    /// The number of free volume slots. Never more than `max_volumes`.
    pub free_slots: u64,
    /// Free bytes above the reserve, in directories that are not low on space. Directories on one
    /// file system count once.
    pub(crate) free_disk_bytes: u64,
    /// Bytes that still fit into the writable volumes.
    pub(crate) writable_bytes: u64,
    /// The number of volumes that assignments pick from.
    pub(crate) writable_volumes: u64,
}

impl Capacity {
    pub(crate) fn of(topology: &Topology, layouts: &HashMap<LayoutKey, VolumeLayout>) -> Self {
        let mut capacity = Self::default();
        for server in topology.alive() {
            capacity.max_volumes = capacity.max_volumes.saturating_add(server.max_volumes());
        }
        for server in topology.alive().filter(|server| takes_replicas(server)) {
            capacity.free_slots = capacity.free_slots.saturating_add(server.empty_slots(None));
        }
        let free = free_bytes(topology.alive().filter(|server| takes_replicas(server)), None);
        capacity.free_disk_bytes =
            free.iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add);
        for layout in layouts.values() {
            capacity.writable_bytes =
                capacity.writable_bytes.saturating_add(layout.remaining_bytes);
            capacity.writable_volumes += layout.writable.ids().len() as u64;
        }
        capacity
    }
}

/// How much can still be stored, after replication, on the servers that a replication setting can
/// use.
#[derive(Clone, Copy)]
pub(crate) struct UsableCapacity {
    pub(crate) bytes: u64,
    /// The number of new volumes for which there are slots for all replicas.
    pub(crate) volumes: u64,
}

impl UsableCapacity {
    pub(crate) fn of(
        state: &ClusterState,
        topology: &Topology,
        placement: ReplicaPlacement,
        disk: &DiskType,
    ) -> Self {
        let suited =
            topology.alive().filter(|it| takes_volumes(state, it) && topology.has_disk(it, disk));
        let racks = rack_sizes(topology, state, disk);
        let servers = eligible_servers(placement, &racks, suited);
        let slots = servers.iter().map(|server| (*server, server.empty_slots(Some(disk))));
        Self {
            volumes: replicated(slots.collect(), placement, &racks),
            bytes: replicated(free_bytes(servers.into_iter(), Some(disk)), placement, &racks),
        }
    }
}

/// How many bytes or volumes fit after replication, given each server's `free` amount. A placement
/// that stays within a rack or a data center fills each separately.
fn replicated(
    free: Vec<(&VolumeServer, u64)>,
    placement: ReplicaPlacement,
    racks: &RackSizes,
) -> u64 {
    let spans_centers = placement.other_data_centers() > 0;
    let short = free.iter().filter(|(server, _)| racks.is_short(placement, Site::of(server)));
    let with_short_rack: HashSet<&String> = short.map(|(server, _)| &server.data_center).collect();
    let mut groups = HashMap::<_, Vec<_>>::new();
    for (server, amount) in free {
        let spans_racks = spans_centers
            || placement.other_racks() > 0
            || with_short_rack.contains(&server.data_center);
        let center = (!spans_centers).then_some(&server.data_center);
        let rack = (!spans_racks).then_some(&server.rack);
        groups.entry((center, rack)).or_default().push((server, amount));
    }
    groups.values().map(|free| replicated_within(free, placement)).fold(0, u64::saturating_add)
}

fn replicated_within(free: &[(&VolumeServer, u64)], placement: ReplicaPlacement) -> u64 {
    let per_rack = u64::from(placement.same_rack()) + 1;
    let per_center = per_rack + u64::from(placement.other_racks());
    let replicas = per_center + u64::from(placement.other_data_centers());
    let machines = free_by(free, |server| host_of(&server.url));
    // Replicas share a machine only if there are too few machines.
    let separate = if machines.len() as u64 >= replicas {
        machines
    } else {
        free_by(free, |server| server.id)
    };
    let racks = free_by(free, |server| (&server.data_center, &server.rack));
    let centers = free_by(free, |server| &server.data_center);
    usable(separate, 1, replicas)
        .min(usable(racks, per_rack, replicas))
        .min(usable(centers, per_center, replicas))
}

/// Each server's free bytes for new data, on disks of one type or of all. Directories on one file
/// system get equal shares of it.
fn free_bytes<'a>(
    servers: impl Iterator<Item = &'a VolumeServer>,
    disk: Option<&DiskType>,
) -> Vec<(&'a VolumeServer, u64)> {
    let servers: Vec<&VolumeServer> = servers.collect();
    let mut sharers = HashMap::<(&str, u64), u64>::new();
    for server in &servers {
        for device in &server.file_systems {
            *sharers.entry((host_of(&server.url), *device)).or_default() += 1;
        }
    }
    let free = |server: &'a VolumeServer| {
        let dirs = server.dirs.iter().enumerate();
        let dirs = dirs.filter(|(_, dir)| disk.is_none_or(|disk| dir.disk == *disk));
        let shares = dirs.map(|(index, dir)| {
            let count = server
                .file_systems
                .get(index)
                .and_then(|device| sharers.get(&(host_of(&server.url), *device)));
            usable_bytes(dir, Work::Placement) / count.copied().unwrap_or(1)
        });
        (server, shares.fold(0, u64::saturating_add))
    };
    servers.into_iter().map(free).collect()
}

/// The free bytes of each failure domain.
fn free_by<'a, K: Eq + Hash>(
    free: &[(&'a VolumeServer, u64)],
    domain: impl Fn(&'a VolumeServer) -> K,
) -> Vec<u64> {
    let mut sums = HashMap::<K, u64>::new();
    for (server, bytes) in free {
        let sum = sums.entry(domain(server)).or_default();
        *sum = sum.saturating_add(*bytes);
    }
    sums.into_values().collect()
}

/// How much data fits into failure domains with these `free` amounts, with `replicas` copies and at
/// most `per_domain` in each. However large a domain is, the remaining copies must fit into the
/// smaller ones.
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
