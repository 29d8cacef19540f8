//! `dulse collection replication`: raises the replication of a collection.

use dulse_shared::{
    id::{Collection, ReplicaPlacement},
    wire::{Code, Problem, VolumeConfig},
};

use crate::{
    cluster::Cluster,
    cluster_state::{Command, Outcome},
    placement::{LocationFilter, capacities, check_copies, place_volumes},
};

pub(super) async fn raise_replication(
    cluster: &Cluster,
    collection: &Collection,
    placement: ReplicaPlacement,
) -> Result<String, Problem> {
    check_copies(placement).map_err(|message| Problem::new(Code::BadRequest, message))?;
    cluster.read(|state, topology| {
        let of_it = state.configs().find(|config| config.collection == *collection);
        let disk = of_it.map(|config| config.disk.clone()).unwrap_or_default();
        let placed = capacities(topology, state, &disk).and_then(|mut capacities| {
            // Check only the topology. Capacity is checked when the replicas are created, and a
            // full server may already hold the existing ones.
            capacities
                .iter_mut()
                .for_each(|capacity| capacity.free_slots = capacity.free_slots.max(1));
            place_volumes(placement, &LocationFilter::default(), capacities, 1, &mut rand::rng())
        });
        let placed =
            placed.map_err(|error| Problem::new(Code::NoWritableVolume, error.to_string()));
        let has_more = |config: &&VolumeConfig| {
            config.collection == *collection && config.placement.copies() > placement.copies()
        };
        match state.configs().find(has_more) {
            None => placed.map(drop),
            Some(config) => {
                let message = format!(
                    "reducing replication is not supported: volume {} of the collection already \
                     has {} replicas",
                    config.id,
                    config.placement.copies()
                );
                Err(Problem::new(Code::BadRequest, message))
            }
        }
    })?;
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
