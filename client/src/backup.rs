//! Backup directories: their format, how one is written, and the calls that restore from one.

pub use dulse_backup_directory::{
    BackupDir, BackupWriter, CatalogEntry, CatalogRows, CopyOptions, CopySummary, Decisions,
    FileEntry, IndexTail, Manifest, NeedleSet, ReferenceSpool, Series, VolumeEntry, assign_volume,
    inventory, report_mirror, reserve_ids, restore_settings, upload_volume,
};
