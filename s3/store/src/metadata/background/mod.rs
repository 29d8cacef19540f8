//! How gateways divide background work by leases, and how far that work has come.

pub mod lease;
pub(crate) mod progress;
pub mod range_leases;
