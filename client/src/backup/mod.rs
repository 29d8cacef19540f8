//! Backup directories: their format, how one is written, and the calls that restore from one.
//!
//! Catalog rows are opaque here. The caller holds garbage collection and knows which needles they reference.

mod catalog_file;
mod cluster_calls;
mod digest;
mod directory;
mod download;
mod legacy;
mod manifest;
mod reference_spool;
mod writer;

pub use catalog_file::CatalogRows;
pub use cluster_calls::{assign_volume, inventory, reserve_ids, upload_volume};
pub use directory::BackupDir;
pub use manifest::{CatalogEntry, FileEntry, Manifest, Series, VolumeEntry};
pub use reference_spool::ReferenceSpool;
pub use writer::{BackupWriter, CopySummary, Verify};
