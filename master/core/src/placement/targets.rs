//! Chooses the target server for a replica that is missing or is being moved.

use std::collections::{BTreeSet, HashMap};

use dulse_master_raft::cluster_state::{ClusterState, Move};
use dulse_shared::{
    id::{ReplicaPlacement, ServerId},
    wire::{Condition, DiskType, VolumeConfig, VolumeState},
};

use super::{
    ServerCapacity, Shortfall, capacities, choose_server, machine_count, place_moved_replica,
    place_replica, sites_of,
};
use crate::topology::{Topology, VolumeServer};

/// The maximum number of concurrent replica transfers to one server. A low limit lets each finish
/// soon, while the others wait.
const TRANSFERS_AT_ONCE: usize = 2;
/// A permissive replication setting for placing stubs: up to five in one rack, or in as many racks
/// of one data center.
const ANY_RACKS: ReplicaPlacement = ReplicaPlacement::from_byte(44);

/// Where a missing replica can be created. The public API calls it `Room`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum ReplicaTarget {
    /// No target is chosen yet, because the missing member may still return.
    Later,
    /// No target is available now: the servers with capacity are receiving other replicas, or the
    /// missing member is in maintenance. The volume is readable meanwhile.
    Busy,
    /// No server has capacity.
    Nowhere,
    /// Create the replica on this server, which has none yet.
    On(ServerId),
}

/// Finds target servers for replicas during one round of planning. Each replica is charged to its
/// target's remaining capacity.
pub struct TargetFinder<'a> {
    state: &'a ClusterState,
    topology: &'a Topology,
    by_disk: HashMap<DiskType, Vec<ServerCapacity>>,
    /// The number of running transfers to each server.
    transfers: HashMap<ServerId, usize>,
    /// The number of staged copies on each server. They delay other moves, but no repair.
    staged: HashMap<ServerId, usize>,
}

impl<'a> TargetFinder<'a> {
    /// Creates a finder that counts the transfers which are already running for the `degraded`
    /// volumes.
    pub fn new(
        state: &'a ClusterState,
        topology: &'a Topology,
        degraded: impl Iterator<Item = &'a VolumeConfig>,
    ) -> Self {
        let mut transfers = HashMap::new();
        for config in degraded {
            if let VolumeState::Repairing { target } = config.state
                && topology.has_replica(config)
                && !config.has_stubs()
            {
                *transfers.entry(target).or_default() += 1;
            }
        }
        Self { state, topology, by_disk: HashMap::new(), transfers, staged: HashMap::new() }
    }

    /// Counts the staged copies on these servers, each as one transfer.
    pub(crate) fn count_staged(&mut self, targets: impl Iterator<Item = ServerId>) {
        for target in targets {
            *self.staged.entry(target).or_default() += 1;
        }
    }

    /// Whether `target`, which stages a copy of the volume, may still get its next replica. The copy
    /// already has its space, its volume slot and its turn.
    pub(crate) fn keeps(
        &mut self,
        config: &VolumeConfig,
        moved: Option<&Move>,
        target: ServerId,
    ) -> bool {
        let Self { state, topology, by_disk, .. } = self;
        let find = || capacities(topology, state, &config.disk).unwrap_or_default();
        let mut capacities = by_disk.entry(config.disk.clone()).or_insert_with(find).clone();
        for capacity in capacities.iter_mut().filter(|capacity| capacity.server == target) {
            capacity.free_slots = 1;
            capacity.repair_slots = 1;
            capacity.new_replica_bytes = u64::MAX;
            capacity.repair_bytes = u64::MAX;
        }
        let mut finder = Self::new(state, topology, std::iter::empty());
        finder.by_disk.insert(config.disk.clone(), capacities);
        finder.find(config, moved, |server| server != target) == ReplicaTarget::On(target)
    }

    /// Reserves `bytes` for each replica that a volume would lack under `placement`, and returns
    /// whether they all fit.
    pub(crate) fn reserve_for(
        &mut self,
        config: &VolumeConfig,
        placement: ReplicaPlacement,
        bytes: u64,
    ) -> bool {
        let Self { state, topology, by_disk, .. } = self;
        let find = || capacities(topology, state, &config.disk).unwrap_or_default();
        let capacities = by_disk.entry(config.disk.clone()).or_insert_with(find);
        let members = config.members.iter().filter_map(|member| topology.server(member.server));
        let mut servers: Vec<&VolumeServer> = members.collect();
        while servers.len() < placement.copies() {
            let is_other = |capacity: &ServerCapacity| {
                servers.iter().all(|server| server.id != capacity.server)
            };
            let placed = place_replica(placement, &servers, capacities, bytes, is_other);
            let Some(server) = placed.and_then(|id| topology.server(id)) else { return false };
            servers.push(server);
        }
        true
    }

    /// Whether any server could take another replica of a volume, now or after its running
    /// transfers.
    pub fn has_target(&mut self, config: &VolumeConfig) -> bool {
        let staged = &self.topology.staged;
        let has_failed = |server| staged.failures.contains(&(config.id, server));
        staged.targets.contains_key(&config.id)
            || self.find(config, None, has_failed) != ReplicaTarget::Nowhere
    }

    /// Whether a move that nobody has asked for by name has a target, and leaves the replicas no closer
    /// together than they are.
    pub(crate) fn allows_automatic(&mut self, config: &VolumeConfig, moved: &Move) -> bool {
        let machines = machine_count(self.state, self.topology);
        let shortfall = |ids: &mut dyn Iterator<Item = ServerId>| {
            let servers: Vec<_> = ids.filter_map(|id| self.topology.server(id)).collect();
            Shortfall::of(config.placement, &sites_of(&servers), machines)
        };
        let members = || config.members.iter().map(|member| member.server);
        let mut after = members().map(|id| if id == moved.from { moved.to } else { id });
        shortfall(&mut after) <= shortfall(&mut members())
            && self.find(config, Some(moved), |_| false) != ReplicaTarget::Nowhere
    }

    /// An automatic move of the replica on `from`, to the allowed server with the most free space.
    pub(crate) fn automatic_move(&mut self, config: &VolumeConfig, from: ServerId) -> Option<Move> {
        let mut targets = capacities(self.topology, self.state, &config.disk).unwrap_or_default();
        targets.retain(|it| !self.topology.staged.failures.contains(&(config.id, it.server)));
        targets.sort_by_key(|target| std::cmp::Reverse(target.new_replica_bytes));
        let mut moves = targets.iter().map(|target| Move { from, to: target.server });
        moves.find(|moved| self.allows_automatic(config, moved))
    }

    /// Finds a server for one more replica, among those that have not recently refused it. For a
    /// move, only its destination qualifies. A flapping server is the last choice. A repair that has
    /// no other target replaces a damaged replica in place.
    pub fn find(
        &mut self,
        config: &VolumeConfig,
        moved: Option<&Move>,
        has_refused: impl Fn(ServerId) -> bool,
    ) -> ReplicaTarget {
        let id = config.id;
        // Files that are already there may be the last remains of some data.
        let has_no_files = |server: &VolumeServer| {
            !has_refused(server.id)
                && !server.volumes.contains_key(&id)
                && !server.has_unusable_files(id)
        };
        // The transfer takes intact records from such a replica, and moves it to the trash.
        let is_damaged = |server: &VolumeServer| {
            !has_refused(server.id)
                && server.volumes.get(&id).is_some_and(|it| it.condition == Condition::Damaged)
        };
        let flapping = &self.topology.flapping;
        if !flapping.is_empty() {
            let is_steady = |it: &VolumeServer| has_no_files(it) && !flapping.contains(&it.id);
            let steady = self.find_among(config, moved, &is_steady);
            if steady != ReplicaTarget::Nowhere {
                return steady;
            }
        }
        match self.find_among(config, moved, &has_no_files) {
            ReplicaTarget::Nowhere if moved.is_none() && config.state != VolumeState::Writable => {
                self.find_among(config, moved, &is_damaged)
            }
            target => target,
        }
    }

    fn find_among(
        &mut self,
        config: &VolumeConfig,
        moved: Option<&Move>,
        is_candidate: &dyn Fn(&VolumeServer) -> bool,
    ) -> ReplicaTarget {
        let Self { state, topology, by_disk, transfers, staged } = self;
        let find = || capacities(topology, state, &config.disk).unwrap_or_default();
        let capacities = by_disk.entry(config.disk.clone()).or_insert_with(find);
        let holders: Vec<ServerId> = config.holders().map(|member| member.server).collect();
        let can_take = |capacity: &ServerCapacity| {
            // The source of a move that has not ended yet could never join.
            let is_meant = moved.is_none_or(|moved| moved.to == capacity.server)
                && !state.is_leaving(config.id, capacity.server);
            is_meant
                && !holders.contains(&capacity.server)
                && topology.server(capacity.server).is_some_and(is_candidate)
        };
        let mut servers: Vec<&VolumeServer> =
            topology.reports_of(config).map(|(server, _)| server).collect();
        servers.retain(|server| {
            let is_moved = moved.is_some_and(|moved| moved.from == server.id);
            !is_moved && !state.leaving.contains(&server.id)
        });
        let bytes = topology.largest_replica_bytes(config);
        if config.has_stubs() {
            let stub = place_stub(config, &servers, capacities, bytes, &can_take);
            return stub.map_or(ReplicaTarget::Nowhere, ReplicaTarget::On);
        }
        let is_free = |capacity: &ServerCapacity| {
            let is_planned = config.state == VolumeState::Writable;
            let staged = staged.get(&capacity.server).filter(|_| is_planned).unwrap_or(&0);
            transfers.get(&capacity.server).unwrap_or(&0) + staged < TRANSFERS_AT_ONCE
        };
        let is_lost = topology.reports_of(config).count() < config.log_copies();
        let mut place = |may_take: &dyn Fn(&ServerCapacity) -> bool| {
            if !is_lost && moved.is_some() {
                let placement = config.placement;
                return place_moved_replica(placement, &servers, capacities, bytes, may_take);
            }
            if !is_lost {
                return place_replica(config.placement, &servers, capacities, bytes, may_take);
            }
            let fits = |capacity: &ServerCapacity| {
                capacity.repair_slots > 0 && capacity.repair_bytes > bytes && may_take(capacity)
            };
            let capacity = choose_server(config.placement, &servers, capacities, fits)?;
            capacity.take_slot(bytes);
            Some(capacity.server)
        };
        if let Some(server) = place(&|capacity| can_take(capacity) && is_free(capacity)) {
            *transfers.entry(server).or_default() += 1;
            return ReplicaTarget::On(server);
        }
        if place(&can_take).is_some() { ReplicaTarget::Busy } else { ReplicaTarget::Nowhere }
    }
}

/// Chooses the server for another stub of an erasure-coded volume, which has more stubs than its
/// replication setting has replicas.
///
/// Stubs may be anywhere in the data center, once they span as many racks as that setting asks for.
/// Deletes depend on them, so they need no free slot and may use the reserve.
fn place_stub(
    config: &VolumeConfig,
    others: &[&VolumeServer],
    capacities: &mut [ServerCapacity],
    bytes: u64,
    can_take: &dyn Fn(&ServerCapacity) -> bool,
) -> Option<ServerId> {
    let racks: BTreeSet<&str> = others.iter().map(|server| &*server.rack).collect();
    let needs_rack = racks.len() <= config.placement.other_racks().into();
    let fits = |capacity: &ServerCapacity| {
        can_take(capacity) && !(needs_rack && racks.contains(&*capacity.rack))
    };
    let capacity = choose_server(ANY_RACKS, others, capacities, |capacity| {
        capacity.reclaim_bytes > bytes && fits(capacity)
    })?;
    capacity.take_slot(bytes);
    Some(capacity.server)
}
