//! Bucket replication in the catalog: a bucket's rules, the state of its versions, and its target's queue.

pub mod configuration;
pub mod progress;
pub mod queueing;
pub mod rules;
pub(crate) mod state;
