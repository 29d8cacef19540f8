//! The transactional outbox: targets, the rules that subscribe buckets to them, and their queues.

pub mod entry;
pub mod kind;
pub mod listeners;
pub mod outbox;
pub mod queue;
pub(crate) mod room;
pub mod rules;
pub(crate) mod subscribed_buckets;
pub mod subscriptions;
pub mod target_leases;
pub mod targets;
