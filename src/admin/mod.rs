//! Work on a running cluster through its ports, which both commands and roles do.

mod error;
mod primaries;
mod progress;
mod remote;
mod s3_data;

pub(crate) use error::{damaged, failed, request_failed};
pub(crate) use progress::with_progress;
pub(crate) use remote::{remote_masters, wait_for_cluster};
pub(crate) use s3_data::{S3Data, Scanned, quarantine_orphans};
