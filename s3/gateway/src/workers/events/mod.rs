//! Delivery of queued events to their targets.

mod backoff;
pub(crate) mod delivery;
pub(crate) mod failure;
pub mod message;
pub(crate) mod metrics;
mod nats;
pub(crate) mod sender;
pub mod status;
pub(crate) mod supervisor;
#[cfg(test)]
mod tests;
pub mod transport;
mod webhook;
mod window;
