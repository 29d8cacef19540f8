//! Work outside requests: garbage collection, lifecycle, quarantine, check, rebuild and support for backups.

pub mod backup;
pub(crate) mod bucket_metrics;
pub(crate) mod check;
pub(crate) mod collector;
pub(crate) mod events;
pub(crate) mod lifecycle;
pub(crate) mod master_keys;
pub(crate) mod metrics;
pub(crate) mod quarantine;
pub(crate) mod rebuild;
mod rebuild_adoption;
mod rebuild_buckets;
mod rebuild_outdated;
mod rebuild_parts;
pub(crate) mod recount;
pub(crate) mod references;
pub(crate) mod replication;
pub(crate) mod retained;
pub(crate) mod scheduler;
pub(crate) mod sealing;
pub(crate) mod secret_keys;
pub(crate) mod status;
