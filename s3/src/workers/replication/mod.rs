//! Copies the versions of replicated buckets to other S3 stores. `events` drains the queues that name them.

pub(crate) mod check;
pub(crate) mod copier;
pub(crate) mod remote_bucket;
pub(crate) mod replicator;
mod throttle;
mod upload;
