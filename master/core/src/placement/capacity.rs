//! The capacity of each volume server for new replicas.
//!
//! A slot is free if its directory is not low on space, and it is not promised to a volume that is
//! still to be created.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    capacity::Work,
    disk::progress::DiskStatus,
    id::{ReplicaPlacement, ServerId, VolumeId},
    wire::{DirReport, DiskType, FindingCode, Incarnation},
};

use super::{
    LocationFilter, PlacementError,
    pending::reserves_slot,
    racks::{RackSizes, Site},
};
use crate::topology::{Topology, VolumeServer, host_of};

/// The free space with which a server has a free volume slot, unless `--max-volumes` limits it.
pub(crate) const MIN_VOLUME_SPACE_BYTES: u64 = 1 << 20;

/// The capacity of a server that accepts new volumes, on its disks of one type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerCapacity {
    pub server: ServerId,
    pub incarnation: Incarnation,
    /// The server's public `host:port`.
    pub url: String,
    pub(crate) data_center: String,
    pub(crate) rack: String,
    /// The sizes of all racks, for disks of this type.
    pub(crate) racks: Arc<RackSizes>,
    pub free_slots: u64,
    /// The free bytes in the server's directories that are not low on space.
    pub(crate) free_bytes: u64,
    /// The size of the largest new or moved replica that fits.
    pub new_replica_bytes: u64,
    /// The size of the largest replacement for a lost replica or shard that fits. It allows as much
    /// as uploads do, or a new disk could not replace a full one of the same size.
    pub(crate) repair_bytes: u64,
    /// The volume slots available for replacing lost replicas, including those in directories that
    /// are low on space.
    pub(crate) repair_slots: u64,
    /// The space available for stubs, and for shards that replace larger files. It includes most of
    /// the reserve.
    pub(crate) reclaim_bytes: u64,
    /// The status of the disk that would get a new replica.
    pub(crate) disk: DiskStatus,
    /// The server's [prices](super::usable_space) for the placement of new volumes, if they were computed.
    pub(crate) prices: Vec<u64>,
}

impl ServerCapacity {
    /// The machine that the server runs on: the host part of its address.
    pub(crate) fn host(&self) -> &str {
        host_of(&self.url)
    }

    pub(crate) fn site(&self) -> Site<'_> {
        Site::new(&self.data_center, &self.rack, &self.url)
    }

    /// Whether replicas in this server's rack must be on separate machines.
    pub(crate) fn separates_machines(&self, placement: ReplicaPlacement) -> bool {
        self.racks.separates_machines(placement, self.site())
    }

    /// Whether the server matches `location`, and so may be the primary.
    pub(crate) fn matches(&self, location: &LocationFilter) -> bool {
        location.matches(&self.data_center, &self.rack, &self.url)
    }

    /// Reserves one slot and `bytes`.
    pub(crate) fn take_slot(&mut self, bytes: u64) {
        self.free_bytes = self.free_bytes.saturating_sub(bytes);
        self.new_replica_bytes = self.new_replica_bytes.saturating_sub(bytes);
        self.repair_bytes = self.repair_bytes.saturating_sub(bytes);
        self.repair_slots = self.repair_slots.saturating_sub(1);
        self.reclaim_bytes = self.reclaim_bytes.saturating_sub(bytes);
        self.free_slots = self.free_slots.saturating_sub(1);
    }
}

/// Whether a server may get new volumes, regardless of its capacity.
pub fn takes_volumes(state: &ClusterState, server: &VolumeServer) -> bool {
    takes_replicas(server) && !state.leaving.contains(&server.id)
}

/// Whether an operator has given up a server that is not running.
pub fn is_forgotten(state: &ClusterState, topology: &Topology, server: ServerId) -> bool {
    match topology.server(server) {
        // The server has returned since it was forgotten.
        _ if topology.roster().entry(server).is_some() => false,
        Some(known) => !known.is_alive && state.has_forgotten(server, known.incarnation),
        None => state.forgotten.contains_key(&server),
    }
}

/// Whether a server has left the cluster for good: it was forgotten, or has stopped after a
/// complete drain.
pub fn has_left(state: &ClusterState, topology: &Topology, server: &VolumeServer) -> bool {
    let is_drained = || {
        state.leaving.contains(&server.id)
            && !state.configs().any(|it| it.has_member(server.id) || it.has_shard_on(server.id))
    };
    !server.is_alive && (is_forgotten(state, topology, server.id) || is_drained())
}

/// Whether a server still belongs to the cluster, running or not: it is neither drained nor
/// forgotten.
pub(crate) fn is_staying(state: &ClusterState, topology: &Topology, server: ServerId) -> bool {
    !state.leaving.contains(&server) && !is_forgotten(state, topology, server)
}

/// The disk type for requests that specify none: `hdd`, or the most common type if the cluster has
/// no `hdd` disk.
///
/// A server that is merely down counts, so an outage does not move uploads to another type. Newly
/// added `hdd` servers take over only once there are enough for the volumes' replication.
pub fn default_disk(topology: &Topology, state: &ClusterState) -> DiskType {
    let mut servers: BTreeMap<&DiskType, usize> = BTreeMap::new();
    for server in topology.servers().filter(|server| is_staying(state, topology, server.id)) {
        for disk in server.dirs.iter().map(|dir| &dir.disk).collect::<BTreeSet<_>>() {
            *servers.entry(disk).or_default() += 1;
        }
    }
    let hdd = DiskType::default();
    // After a master's restart, a server that has not reported yet is known only from its volumes.
    let is_awaited = |id| !topology.has_reported(id) && is_staying(state, topology, id);
    let on_hdd = || state.configs().filter(|it| it.disk == hdd);
    let needed = match on_hdd().next() {
        Some(_) => 1,
        None => state.configs().map(|it| it.placement.copies()).min().unwrap_or(1),
    };
    if servers.remove(&hdd).is_some_and(|count| count >= needed)
        || on_hdd().flat_map(|it| &it.members).any(|member| is_awaited(member.server))
    {
        return hdd.clone();
    }
    let commonest = servers.into_iter().max_by_key(|(_, count)| *count);
    commonest.map_or(&hdd, |(disk, _)| disk).clone()
}

/// The capacities of the servers that accept volumes now, and have disks of this type.
pub fn capacities(
    topology: &Topology,
    state: &ClusterState,
    disk: &DiskType,
) -> Result<Vec<ServerCapacity>, PlacementError> {
    let mut capacities = all_capacities(topology, state, disk)?;
    capacities.retain(|capacity| capacity.disk < DiskStatus::Hung);
    Ok(capacities)
}

/// Like [`capacities`], but includes the servers whose disks hang. The result is never empty.
pub(crate) fn all_capacities(
    topology: &Topology,
    state: &ClusterState,
    disk: &DiskType,
) -> Result<Vec<ServerCapacity>, PlacementError> {
    let servers: Vec<_> = topology.alive().filter(|s| takes_volumes(state, s)).collect();
    if servers.is_empty() {
        return Err(match topology.alive().find(|server| is_empty_with_other_access(server)) {
            Some(server) => PlacementError::OtherAccess(server.url.clone()),
            None => PlacementError::NoServer,
        });
    }
    let has_disk = |dirs: &[DirReport]| dirs.iter().any(|d| d.disk == *disk);
    let suited = servers.into_iter().filter(|server| has_disk(&server.dirs));
    let reserved = reserved_slots(topology, state, disk);
    let racks = Arc::new(rack_sizes(topology, state, disk));
    let capacity = |server: &VolumeServer| {
        let reserved = reserved.get(&server.id).copied().unwrap_or(0);
        ServerCapacity {
            server: server.id,
            incarnation: server.incarnation,
            url: server.url.clone(),
            data_center: server.data_center.clone(),
            rack: server.rack.clone(),
            racks: racks.clone(),
            free_slots: server.empty_slots(Some(disk)).saturating_sub(reserved),
            free_bytes: server.free_bytes(disk),
            new_replica_bytes: server.usable_bytes(disk, Work::Placement),
            repair_bytes: server.usable_bytes(disk, Work::Repair),
            repair_slots: server.repair_slots(disk).saturating_sub(reserved),
            reclaim_bytes: server.usable_bytes(disk, Work::Reclaim),
            disk: server.disk_for_new_replica(disk),
            prices: Vec::new(),
        }
    };
    let capacities: Vec<ServerCapacity> = suited.map(capacity).collect();
    if capacities.is_empty() {
        return Err(PlacementError::NoSuchDisk(disk.0.clone()));
    }
    Ok(capacities)
}

/// The sizes of the racks, counting the servers with disks of this type that belong to the cluster.
pub(crate) fn rack_sizes(topology: &Topology, state: &ClusterState, disk: &DiskType) -> RackSizes {
    let counts =
        |it: &&VolumeServer| is_staying(state, topology, it.id) && topology.has_disk(it, disk);
    RackSizes::of(topology.servers().filter(counts).map(Site::of))
}

/// The number of servers with disks of this type that belong to the cluster, running or not.
pub fn server_count(state: &ClusterState, topology: &Topology, disk: &DiskType) -> usize {
    let staying = topology.servers().filter(|it| is_staying(state, topology, it.id));
    staying.filter(|server| topology.has_disk(server, disk)).count()
}

/// The number of machines with a server that is neither drained nor forgotten.
pub(crate) fn machine_count(state: &ClusterState, topology: &Topology) -> usize {
    let staying =
        topology.servers().filter(|it| !it.url.is_empty() && is_staying(state, topology, it.id));
    staying.map(|server| host_of(&server.url)).collect::<BTreeSet<_>>().len()
}

/// For each server, the number of slots that are promised to volumes which its reported counts do
/// not include yet.
fn reserved_slots(
    topology: &Topology,
    state: &ClusterState,
    disk: &DiskType,
) -> HashMap<ServerId, u64> {
    // Only these volumes can reserve a slot, and they are few.
    let unserved = topology.alive().flat_map(|server| &server.unserved).map(|volume| volume.id);
    let uncounted = topology.alive().flat_map(|server| server.uncounted_volumes());
    let ids: BTreeSet<VolumeId> =
        state.unmade.iter().copied().chain(unserved).chain(uncounted).collect();
    let configs = ids.into_iter().filter_map(|id| state.volume(id));
    let mut reserved = HashMap::new();
    for config in configs.filter(|config| config.disk == *disk) {
        for member in &config.members {
            let server = topology.server(member.server);
            if server.is_some_and(|server| reserves_slot(state, config, server)) {
                *reserved.entry(member.server).or_insert(0) += 1;
            }
        }
    }
    reserved
}

/// Whether a server may be given replicas. An empty one may not while its access settings differ from
/// the master's, because it might serve them without a token.
pub fn takes_replicas(server: &VolumeServer) -> bool {
    server.takes_writes() && !is_empty_with_other_access(server)
}

fn is_empty_with_other_access(server: &VolumeServer) -> bool {
    server.volumes.is_empty()
        && server.warnings.iter().any(|it| it.code == FindingCode::OtherAccess.as_str())
}
