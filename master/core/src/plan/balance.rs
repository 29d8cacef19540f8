//! Chooses the replica moves that even out disk usage. The largest replicas go first, to need the
//! fewest moves.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_raft::cluster_state::{ClusterState, Move};
use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::{DiskType, VolumeConfig, VolumeState},
};

use crate::{
    placement::{TargetFinder, takes_volumes},
    topology::{Topology, has_healthy_replica},
};

/// Servers are balanced when their usage differs by less than this fraction of their capacity.
pub(crate) const TOLERANCE: f64 = 0.05;
/// The maximum number of moves in one plan. Disk usage is measured again before the next plan.
pub(crate) const MAX_MOVES: usize = 100;

/// The usage of a server's disks of one type.
pub(crate) struct ServerLoad {
    pub(crate) server: ServerId,
    pub(crate) used_bytes: u64,
    total_bytes: u64,
    /// The replicas that can move and their sizes, the largest first.
    replicas: Vec<(VolumeId, u64)>,
}

impl ServerLoad {
    #[expect(clippy::cast_precision_loss, reason = "a ratio")]
    pub(crate) fn part(&self, bytes: u64) -> f64 {
        bytes as f64 / self.total_bytes.max(1) as f64
    }

    pub(crate) fn fullness(&self) -> f64 {
        self.part(self.used_bytes)
    }
}

/// Plans the next replica moves that even out disk usage. The list is empty if the servers are
/// balanced.
pub fn plan_moves(
    state: &ClusterState,
    topology: &Topology,
    shard_bytes: &BTreeMap<ServerId, u64>,
) -> Vec<(VolumeId, Move)> {
    let disks = topology.alive().flat_map(|server| &server.dirs).map(|dir| &dir.disk);
    let disks: BTreeSet<&DiskType> = disks.collect();
    let mut finder = TargetFinder::new(state, topology, std::iter::empty());
    let mut moves = Vec::new();
    for disk in disks {
        let mut loads = loads(state, topology, disk, shard_bytes);
        while moves.len() < MAX_MOVES
            && let Some(next) = next_move(state, &mut finder, &mut loads)
        {
            // A volume has one move at a time.
            loads.iter_mut().for_each(|load| load.replicas.retain(|(id, _)| *id != next.0));
            moves.push(next);
        }
    }
    moves
}

/// The disk usage of each server that takes volumes and has disks of type `disk`. A server's shards
/// count towards each of its disk types.
pub(crate) fn loads(
    state: &ClusterState,
    topology: &Topology,
    disk: &DiskType,
    shard_bytes: &BTreeMap<ServerId, u64>,
) -> Vec<ServerLoad> {
    let servers = topology.alive().filter(|server| takes_volumes(state, server));
    let of_disk = servers.filter(|server| server.dirs.iter().any(|dir| dir.disk == *disk));
    let load = of_disk.map(|server| {
        let reports = server.volumes.values().filter(|report| report.disk == *disk);
        let can_go = |id| {
            let is_here = |config: &VolumeConfig| {
                config.has_member(server.id)
                    && config.state == VolumeState::Writable
                    && config.coding.is_none()
            };
            state.volume(id).is_some_and(is_here)
                && !state.moves.contains_key(&id)
                && has_healthy_replica(server, id)
        };
        let replica_bytes: u64 = reports.clone().map(|report| report.size_bytes).sum();
        let used_bytes = replica_bytes + shard_bytes.get(&server.id).unwrap_or(&0);
        let mut replicas: Vec<(VolumeId, u64)> = reports
            .filter(|report| can_go(report.id))
            .map(|report| (report.id, report.size_bytes))
            .collect();
        replicas.sort_unstable_by_key(|(id, bytes)| (std::cmp::Reverse(*bytes), *id));
        let dirs = server.dirs.iter().filter(|dir| dir.disk == *disk);
        let total_bytes = dirs.map(|dir| dir.total_bytes).sum();
        ServerLoad { server: server.id, used_bytes, total_bytes, replicas }
    });
    load.collect()
}

/// Plans a move of the fullest server's largest replica that fits on another server without making
/// that server the fuller of the two. If there is none, tries the next fullest server.
fn next_move(
    state: &ClusterState,
    finder: &mut TargetFinder<'_>,
    loads: &mut [ServerLoad],
) -> Option<(VolumeId, Move)> {
    loads.sort_by(|one, other| one.fullness().total_cmp(&other.fullness()));
    let mut left = loads;
    while let Some((fullest, others)) = left.split_last_mut() {
        if let Some(next) = others.iter_mut().find_map(|to| move_one(state, finder, fullest, to)) {
            return Some(next);
        }
        left = others;
    }
    None
}

fn move_one(
    state: &ClusterState,
    finder: &mut TargetFinder<'_>,
    from: &mut ServerLoad,
    to: &mut ServerLoad,
) -> Option<(VolumeId, Move)> {
    if from.fullness() - to.fullness() < TOLERANCE {
        return None;
    }
    let moved = Move { from: from.server, to: to.server };
    let fits = |(id, bytes): &(VolumeId, u64)| {
        let is_fuller =
            to.part(to.used_bytes + bytes) > from.part(from.used_bytes.saturating_sub(*bytes));
        let config = state.volume(*id).filter(|_| !is_fuller && *bytes > 0);
        config.is_some_and(|config| finder.allows_automatic(config, &moved))
    };
    let at = from.replicas.iter().position(fits)?;
    let (id, bytes) = from.replicas.remove(at);
    from.used_bytes -= bytes;
    to.used_bytes += bytes;
    Some((id, moved))
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{
        clock::BootTime,
        wire::{Incarnation, VolumeReport},
    };

    use super::*;
    use crate::testing::{dir, heartbeat, plain_layout, report, server};

    const GB: u64 = 1 << 30;

    /// Servers with disks of 100 GB and unreplicated volumes of these sizes in GB. One of 70 GB
    /// cannot be moved.
    fn moves(servers: &[&[u64]]) -> Vec<(u128, u128, u64)> {
        let mut state = ClusterState::default();
        let mut topology = Topology::default();
        let mut sizes = Vec::new();
        for (n, volumes) in (1..).zip(servers) {
            let key = plain_layout();
            let first = u32::try_from(sizes.len()).unwrap() + 1;
            state.apply(&Command::CreateVolumes {
                collection: key.collection,
                placement: key.placement,
                ttl: key.ttl,
                disk: key.disk,
                members: volumes.iter().map(|_| vec![(server(n), Incarnation(1))]).collect(),
            });
            let reports = (first..)
                .zip(*volumes)
                .map(|(id, gb)| VolumeReport { size_bytes: gb * GB, ..report(id) });
            let mut last_seen = heartbeat(n, reports.collect());
            let used: u64 = volumes.iter().sum();
            last_seen.dirs = vec![dir(100, 0)];
            last_seen.dirs[0].free_bytes = (100 - used) * GB;
            last_seen.dirs[0].total_bytes = 100 * GB;
            topology.receive(last_seen, BootTime::default()).unwrap();
            sizes.extend(*volumes);
        }
        let large = (1..).zip(&sizes).filter(|(_, gb)| **gb == 70);
        let moved = Move { from: server(1), to: server(2) };
        state.moves.extend(large.map(|(id, _)| (VolumeId::new(id).unwrap(), moved)));
        let planned = plan_moves(&state, &topology, &BTreeMap::new()).into_iter();
        let size = |id: VolumeId| sizes[id.as_u32() as usize - 1];
        planned.map(|(id, m)| (m.from.as_u128(), m.to.as_u128(), size(id))).collect()
    }

    #[test]
    fn a_plan_moves_only_one_replica_of_a_volume() {
        let mut state = ClusterState::default();
        let key = plain_layout();
        let placement = "001".parse().unwrap();
        state.apply(&Command::CreateVolumes {
            collection: key.collection,
            placement,
            ttl: key.ttl,
            disk: key.disk,
            members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]; 4],
        });
        let mut topology = Topology::default();
        for (n, count) in [(1, 4), (2, 4), (3, 0)] {
            let replica = |id| VolumeReport { size_bytes: 10 * GB, placement, ..report(id) };
            let mut last_seen = heartbeat(n, (1..=count).map(replica).collect());
            last_seen.dirs = vec![dir(100, 0)];
            last_seen.dirs[0].free_bytes = 60 * GB;
            last_seen.dirs[0].total_bytes = 100 * GB;
            topology.receive(last_seen, BootTime::default()).unwrap();
        }
        let planned = plan_moves(&state, &topology, &BTreeMap::new());
        let volumes: Vec<u32> = planned.iter().map(|(id, _)| id.as_u32()).collect();
        assert_eq!(volumes, [1, 2]);
    }

    #[test]
    fn no_move_brings_the_replicas_of_a_volume_onto_fewer_machines() {
        let mut state = ClusterState::default();
        let key = plain_layout();
        let placement = "002".parse().unwrap();
        state.apply(&Command::CreateVolumes {
            collection: key.collection,
            placement,
            ttl: key.ttl,
            disk: key.disk,
            members: vec![[1, 2, 3].map(|n| (server(n), Incarnation(1))).into(); 4],
        });
        let mut topology = Topology::default();
        // The only server of the first machine is the fullest.
        for (n, machine, count, total_gb) in
            [(1, 1, 4, 50), (2, 2, 4, 100), (3, 2, 4, 100), (4, 2, 0, 100)]
        {
            let replica = |id| VolumeReport { size_bytes: 10 * GB, placement, ..report(id) };
            let mut last_seen = heartbeat(n, (1..=count).map(replica).collect());
            last_seen.url = format!("10.0.0.{machine}:808{n}");
            last_seen.dirs = vec![dir(100, 0)];
            last_seen.dirs[0].total_bytes = total_gb * GB;
            topology.receive(last_seen, BootTime::default()).unwrap();
        }
        let planned = plan_moves(&state, &topology, &BTreeMap::new());
        assert!(!planned.is_empty());
        assert!(planned.iter().all(|(_, moved)| moved.from != server(1)), "{planned:?}");
    }

    #[test]
    fn an_empty_server_gets_its_share_in_few_moves() {
        assert_eq!(moves(&[&[20, 20, 10, 1], &[20, 20, 10], &[]]), [(1, 3, 20), (2, 3, 10)]);
        assert_eq!(moves(&[&[10, 10], &[10, 8]]), []);
        assert_eq!(moves(&[&[60], &[]]), [], "the other one would be as full");
        assert_eq!(moves(&[&[70, 5], &[10, 10, 10]]), [(1, 2, 5)], "what cannot go counts");
        assert_eq!(moves(&[&[70], &[30, 30], &[]]), [(2, 3, 30)], "the next fullest gives");
    }
}
