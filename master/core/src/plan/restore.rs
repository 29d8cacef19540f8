//! Decides whether a volume may be restored from a backup, and on which server.
//!
//! A backup is older than any replica, so it never replaces one that a server has or may have.

use dulse_master_raft::cluster_state::{ClusterState, RestoredVolume};
use dulse_shared::{
    id::VolumeId,
    wire::{Code, Epoch, Member, Problem, RestoreVolume, VolumeConfig, VolumeSpec},
};
use rand::Rng;

use crate::{
    placement::{LocationFilter, capacities, check_copies, default_disk, place_volumes},
    topology::{Topology, VolumeServer},
};

/// The decision on restoring one volume from a backup.
pub enum RestorePlan {
    /// Nothing is restored, because the server at this address has a replica.
    Present(String),
    Assign(RestoredVolume),
}

/// Decides whether a volume is restored from a backup, and on which server. `wall_ms` is the
/// current time, in milliseconds since 1970.
pub fn plan_restore(
    state: &ClusterState,
    topology: &Topology,
    request: &RestoreVolume,
    wall_ms: u64,
    rng: &mut impl Rng,
) -> Result<RestorePlan, Problem> {
    let mut volume = request.volume.clone();
    let id = volume.id;
    let known = state.volume(volume.id);
    if known.is_some_and(|known| (&known.collection, known.ttl) != (&volume.collection, volume.ttl))
    {
        return Err(conflict(format!(
            "cannot restore volume {id}: its collection or TTL in the cluster differs from the \
             backup"
        )));
    }
    if let Some(server) = topology.alive().find(|server| has_replica(server, id)) {
        return Ok(RestorePlan::Present(server.url.clone()));
    }
    refuse_unserved_files(topology, id)?;
    if let Some(known) = known.filter(|_| !request.may_lose) {
        refuse_unreachable_holders(state, topology, known)?;
    }
    // The cluster's own settings are newer than the backup's.
    let of_collection = state.placements.get(&volume.collection).copied();
    let raised = of_collection.filter(|placement| placement.copies() > volume.placement.copies());
    volume.placement = known.map(|known| known.placement).or(raised).unwrap_or(volume.placement);
    volume.disk = known.map_or(volume.disk, |known| known.disk.clone());
    let epoch = match known {
        // This is a reset, so its epoch must also exceed any that rolled-back masters have
        // forgotten.
        Some(known) => Epoch(wall_ms.max(known.epoch.0.saturating_add(1))),
        // A deleted volume's last epoch is not recorded, but it is certainly below the time in
        // milliseconds.
        None if state.deleted.contains(id) => Epoch(wall_ms),
        None => Epoch(1),
    };
    let member =
        choose_server(state, topology, &volume, request.bytes, rng).or_else(|refusal| {
            volume.disk = default_disk(topology, state);
            choose_server(state, topology, &volume, request.bytes, rng).map_err(|_| refusal)
        })?;
    let replaces = known.map(|known| known.epoch);
    Ok(RestorePlan::Assign(RestoredVolume { volume, member, replaces, epoch }))
}

fn has_replica(server: &VolumeServer, id: VolumeId) -> bool {
    server.volumes.contains_key(&id) || server.foreign.iter().any(|foreign| foreign.id == id)
}

fn refuse_unserved_files(topology: &Topology, id: VolumeId) -> Result<(), Problem> {
    let found =
        topology.alive().find(|server| server.unserved.iter().any(|volume| volume.id == id));
    found.map_or(Ok(()), |server| {
        Err(conflict(format!(
            "{} has files of volume {id} that it cannot open: move them out of its data directory, \
             restart it, and try again",
            server.url
        )))
    })
}

fn refuse_unreachable_holders(
    state: &ClusterState,
    topology: &Topology,
    config: &VolumeConfig,
) -> Result<(), Problem> {
    let reports_everything = |server: &VolumeServer| {
        server.is_alive && server.seq > 0 && server.dirs.iter().all(|dir| dir.trouble.is_none())
    };
    let may_have_it = |holder: &Member| {
        !state.has_forgotten(holder.server, holder.run)
            && !topology.server(holder.server).is_some_and(reports_everything)
    };
    config.holders().find(may_have_it).map_or(Ok(()), |holder| {
        Err(conflict(format!(
            "{} or one of its disks is unreachable and may hold a newer replica of volume {}: \
             bring it back online, or add --may-lose to accept the loss",
            topology.name_of(holder.server),
            config.id
        )))
    })
}

/// Chooses the server for a restored volume: one with enough free space, and if possible in a
/// location where the other replicas can be placed.
fn choose_server(
    state: &ClusterState,
    topology: &Topology,
    volume: &VolumeSpec,
    bytes: u64,
    rng: &mut impl Rng,
) -> Result<Member, Problem> {
    check_copies(volume.placement).map_err(|message| Problem::new(Code::BadRequest, message))?;
    let placed = capacities(topology, state, &volume.disk).and_then(|mut capacities| {
        for capacity in capacities.iter_mut().filter(|capacity| capacity.new_replica_bytes < bytes)
        {
            capacity.free_slots = 0;
        }
        let anywhere = LocationFilter::default();
        // One readable replica is better than none.
        place_volumes(volume.placement, &anywhere, capacities.clone(), 1, rng)
            .or_else(|_| place_volumes(Default::default(), &anywhere, capacities, 1, rng))
    });
    let no_server = |cause: String| {
        let message = format!("no server can store volume {} ({bytes} bytes): {cause}", volume.id);
        Problem::new(Code::NoWritableVolume, message)
    };
    let first = placed.map_err(|error| no_server(error.to_string()))?.into_iter().flatten().next();
    first
        .map(|(server, run)| Member { server, run })
        .ok_or_else(|| no_server("add a volume server".into()))
}

fn conflict(message: String) -> Problem {
    Problem::new(Code::Conflict, message)
}
