//! Work outside requests: garbage collection, lifecycle, quarantine, check and support for backups.

pub mod backup;
pub mod bucket_metrics;
pub(crate) mod check;
pub(crate) mod collector;
pub mod events;
pub mod lifecycle;
pub(crate) mod master_keys;
pub(crate) mod metrics;
pub mod quarantine;
pub mod recount;
pub(crate) mod references;
pub mod replication;
pub(crate) mod retained;
pub(crate) mod scheduler;
pub(crate) mod sealing;
pub(crate) mod secret_keys;
pub(crate) mod sharing;
pub(crate) mod status;
mod time_slice;
