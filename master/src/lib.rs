//! The master: agrees with its peers on which volumes exist, who holds them and which ids are
//! allocated, and tells clients where to write and read.
//!
//! `master/raft` replicates its state, and `master/core` plans and serves clients. This crate has the
//! rest, top layer first:
//!
//! - `server`: starts and stops a master.
//! - `http`: the pages, and the routes of the commands.
//! - `recovery`: continues a cluster after its masters have lost their quorum.
//! - `commands`: operator commands, such as drain, move and repair.

mod commands;
mod http;
mod recovery;
mod server;

pub use crate::http::console_routes;
pub use dulse_master_core::config::{MasterConfig, MasterOptions};
pub use dulse_master_core::{
    catalog_service::CatalogService, cluster::boards::Colocation, placement::check_copies,
};
pub use dulse_master_raft::{
    config::{RaftOptions, VolumesBeside},
    raft::{Survivor, SurvivorError, UnusedCluster},
};
pub use server::{BoundMaster, Master, MasterStartError};
