//! Copies the versions of replicated buckets to other S3 stores. `events` drains the queues that name them.

pub(crate) mod check;
mod comparison;
pub(crate) mod copier;
pub(crate) mod destination;
mod listing_check;
#[cfg(test)]
pub(crate) mod memory_bucket;
mod reconcile;
pub(crate) mod remote_bucket;
pub(crate) mod replicator;
pub(crate) mod scan;
mod throttle;
mod upload;
