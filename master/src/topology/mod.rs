//! What the volume servers report: which are alive, their replicas and their free space.
//!
//! This is soft state. Each master rebuilds it from heartbeats within a second of starting, and
//! never persists it. Only the replicated state says which servers belong to the cluster, and who is a
//! member of a volume.
//!
//! A *run*, or incarnation, is one lifetime of a server's process. A restart begins a new one.
//!
//! Pure: time is passed in, and nothing here performs I/O.

pub(crate) mod contradiction;
mod copies;
pub(crate) mod replicas;
mod server;
mod servers;
mod stalls;

pub(crate) use copies::{DirectoryFacts, Fork, RefusedCopy};
pub(crate) use dulse_shared::net::public_url::host_of;
pub(crate) use server::{
    Change, Loss, ServerDetails, Unreachable, VolumeServer, full_address, has_healthy_replica,
    replica_bytes, usable_bytes, with_index,
};
pub(crate) use servers::{Received, Rejection, SILENCE_LIMIT, Topology};
