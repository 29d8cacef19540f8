//! What is done with a data directory that no server has open: check it, repair it, take out what it holds.

pub mod check;
pub mod directory;
pub mod export;
mod export_coded;
mod export_name;
pub mod repair;
pub mod seaweedfs_ec;
mod shards;
