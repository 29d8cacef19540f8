//! The control loops, which manage volume servers and their replicas automatically.
//!
//! - `heartbeat`: records a server's report, and responds with configurations and a lease.
//! - `enrollment`: maintains the roster, and refuses copies of a data directory.
//! - `reachability`: calls each server at its advertised addresses.
//! - `liveness`: detects within milliseconds that a server's process has died.
//! - `replication`: fails volumes over, and repairs and moves their replicas.
//! - `progress`: measures whether copies advance, and finds flapping servers.
//! - `marks`: records how far each volume is committed. `surplus`: finds the replicas that may be
//!   removed.
//! - `growth`: creates volumes, and deletes expired ones.
//! - `cleanup`: forgets replaced servers, has second copies of adopted volumes set aside, and changes
//!   the disk types of volumes.
//!
//! Every master receives heartbeats and detects failures. Only the leader acts, and it commits each
//! decision through Raft before it tells a server.

pub(crate) mod cleanup;
pub mod enrollment;
pub mod growth;
pub(crate) mod heartbeat;
pub mod liveness;
pub(crate) mod marks;
pub(crate) mod master_probes;
pub(crate) mod progress;
pub(crate) mod reachability;
pub mod replication;
mod surplus;
