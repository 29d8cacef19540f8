//! When gateways renew their registrations and leases, and how those commits are marked.
//!
//! All renewals of all gateways fall on the same moments of the wall clock, so that the leader can
//! put them into one log entry. A clock that is wrong or jumps costs only that saving: a renewal is
//! never due later than one interval after the last, by the monotonic clock.

use std::time::Duration;

use dulse_catalog::lineage::RENEWAL_KEY;
use dulse_shared::clock::{BootTime, Clock};

use crate::metadata::transaction::Transaction;

/// The interval between two renewals.
pub const INTERVAL: Duration = Duration::from_secs(10);

/// Whether a moment for renewals has passed since `renewed_at`.
pub fn is_due(clock: &Clock, renewed_at: BootTime) -> bool {
    let now = clock.read();
    now.boot.since(renewed_at) > since_multiple_of(now.wall_ns, INTERVAL)
}

/// Returns the time until the wall clock is next a multiple of `period`. A task that pauses this
/// long wakes at every moment for renewals, provided that `period` divides [`INTERVAL`].
pub fn until_multiple_of(clock: &Clock, period: Duration) -> Duration {
    period.saturating_sub(since_multiple_of(clock.wall_ns(), period))
}

fn since_multiple_of(wall_ns: u64, period: Duration) -> Duration {
    Duration::from_nanos(wall_ns.checked_rem(period.as_nanos() as u64).unwrap_or(0))
}

/// Marks the next commit as a renewal, which may be delayed briefly and is not anchored. A rollback
/// can lose it unnoticed, so it must only extend what the gateway already has, or advance trusted
/// time.
pub fn mark(txn: &mut Transaction<'_>) {
    txn.require_absent(RENEWAL_KEY.to_owned());
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn no_jump_of_the_wall_clock_delays_a_renewal_beyond_the_interval() {
        for jump_secs in 0..25 {
            let clock = Clock::manual(1_800_000_003_000_000_000);
            let renewed_at = clock.boot();
            assert_eq!(until_multiple_of(&clock, INTERVAL), 7 * SECOND);
            clock.advance(6 * SECOND);
            assert!(!is_due(&clock, renewed_at));
            clock.jump_back(jump_secs * SECOND);
            clock.advance(4 * SECOND);
            assert!(is_due(&clock, renewed_at), "after a jump of {jump_secs} s");
        }
    }
}
