//! Chooses the servers for new volumes and for further replicas, by the rules of a replica
//! placement.
//!
//! The code is pure: capacities and randomness are passed in. A placement is found whenever one
//! exists. Whether anything should be created is decided in `plan`.

mod capacity;
mod choice;
mod eligibility;
mod error;
mod location;
mod pending;
mod targets;

pub(crate) use capacity::{MIN_VOLUME_SPACE_BYTES, all_capacities, default_disk, is_staying};
pub use capacity::{ServerCapacity, capacities, has_left, is_forgotten, takes_volumes};
pub use choice::{allows, check_copies, place_replica, place_volumes};
pub(crate) use choice::{can_place, choose_server};
pub(crate) use eligibility::eligible_servers;
pub(crate) use error::{NO_WRITABLE_VOLUMES, PlacementError};
pub use location::LocationFilter;
pub(crate) use pending::is_to_be_created;
#[cfg(test)]
pub(crate) use pending::reserves_slot;
pub use targets::{ReplicaTarget, TargetFinder};

#[cfg(test)]
pub(crate) mod tests;
