//! Work on a running cluster through its ports, which both commands and roles do.

mod catalog_import;
mod contents;
mod error;
mod in_place;
mod progress;
mod remote;
mod restore;
mod s3_data;

pub(crate) use catalog_import::{ImportState, descends_from, refuse_unfinished_restore};
pub(crate) use contents::Contents;
pub(crate) use error::{damaged, failed, request_failed};
pub(crate) use in_place::InPlaceRestore;
pub(crate) use progress::with_progress;
pub(crate) use remote::{remote_masters, wait_for_cluster};
pub(crate) use restore::{Restore, await_served, require_inventory};
pub(crate) use s3_data::{S3Data, Scanned, quarantine_orphans};
