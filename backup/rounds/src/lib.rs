//! Backup and restore: where the backup format, the S3 catalog and the volume engine meet.
//!
//! [`dulse_client::backup`] has the format, and [`dulse_s3::backup`] what concerns the catalog's rows.
//!
//! Internal: it has no stable API.

mod catalog_copy;
mod catalog_export;
mod catalog_import;
mod contents;
mod hold;
mod needles;
mod reference_index;
mod references;
mod restore;
mod round;
mod suspects;
mod tail;

pub use catalog_import::{ImportState, descends_from};
pub use contents::Contents;
pub use needles::{ScannedNeedles, open_files, verify_volume};
pub use references::ReferenceCheck;
pub use restore::{Restore, await_served, require_inventory};
pub use round::{LossArgs, OUTDATED, Published, Rounds, remind_of_master_key, show_in_status};
