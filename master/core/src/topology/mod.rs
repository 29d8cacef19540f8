//! What the volume servers report: which are alive, their replicas and their free space.
//!
//! This is soft state. Each master rebuilds it from heartbeats within a second of starting, and
//! never persists it. Only the replicated state says which servers belong to the cluster, and who
//! is a member of a volume.
//!
//! A *run*, or incarnation, is one lifetime of a server's process. A restart begins a new one.
//!
//! The code is pure: time is passed in, and nothing here performs I/O.

pub mod addresses;
mod change;
pub(crate) mod contradiction;
mod copies;
pub mod corruption;
mod details;
pub mod failed_copies;
mod file_systems;
pub mod replicas;
mod server;
mod servers;
mod staged;
mod stalls;
mod ticks;
pub(crate) mod unreadable;
mod unsettled;

pub use change::TopologyChange;
pub(crate) use copies::{DirectoryFacts, RefusedCopy};
pub(crate) use details::ServerDetails;
pub use dulse_shared::net::public_url::host_of;
pub(crate) use file_systems::{free_shares, kernel_of, users_by_file_system, working_dirs};
pub(crate) use server::{
    DeathCause, SILENCE_LIMIT, Unreachable, full_address, replica_bytes, usable_bytes, with_index,
};
pub use server::{VolumeServer, has_healthy_replica};
pub use servers::Topology;
pub(crate) use servers::{HeartbeatReceipt, Rejection};
pub(crate) use staged::{CopyTrouble, StagedCopies};
#[cfg(test)]
pub(crate) use ticks::SILENT_TICKS;
