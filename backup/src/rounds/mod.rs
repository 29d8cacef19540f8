//! Backup and restore: where the backup format, the S3 catalog and the volume engine meet.
//!
//! [`crate::directory`] has the format, and [`dulse_s3::backup`] what concerns the catalog's rows.

mod catalog_copy;
mod catalog_export;
mod catalog_import;
mod contents;
mod corrupt_records;
mod generation_args;
mod hold;
mod lifecycle_rules;
mod needles;
mod older_copy;
mod overwritten;
mod reference_index;
mod references;
mod restore;
mod retention_args;
mod round;
mod salvage;
mod suspects;
mod tail;
mod verification;
mod volume_files;

pub use catalog_import::{ImportState, Kinship, kinship};
pub use contents::Contents;
pub use generation_args::{GenerationArgs, prepare_to_read};
pub use lifecycle_rules::EnabledRules;
pub use needles::verify_volume;
pub use restore::{Restore, await_served, require_inventory};
pub use retention_args::RetentionArgs;
pub use round::{LossArgs, OUTDATED, Published, Rounds, remind_of_master_key};
pub use salvage::{Salvaged, UploadFiles};
pub use verification::Verification;
pub use volume_files::{facts_of, open_volume};
