//! Bucket replication in the catalog: a bucket's rules, the state of its versions, and its target's queue.

pub(crate) mod configuration;
pub(crate) mod progress;
pub(crate) mod queueing;
pub(crate) mod rules;
pub(crate) mod state;
