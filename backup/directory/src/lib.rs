//! Backup directories: their format, how one is written, and the calls that restore from one.
//!
//! Catalog rows are opaque here. The caller holds garbage collection and knows which needles they reference.
//!
//! Internal: only the names that `dulse_client::backup` exports are stable.

mod append;
mod catalog_file;
mod catalog_state;
mod cluster_calls;
mod copier;
mod digest;
mod directory;
mod download;
mod entry;
mod files;
mod layers;
mod manifest;
mod reference_spool;
mod snapshot_header;
mod volume_set;
mod writer;

pub use append::IndexTail;
pub use catalog_state::CatalogState;
pub use cluster_calls::{
    assign_volume, inventory, record_backup, report_mirror, reserve_ids, restore_settings,
    upload_volume,
};
pub use copier::CopyOptions;
pub use directory::BackupDir;
pub use entry::{FileEntry, VolumeEntry};
pub use layers::{CatalogRows, Layers, Line};
pub use manifest::{CatalogEntry, Decisions, Manifest, NeedleSet, Series};
pub use reference_spool::ReferenceSpool;
pub use writer::{BackupWriter, CopySummary, Verify};
