//! How much data fits into the servers' free space after replication, and which replica sets would
//! make it less.
//!
//! However large a failure domain is, it takes only some of a volume's replicas, and the others must
//! fit into the rest. Each such argument gives an upper [`Bound`], and the least bound is what fits.
//!
//! A bound is a weighted sum of the servers' free space, so it gives each server a *price*. A volume
//! whose servers cost more than [`FAIR_PRICE`] lowers the bound by more than it stores. With disks of
//! 8, 1 and 1 TB and two replicas, that is a volume on the two small ones.

use std::collections::{BTreeMap, HashMap, HashSet};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::{ReplicaPlacement, ServerId},
    wire::DiskType,
};

use super::{RackSizes, Site, eligibility::eligible_servers, rack_sizes, takes_volumes};
use crate::topology::{Topology, VolumeServer, free_shares, host_of, users_by_file_system};

/// The total price of a replica set that wastes no space. Every number of replicas divides it.
const FAIR_PRICE: u64 = 2_520;
/// A bound sets prices from when it is within this fraction of the least one. Without a margin, two
/// bounds would take turns, and each would fall while the other sets the prices.
const MARGIN_DIVISOR: u64 = 50;

/// Servers, each with its free bytes or volume slots.
type Free<'a> = [(&'a VolumeServer, u64)];

/// How much can still be stored, after replication, on the servers that a replica placement can use.
#[derive(Clone, Copy)]
pub(crate) struct UsableCapacity {
    pub(crate) bytes: u64,
    /// The part of `bytes` for which each server also has volumes or empty slots.
    pub(crate) bytes_in_volumes: u64,
    /// The number of new volumes for which there are slots for all replicas.
    pub(crate) volumes: u64,
}

/// Each server's price under each bound that limits the usable space, or nearly does.
#[derive(Default)]
pub(crate) struct Prices(HashMap<ServerId, Vec<u64>>);

/// An upper bound on the amount that fits.
#[derive(Default)]
struct Bound {
    amount: u64,
    /// The servers that have a price. The others have more space than can be used.
    prices: Vec<(ServerId, u64)>,
}

/// The replicas of a placement that are in one rack, in one data center, and in all.
#[derive(Clone, Copy)]
struct Replicas {
    in_rack: u64,
    in_center: u64,
    total: u64,
}

/// The servers that a placement can use.
struct Candidates<'a> {
    placement: ReplicaPlacement,
    racks: RackSizes,
    servers: Vec<&'a VolumeServer>,
}

impl UsableCapacity {
    pub(crate) fn of(
        state: &ClusterState,
        topology: &Topology,
        placement: ReplicaPlacement,
        disk: &DiskType,
        volume_size_limit_bytes: u64,
    ) -> Self {
        let candidates = Candidates::of(state, topology, placement, disk);
        let servers = || candidates.servers.iter().copied();
        let slots: Vec<_> = servers().map(|it| (it, it.empty_slots(Some(disk)))).collect();
        let fitting = |free: &Free<'_>| candidates.total(free, Replicas::of(placement)).amount;
        let mut shares = free_shares(servers(), Some(disk));
        let bytes = fitting(&shares);
        for (server, share) in &mut shares {
            *share = room_in_volumes(server, disk, volume_size_limit_bytes).min(*share);
        }
        Self { volumes: fitting(&slots), bytes, bytes_in_volumes: fitting(&shares) }
    }
}

/// How much a server's volumes and empty slots can still take, however large its disks are.
fn room_in_volumes(server: &VolumeServer, disk: &DiskType, limit_bytes: u64) -> u64 {
    let volumes = server.volumes.values().filter(|volume| volume.disk == *disk);
    let rooms = volumes.map(|volume| limit_bytes.saturating_sub(volume.size_bytes));
    rooms.fold(server.empty_slots(Some(disk)).saturating_mul(limit_bytes), u64::saturating_add)
}

impl Prices {
    pub(crate) fn of(
        state: &ClusterState,
        topology: &Topology,
        placement: ReplicaPlacement,
        disk: &DiskType,
    ) -> Self {
        let mut prices = Self::default();
        if placement.copies() == 1 {
            return prices;
        }
        let candidates = Candidates::of(state, topology, placement, disk);
        // A single file system cannot fill unevenly.
        if users_by_file_system(candidates.servers.iter().copied()).len() == 1 {
            return prices;
        }
        let free = free_shares(candidates.servers.iter().copied(), Some(disk));
        let replicas = Replicas::of(placement);
        for group in candidates.groups(&free, replicas) {
            let mut bounds = candidates.bounds(&group, replicas);
            let least = bounds.iter().map(|bound| bound.amount).min().unwrap_or(0);
            bounds.retain(|bound| bound.amount - least <= least / MARGIN_DIVISOR);
            for (index, bound) in bounds.iter().enumerate() {
                for (server, price) in &bound.prices {
                    prices.0.entry(*server).or_insert_with(|| vec![0; bounds.len()])[index] =
                        *price;
                }
            }
        }
        prices
    }

    pub(crate) fn of_server(&self, server: ServerId) -> &[u64] {
        self.0.get(&server).map_or(&[], Vec::as_slice)
    }
}

/// How much usable space a volume on servers with these prices wastes. 0 if it wastes none.
pub(crate) fn waste<'a>(prices: impl Iterator<Item = &'a [u64]> + Clone) -> u64 {
    let bounds = prices.clone().map(<[u64]>::len).max().unwrap_or(0);
    let total = |bound| prices.clone().filter_map(|of_server| of_server.get(bound)).sum::<u64>();
    (0..bounds).map(|bound| total(bound).saturating_sub(FAIR_PRICE)).sum()
}

impl Replicas {
    fn of(placement: ReplicaPlacement) -> Self {
        let in_rack = u64::from(placement.same_rack()) + 1;
        let in_center = in_rack + u64::from(placement.other_racks());
        Self { in_rack, in_center, total: in_center + u64::from(placement.other_data_centers()) }
    }
}

impl<'a> Candidates<'a> {
    fn of(
        state: &ClusterState,
        topology: &'a Topology,
        placement: ReplicaPlacement,
        disk: &DiskType,
    ) -> Self {
        let suited =
            topology.alive().filter(|it| takes_volumes(state, it) && topology.has_disk(it, disk));
        let racks = rack_sizes(topology, state, disk);
        Self { placement, servers: eligible_servers(placement, &racks, suited), racks }
    }

    /// The sum of each group's least bound.
    fn total(&self, free: &Free<'a>, replicas: Replicas) -> Bound {
        let mut total = Bound::default();
        for group in self.groups(free, replicas) {
            let least = self.bounds(&group, replicas).into_iter().min_by_key(|bound| bound.amount);
            let least = least.unwrap_or_default();
            total.amount = total.amount.saturating_add(least.amount);
            total.prices.extend(least.prices);
        }
        total
    }

    /// Splits the servers into groups that fill separately, because the replicas stay within a rack
    /// or a data center.
    fn groups(&self, free: &Free<'a>, replicas: Replicas) -> Vec<Vec<(&'a VolumeServer, u64)>> {
        let short = free.iter().filter(|(it, _)| self.racks.is_short(self.placement, Site::of(it)));
        let with_short_rack: HashSet<&String> = short.map(|(it, _)| &it.data_center).collect();
        let spans_centers = replicas.total > replicas.in_center;
        split(free, |server| {
            let spans_racks =
                replicas.total > replicas.in_rack || with_short_rack.contains(&server.data_center);
            let center = if spans_centers { "" } else { &server.data_center };
            (center, if spans_racks { "" } else { &server.rack })
        })
    }

    fn bounds(&self, group: &Free<'a>, replicas: Replicas) -> Vec<Bound> {
        let Replicas { in_rack, in_center, total } = replicas;
        let mut separate = split(group, |server| host_of(&server.url));
        // Replicas share a machine only if there are too few machines.
        if (separate.len() as u64) < total {
            separate = split(group, |server| server.id);
        }
        let mut bounds = domain_bounds(separate, 1, total);
        let racks = split(group, |server| (&server.data_center, &server.rack));
        bounds.extend(domain_bounds(racks, in_rack, total));
        bounds.extend(domain_bounds(split(group, |server| &server.data_center), in_center, total));
        // The replicas that must be close together need such places by themselves.
        let together = if total > in_center { in_center } else { in_rack };
        if together > 1 && together < total {
            bounds.push(
                self.total(group, Replicas { in_rack, in_center: together, total: together }),
            );
        }
        bounds
    }
}

/// Splits servers by their failure domain, in the order of the domains' names.
fn split<'a, K: Ord>(
    free: &Free<'a>,
    domain: impl Fn(&'a VolumeServer) -> K,
) -> Vec<Vec<(&'a VolumeServer, u64)>> {
    let mut domains = BTreeMap::<K, Vec<_>>::new();
    for (server, amount) in free {
        domains.entry(domain(server)).or_default().push((*server, *amount));
    }
    domains.into_values().collect()
}

/// The bounds for `replicas` copies with at most `per_domain` in each of `domains`: one for all
/// domains, one without the largest, one without the two largest, and so on.
fn domain_bounds(
    mut domains: Vec<Vec<(&VolumeServer, u64)>>,
    per_domain: u64,
    mut replicas: u64,
) -> Vec<Bound> {
    let sum = |free: &Free<'_>| free.iter().map(|(_, it)| *it).fold(0, u64::saturating_add);
    domains.sort_by_cached_key(|domain| sum(domain));
    let mut bounds = Vec::new();
    while replicas > 0 {
        let servers = domains.concat();
        let prices = servers.iter().map(|(server, _)| (server.id, FAIR_PRICE / replicas));
        bounds.push(Bound { amount: sum(&servers) / replicas, prices: prices.collect() });
        domains.pop();
        replicas = replicas.saturating_sub(per_domain);
    }
    bounds
}

#[cfg(test)]
mod tests {
    use dulse_shared::{
        clock::BootTime,
        wire::{DirReport, Heartbeat},
    };

    use super::*;
    use crate::testing::{dir, heartbeat, server};

    /// Servers on machines of their own, each with its rack and its free bytes.
    fn topology(servers: &[(&str, u64)]) -> Topology {
        let mut topology = Topology::default();
        for (n, &(rack, free_bytes)) in (1..).zip(servers) {
            let report = Heartbeat {
                url: format!("10.0.0.{n}:8080"),
                rack: rack.to_owned(),
                dirs: vec![DirReport { free_bytes, min_free_bytes: 0, ..dir(8, 0) }],
                ..heartbeat(n, Vec::new())
            };
            topology.receive(report, BootTime::default()).unwrap();
        }
        topology
    }

    fn usable(placement: &str, servers: &[(&str, u64)]) -> u64 {
        let state = ClusterState::default();
        let placement = placement.parse().unwrap();
        UsableCapacity::of(&state, &topology(servers), placement, &DiskType::default(), 500)
            .bytes_in_volumes
    }

    #[test]
    fn replicas_need_space_in_different_domains() {
        assert_eq!(usable("000", &[("r", 69); 3]), 207);
        assert_eq!(usable("001", &[("r", 69); 3]), 103);
        assert_eq!(usable("001", &[("r", 1000), ("r", 10), ("r", 20)]), 30);
        assert_eq!(usable("001", &[("r", 1000)]), 0);
        assert_eq!(usable("011", &[("a", 500), ("a", 500), ("b", 5), ("b", 5)]), 10);
    }

    #[test]
    fn a_server_takes_no_more_than_its_eight_slots_hold() {
        assert_eq!(usable("001", &[("r", 9_000), ("r", 3_000), ("r", 3_000)]), 5_000);
    }

    #[test]
    fn two_replicas_in_a_rack_need_space_on_two_of_its_machines() {
        let racks = [("a", 80), ("a", 10), ("b", 80), ("b", 10), ("c", 80), ("c", 10)];
        assert_eq!(usable("011", &racks), 30);
    }

    #[test]
    fn a_volume_wastes_space_only_if_it_leaves_out_a_server_that_every_volume_needs() {
        let wasteful = |free_bytes: [u64; 3]| {
            let state = ClusterState::default();
            let placement = "001".parse().unwrap();
            let topology = topology(&free_bytes.map(|bytes| ("r", bytes)));
            let prices = Prices::of(&state, &topology, placement, &DiskType::default());
            [[1, 2], [1, 3], [2, 3]]
                .map(|set| waste(set.iter().map(|n| prices.of_server(server(*n)))) > 0)
        };
        assert_eq!(wasteful([800, 100, 100]), [false, false, true]);
        assert_eq!(wasteful([150, 100, 100]), [false; 3]);
    }
}
