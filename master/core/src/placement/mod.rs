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
mod new_volumes;
mod pending;
mod racks;
mod rules;
mod targets;
mod usable_space;

pub(crate) use capacity::{
    MIN_VOLUME_SPACE_BYTES, all_capacities, is_staying, machine_count, rack_sizes,
};
pub use capacity::{
    ServerCapacity, capacities, default_disk, has_left, is_forgotten, server_count, takes_replicas,
    takes_volumes,
};
pub use choice::place_replica;
pub(crate) use choice::{choose_server, place_moved_replica};
pub(crate) use eligibility::eligible_servers;
pub(crate) use error::{NO_WRITABLE_VOLUMES, PlacementError};
pub use location::LocationFilter;
pub(crate) use new_volumes::can_place;
pub use new_volumes::{check_copies, check_servers, place_volumes};
#[cfg(test)]
pub(crate) use pending::reserves_slot;
pub(crate) use pending::{is_to_be_created, was_never_created};
pub(crate) use racks::{RackSizes, Site};
pub(crate) use rules::{Shortfall, is_exact, may_receive, sites_of};
pub use rules::{allows, satisfies};
pub use targets::{ReplicaTarget, TargetFinder};
pub(crate) use usable_space::{Prices, UsableCapacity, waste};

#[cfg(test)]
pub(crate) mod tests;
