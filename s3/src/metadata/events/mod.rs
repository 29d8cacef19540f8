//! The transactional outbox: targets, the rules that subscribe buckets to them, and their queues.

pub(crate) mod entry;
pub(crate) mod kind;
pub(crate) mod listeners;
pub(crate) mod outbox;
pub(crate) mod queue;
pub(crate) mod room;
pub(crate) mod rules;
pub(crate) mod subscribed_buckets;
pub(crate) mod subscriptions;
pub(crate) mod targets;
