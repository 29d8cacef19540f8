//! Consensus among the masters: the replicated log on disk, elections and membership.
//!
//! The rest of the master sees only [`Raft`]. No type of the consensus library leaves this
//! directory, and the stored formats are our own (`persistence::format`), each with a version.

mod bootstrap;
mod election;
mod error;
mod members;
mod metrics;
mod monitor;
mod node;
mod persistence;
mod proposals;
mod recovery;
mod status;
mod transport;
mod type_config;

#[cfg(test)]
mod tests;

pub use error::{ProposeError, RaftStartError};
pub use node::{Raft, RaftConfig};
pub use persistence::database::DATABASE_FILE;
pub use recovery::{
    damage::DamagedMaster,
    survivor::{Survivor, SurvivorError},
    unused::UnusedCluster,
};
pub use status::Leadership;
