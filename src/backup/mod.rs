//! Backup and restore: where the backup format, the S3 catalog and the volume engine meet.
//!
//! [`dulse_client::backup`] has the format, and [`dulse_s3::backup`] what concerns the catalog's rows.

mod catalog_import;
mod contents;
mod hold;
mod in_place;
mod needles;
mod references;
mod restore;
mod round;
mod tail;

pub(crate) use catalog_import::{ImportState, descends_from};
pub(crate) use contents::Contents;
pub(crate) use in_place::InPlaceRestore;
pub(crate) use needles::{ScannedNeedles, open_files, verify_volume};
pub(crate) use references::ReferenceCheck;
pub(crate) use restore::{Restore, await_served, require_inventory};
pub(crate) use round::{
    LossArgs, OUTDATED, Published, Rounds, remind_of_master_key, show_in_status,
};
