//! Work on a running cluster through its ports, which both commands and roles do.

mod progress;
mod s3_data;

pub(crate) use progress::with_progress;
pub(crate) use s3_data::{S3Data, Scanned, quarantine_orphans};
