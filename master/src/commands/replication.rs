//! `dulse collection replication`: raises the replication of a collection.

use dulse_master_core::{
    cluster::Cluster,
    placement::{check_copies, check_servers},
};
use dulse_master_raft::cluster_state::{Command, Outcome};
use dulse_shared::{
    id::{Collection, ReplicaPlacement},
    wire::{Code, Problem, VolumeConfig},
};

pub(super) async fn raise_replication(
    cluster: &Cluster,
    collection: &Collection,
    placement: ReplicaPlacement,
) -> Result<String, Problem> {
    check_placeable(cluster, Some(collection), placement)?;
    let above = cluster.log.read(|state| {
        let has_more = |config: &&VolumeConfig| {
            config.collection == *collection && config.placement.copies() > placement.copies()
        };
        state.configs().find(has_more).map(|config| (config.id, config.placement.copies()))
    });
    if let Some((id, replicas)) = above {
        let message = format!(
            "volume {id} of the collection has {replicas} replicas: pass --yes to confirm reducing \
             replication"
        );
        return Err(Problem::new(Code::BadRequest, message));
    }
    let command = Command::PlaceCollection { collection: collection.clone(), placement };
    let changed = match cluster.log.propose(command).await? {
        Outcome::Changed { ids } => ids.len(),
        _ => 0,
    };
    cluster.refresh();
    Ok(format!(
        "new volumes will have {} replicas; {changed} existing volumes are replicated in turn and \
         are read-only during the copy: see `dulse status` for progress",
        placement.copies()
    ))
}

/// Fails unless the cluster has the servers that the placement needs.
pub(super) fn check_placeable(
    cluster: &Cluster,
    collection: Option<&Collection>,
    placement: ReplicaPlacement,
) -> Result<(), Problem> {
    check_copies(placement).map_err(|message| Problem::new(Code::BadRequest, message))?;
    let default_disk = cluster.layouts().default_disk.clone();
    let placed = cluster.read(|state, topology| {
        let of_it = state.configs().find(|config| Some(&config.collection) == collection);
        check_servers(state, topology, of_it.map_or(&default_disk, |it| &it.disk), placement)
    });
    placed.map_err(|error| Problem::new(Code::NoWritableVolume, error.to_string()))
}
