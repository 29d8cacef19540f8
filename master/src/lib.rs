//! The master: agrees with its peers on which volumes exist, who holds them and which ids are
//! allocated, and tells clients where to write and read.
//!
//! This crate starts a master, and exports the stable names of the internal crates beneath it.

pub mod cluster_state;
pub mod plan;
mod server;

pub use dulse_master_admin::http::console_routes;
pub use dulse_master_core::{
    catalog_service::CatalogService, cluster::boards::Colocation, placement::check_copies,
};
pub use dulse_master_raft::raft::UnusedCluster;
pub use dulse_master_raft::{
    config::{MasterConfig, MasterOptions, VolumesBeside},
    raft::{Survivor, SurvivorError},
};
pub use server::BoundMaster;
pub use server::{Master, MasterStartError};
