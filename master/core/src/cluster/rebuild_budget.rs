//! Limits the CPU time that rebuilding the layouts takes.
//!
//! A rebuild is linear in the number of volumes, and the number of triggers grows with the number
//! of servers. With this token bucket, a cluster of ordinary size rebuilds at once, and a very
//! large one still has time for other work.

use std::time::Duration;

use dulse_shared::clock::BootTime;

/// Rebuilds of the layouts may use `1 / SHARE` of one core.
const SHARE: u32 = 10;
/// The unpaid rebuild time at which the next rebuild is deferred.
const MAX_OWED: Duration = Duration::from_millis(100);

/// A token bucket that limits the CPU time spent on rebuilding the layouts.
#[derive(Debug, Default)]
pub(crate) struct RebuildBudget {
    owed: Duration,
    counted_to: BootTime,
}

impl RebuildBudget {
    /// Whether a rebuild may run at `now`.
    pub(crate) fn is_left(&mut self, now: BootTime) -> bool {
        self.owed = self.owed.saturating_sub(now.since(self.counted_to) / SHARE);
        self.counted_to = now;
        self.owed < MAX_OWED
    }

    /// Charges the duration of a rebuild to the budget, even if that overdraws it.
    pub(crate) fn spend(&mut self, time: Duration) {
        self.owed = self.owed.saturating_add(time);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rebuilds_take_a_tenth_of_the_time_and_cheap_ones_are_never_deferred() {
        for took in [1, 30, 250] {
            let mut budget = RebuildBudget::default();
            let mut spent = 0;
            for ms in 0..10_000 {
                if budget.is_left(BootTime::default().plus(Duration::from_millis(ms))) {
                    budget.spend(Duration::from_millis(took));
                    spent += took;
                }
            }
            assert!((1000..=1100 + took).contains(&spent), "{took}: {spent}");
        }
        let mut budget = RebuildBudget::default();
        for ms in 0..10_000 {
            assert!(budget.is_left(BootTime::default().plus(Duration::from_millis(ms))));
            budget.spend(Duration::from_micros(90));
        }
    }
}
