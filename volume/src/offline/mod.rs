//! Tools for a data directory that no server has open: check, repair, export and import.

pub mod check;
pub mod directory;
pub mod export;
mod export_coded;
mod export_name;
mod export_search;
pub mod repair;
pub mod seaweedfs_ec;
mod shards;
mod volume_files;
