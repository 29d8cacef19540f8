//! Why a volume cannot be placed.

use dulse_shared::id::ReplicaPlacement;

use super::LocationFilter;

/// Why no volume can be placed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PlacementError {
    #[error(
        "no volume server is connected: start one with `dulse volume --dir DIR --master \
         HOST:PORT`, using this master's address"
    )]
    NoServer,
    #[error(
        "no volume server has a disk of type {0:?}: start one with `dulse volume --dir DIR:{0}`, \
         or omit the `disk` parameter"
    )]
    NoSuchDisk(String),
    /// Every server has run out of volume slots or is low on space.
    #[error("no writable volumes: every volume server is full; add one or free disk space")]
    Full,
    /// Every server in the requested location has run out of volume slots or is low on space.
    #[error(
        "no writable volumes: every volume server with {0} is full; add one there, free disk \
         space, or request a different location"
    )]
    FullThere(LocationFilter),
    /// Servers have capacity, but not in enough racks or data centers.
    #[error(
        "no writable volumes: replication {0} needs {need}, all with free capacity; add servers, \
         or request replication=000 for a single replica (`dulse status` lists the servers)", need = need_of(*.0)
    )]
    TooClose(ReplicaPlacement),
    /// Enough servers have capacity, but they share machines.
    #[error(
        "no writable volumes: replication {0} needs {need} machines in one rack, but too few are up \
         and have free capacity; start the others or free disk space, or remove the servers of a \
         lost machine with `dulse cluster forget`", need = .0.same_rack() + 1
    )]
    TooFewMachines(ReplicaPlacement),
}

fn need_of(placement: ReplicaPlacement) -> String {
    let mut need = format!("{} volume servers in one rack", placement.same_rack() + 1);
    if placement.other_racks() > 0 {
        need += &format!(", one in each of {} other racks", placement.other_racks());
    }
    if placement.other_data_centers() > 0 {
        need += &format!(", one in each of {} other data centers", placement.other_data_centers());
    }
    need
}
