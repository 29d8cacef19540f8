//! The calls that inspect and administer a cluster.

#[cfg(feature = "commands")]
pub mod catalog;
pub mod cluster_health;
#[cfg(feature = "commands")]
mod coding_work;
#[cfg(feature = "commands")]
pub(crate) mod complete_replicas;
pub mod copies_work;
pub mod inventory;
pub(crate) mod masters_work;
pub mod volume_work;
