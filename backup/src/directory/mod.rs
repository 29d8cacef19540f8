//! Backup directories: their format, how one is written, and the calls that restore from one.
//!
//! Catalog rows are opaque here. The caller holds garbage collection and knows which needles they reference.

mod append;
mod backup_dir;
mod backup_file;
mod catalog_file;
mod catalog_state;
mod checksums;
mod cluster_calls;
mod compat;
mod copier;
mod corrupt_records;
mod damage;
mod digest;
mod download;
mod entry;
mod files;
mod generation;
mod history;
mod layers;
mod listing;
mod manifest;
mod names;
mod older_files;
mod preparation;
pub mod progress;
mod publication;
mod published;
mod reference_spool;
mod retention;
mod selection;
mod snapshot_header;
mod upload;
mod volume_set;
mod writer;

pub use append::IndexTail;
pub use backup_dir::BackupDir;
pub use backup_file::{BackupFile, FileReader};
pub use catalog_state::CatalogState;
pub use checksums::{AllGenerations, Mismatch};
pub use cluster_calls::{assign_volume, report_mirror, reserve_ids, restore_settings};
pub use copier::CopyOptions;
pub use corrupt_records::{CorruptRecord, OlderCopy, RecordEngine, Scan, ServerRows};
pub use damage::Damage;
pub use entry::{FileEntry, VolumeEntry};
pub use generation::{Generation, is_served};
pub use layers::{CatalogFiles, CatalogRows, Layers, Line};
pub use listing::{ListedGeneration, Listing, forget_generations};
pub use manifest::{CatalogEntry, Decisions, Manifest, NeedleSet, Series};
pub use names::GENERATIONS;
pub use publication::RetentionOutcome;
pub use reference_spool::ReferenceSpool;
pub use retention::{Deferral, GenerationInfo, GenerationState, Retention};
pub use selection::At;
pub use upload::upload_files;
pub use writer::{BackupWriter, CopySummary};
