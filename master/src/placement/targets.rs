//! Where copies can be made for volumes that lack some.

use std::collections::{BTreeSet, HashMap};

use dulse_shared::{
    id::{ReplicaPlacement, ServerId},
    wire::{DiskType, VolumeConfig, VolumeState},
};

use super::{ServerRoom, choose_server, place_copy, rooms};
use crate::{
    cluster_state::{ClusterState, Move},
    topology::{Topology, VolumeServer, replica_bytes},
};

/// Copies that a server is given at a time: the first are whole soon, the others wait for their turn.
const COPIES_AT_ONCE: usize = 2;
/// Allows five replicas in one rack, or in as many racks of one data center.
const ANY_RACKS: ReplicaPlacement = ReplicaPlacement::from_byte(44);

/// Where a copy can be made instead of one that is missing.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum Room {
    /// It is not time yet: who is missing may come back.
    Later,
    /// Not for now: those with room are given other copies first, or an operator said that who is missing
    /// comes back. The volume is read meanwhile.
    Busy,
    /// No server has room.
    Nowhere,
    /// On this server, which has none.
    On(ServerId),
}

/// The room that is left; what is found is taken.
pub(crate) struct CopyRooms<'a> {
    state: &'a ClusterState,
    topology: &'a Topology,
    by_disk: HashMap<DiskType, Vec<ServerRoom>>,
    /// Copies that each server is being given.
    taking: HashMap<ServerId, usize>,
}

impl<'a> CopyRooms<'a> {
    /// What is left beside the copies that volumes among `broken` are being given.
    pub(crate) fn new(
        state: &'a ClusterState,
        topology: &'a Topology,
        broken: impl Iterator<Item = &'a VolumeConfig>,
    ) -> Self {
        let mut taking = HashMap::new();
        for config in broken {
            if let VolumeState::Repairing { target } = config.state
                && topology.has_copy(config)
                && !config.has_stubs()
            {
                *taking.entry(target).or_default() += 1;
            }
        }
        Self { state, topology, by_disk: HashMap::new(), taking }
    }

    /// Takes the space for all the replicas that a volume would lack under `placement`. Whether they fit.
    pub(crate) fn reserve_for(
        &mut self,
        config: &VolumeConfig,
        placement: ReplicaPlacement,
        bytes: u64,
    ) -> bool {
        let Self { state, topology, by_disk, .. } = self;
        let find = || rooms(topology, state, &config.disk).unwrap_or_default();
        let rooms = by_disk.entry(config.disk.clone()).or_insert_with(find);
        let members = config.members.iter().filter_map(|member| topology.server(member.server));
        let mut servers: Vec<&VolumeServer> = members.collect();
        while servers.len() < placement.copies() {
            let is_other =
                |room: &ServerRoom| servers.iter().all(|server| server.id != room.server);
            let placed = place_copy(placement, &servers, rooms, bytes, is_other);
            let Some(server) = placed.and_then(|id| topology.server(id)) else { return false };
            servers.push(server);
        }
        true
    }

    /// Whether any server could take another replica of a volume, now or after its present copies.
    pub(crate) fn has_target(&mut self, config: &VolumeConfig) -> bool {
        self.find(config, None, |_| false) != Room::Nowhere
    }

    /// A server for another copy of a volume, of those that did not refuse it lately: the one that a copy is
    /// `moved` to, if one is.
    pub(crate) fn find(
        &mut self,
        config: &VolumeConfig,
        moved: Option<&Move>,
        has_refused: impl Fn(ServerId) -> bool,
    ) -> Room {
        let Self { state, topology, by_disk, taking } = self;
        let find = || rooms(topology, state, &config.disk).unwrap_or_default();
        let rooms = by_disk.entry(config.disk.clone()).or_insert_with(find);
        let holders: Vec<ServerId> = config.holders().map(|member| member.server).collect();
        let can_take = |room: &ServerRoom| {
            // Files that are there already may be all that is left of something.
            let has_files = || {
                topology.server(room.server).is_none_or(|server| {
                    server.volumes.contains_key(&config.id) || server.has_unusable_files(config.id)
                })
            };
            // The source of a move that has not ended yet could never join.
            let is_meant = moved.is_none_or(|moved| moved.to == room.server)
                && !state.is_leaving(config.id, room.server);
            is_meant && !holders.contains(&room.server) && !has_refused(room.server) && !has_files()
        };
        let reports = topology.reports_of(config);
        let (mut servers, sizes): (Vec<&VolumeServer>, Vec<u64>) =
            reports.map(|(server, report)| (server, replica_bytes(report))).unzip();
        servers.retain(|server| {
            let is_moved = moved.is_some_and(|moved| moved.from == server.id);
            !is_moved && !state.leaving.contains(&server.id)
        });
        let bytes = sizes.into_iter().max().unwrap_or(0);
        if config.has_stubs() {
            let stub = place_stub(config, &servers, rooms, bytes, &can_take);
            return stub.map_or(Room::Nowhere, Room::On);
        }
        let is_free =
            |room: &ServerRoom| taking.get(&room.server).is_none_or(|n| *n < COPIES_AT_ONCE);
        let is_lost = topology.reports_of(config).count() < config.log_copies();
        let mut place = |may_take: &dyn Fn(&ServerRoom) -> bool| {
            if !is_lost {
                return place_copy(config.placement, &servers, rooms, bytes, may_take);
            }
            let fits = |room: &ServerRoom| {
                room.repair_slots > 0 && room.repair_bytes > bytes && may_take(room)
            };
            let room = choose_server(config.placement, &servers, rooms, fits)?;
            room.take_slot(bytes);
            Some(room.server)
        };
        if let Some(server) = place(&|room| can_take(room) && is_free(room)) {
            *taking.entry(server).or_default() += 1;
            return Room::On(server);
        }
        if place(&can_take).is_some() { Room::Busy } else { Room::Nowhere }
    }
}

/// The log of a coded volume has more replicas than its replication setting places. They may be anywhere in the
/// data center, once they span as many racks as that setting asks for. Deletes depend on them, so they need no
/// free slot and may use the reserve.
fn place_stub(
    config: &VolumeConfig,
    others: &[&VolumeServer],
    rooms: &mut [ServerRoom],
    bytes: u64,
    can_take: &dyn Fn(&ServerRoom) -> bool,
) -> Option<ServerId> {
    let racks: BTreeSet<&str> = others.iter().map(|server| &*server.rack).collect();
    let needs_rack = racks.len() <= config.placement.other_racks().into();
    let fits = |room: &ServerRoom| can_take(room) && !(needs_rack && racks.contains(&*room.rack));
    let room =
        choose_server(ANY_RACKS, others, rooms, |room| room.reclaim_bytes > bytes && fits(room))?;
    room.take_slot(bytes);
    Some(room.server)
}
