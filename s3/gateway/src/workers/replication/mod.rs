//! Copies the versions of replicated buckets to other S3 stores. `events` drains the queues that name them.

pub mod check;
mod comparison;
pub mod copier;
pub mod destination;
mod listing_check;
pub mod memory_bucket;
mod reconcile;
pub mod remote_bucket;
pub(crate) mod replicator;
pub mod scan;
mod throttle;
mod upload;
