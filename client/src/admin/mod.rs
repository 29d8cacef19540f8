//! The calls that inspect and administer a cluster.

pub(crate) mod clocks;
pub mod cluster_health;
mod coding_work;
pub mod copies_work;
pub mod inventory;
pub(crate) mod json_lines;
pub mod masters_work;
pub mod trash;
pub mod volume_work;
mod volumes;
