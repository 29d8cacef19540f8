//! Administrative work on a running cluster, through its ports, that both commands and server roles
//! use.

mod minio_survey;
mod progress;
mod s3_data;

pub use minio_survey::survey;
pub(crate) use progress::every_interval;
pub use progress::with_progress;
pub use s3_data::{OrphanScanCounts, S3Data, quarantine_orphans};
