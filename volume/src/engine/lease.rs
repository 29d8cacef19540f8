//! The read lease: how long this server may serve reads of replicated volumes without asking other
//! replicas.
//!
//! The masters open no epoch that excludes a server until its lease has expired, or it has
//! accepted its exclusion.

use std::sync::atomic::{AtomicU64, Ordering};

use dulse_shared::{clock::BootTime, wire::LEASE};

/// The time until which this server may serve reads of replicated volumes without asking other
/// replicas.
#[derive(Debug, Default)]
pub struct Lease(AtomicU64);

impl Lease {
    /// Extends the lease, which the leading master granted in response to a request sent at `sent`.
    /// A tenth is held back for clock drift.
    pub fn extend(&self, sent: BootTime) {
        self.0.fetch_max(nanos(sent.plus(LEASE * 9 / 10)), Ordering::Relaxed);
    }

    /// Whether the lease is valid at `now`.
    pub fn holds(&self, now: BootTime) -> bool {
        nanos(now) < self.0.load(Ordering::Relaxed)
    }
}

fn nanos(time: BootTime) -> u64 {
    u64::try_from(time.since(BootTime::default()).as_nanos()).unwrap_or(u64::MAX)
}
