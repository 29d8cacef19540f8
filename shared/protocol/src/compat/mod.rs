//! Messages of earlier releases, which a rolling upgrade needs.

pub mod legacy_heartbeat;
