//! Consensus among the masters: the replicated log on disk, elections and membership.
//!
//! The rest of the master sees only [`Raft`]. No type of the consensus library leaves this
//! directory, and the stored formats are our own ([`format`]), each with a version.

mod address_book;
mod admission;
mod bootstrap;
mod commit_index;
mod database;
mod database_file;
mod discovery;
mod divergence;
mod early_votes;
mod error;
mod format;
mod founding;
mod hello;
mod joining;
mod log_store;
mod maintenance;
mod membership;
mod metrics;
mod monitor;
mod naming;
mod network;
mod node;
mod peers;
mod proposals;
mod resync;
mod retention;
mod routes;
mod rpc;
mod runtime;
mod scrubbing;
mod sole_voter;
mod state_machine;
mod status;
mod storage_thread;
mod stray;
mod survivor;
mod ticker;
mod timeline;
mod timing;
mod type_config;
mod unused;
mod vote_hold;

#[cfg(test)]
mod tests;

pub use database::DATABASE_FILE;
pub use error::{ProposeError, RaftStartError};
pub use node::{Raft, RaftConfig};
pub use status::Leadership;
pub use survivor::{Survivor, SurvivorError};
pub use unused::UnusedCluster;
