//! The calls that inspect and administer a cluster.

pub mod cluster_health;
mod coding_work;
pub mod copies_work;
pub mod inventory;
pub mod masters_work;
pub mod volume_work;
