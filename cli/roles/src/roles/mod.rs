//! The servers that a process can run: how each is configured, started and stopped.

mod gateway;
mod in_place_restore;
mod lifetime;
mod listening;
mod master;
mod minio;
mod mounts;
mod ready;
mod s3_listener;
mod server;
mod volume;

pub use gateway::run_gateway;
pub use listening::is_unspecified;
pub use master::run_master;
pub use mounts::{
    MASTER_DATABASE, backup_record_path, check_backup_disk, has_volume_files, is_initialized,
    is_unmounted, record_backup_disk,
};
pub use server::{MasterDirs, is_listed_on, run_server};
pub use volume::run_volume;
