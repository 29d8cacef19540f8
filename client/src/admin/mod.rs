//! The calls that inspect and administer a cluster.

#[cfg(feature = "commands")]
pub(crate) mod catalog;
pub(crate) mod cluster_health;
#[cfg(feature = "commands")]
mod coding_work;
#[cfg(feature = "commands")]
pub(crate) mod complete_replicas;
pub(crate) mod copies_work;
pub(crate) mod inventory;
pub(crate) mod masters_work;
pub(crate) mod volume_work;
