//! The master: agrees with its peers on which volumes exist, who holds them and which ids are
//! handed out, and tells clients where to write and read.

mod assign;
mod catalog;
mod cluster;
mod cluster_log;
pub mod cluster_state;
mod coding;
mod colocation;
mod config;
mod continuation;
mod contradiction;
mod convergence;
mod copies;
mod copy_rooms;
mod desired_state;
mod error;
mod event_board;
mod events;
mod executor;
mod full_disk;
mod gauges;
mod graphs;
mod health;
mod heartbeat;
mod http;
mod key_range;
mod leader;
mod leases;
mod moves;
mod placement;
pub mod plan;
mod raft;
mod rebuild_budget;
mod recovery;
mod removal;
mod replicas;
mod server;
#[cfg(test)]
mod simulated_file;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod testing;
mod topology;
mod trouble;
mod volume_layout;
mod watch;

pub use catalog::CatalogService;
pub use colocation::Colocation;
pub use config::{MasterConfig, MasterOptions, VolumesBeside};
pub use error::MasterStartError;
pub use placement::check_copies;
pub use raft::{Survivor, SurvivorError};
pub use server::Master;
