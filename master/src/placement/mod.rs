//! Chooses the servers for new volumes and for further replicas, by the rules of a replica
//! placement.
//!
//! Pure: capacities and randomness are passed in. A placement is found whenever one exists. Whether
//! anything should be created is decided in `plan`.

mod capacity;
mod choice;
mod eligibility;
mod error;
mod location;
mod pending;
mod targets;

pub(crate) use capacity::{
    MIN_VOLUME_SPACE_BYTES, ServerCapacity, capacities, default_disk, has_left, is_forgotten,
    is_staying, takes_volumes,
};
pub use choice::check_copies;
pub(crate) use choice::{allows, can_place, choose_server, place_replica, place_volumes};
pub(crate) use eligibility::eligible_servers;
pub(crate) use error::PlacementError;
pub(crate) use location::LocationFilter;
pub(crate) use pending::is_to_be_created;
#[cfg(test)]
pub(crate) use pending::reserves_slot;
pub use targets::ReplicaTarget;
pub(crate) use targets::TargetFinder;

#[cfg(test)]
pub(crate) mod tests;
