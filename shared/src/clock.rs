//! The only place that reads a clock.
//!
//! Wall time is for timestamps and expiry. Boot time measures leases, timeouts and latencies: unlike
//! `std::time::Instant`, it keeps running during suspend. Both are injected, so that tests can control them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use rustix::time::{ClockId, Timespec, clock_gettime};

use crate::platform::BOOT_CLOCK;

/// A source of time, cheap to clone.
#[derive(Clone, Debug, Default)]
pub enum Clock {
    #[default]
    System,
    /// A clock for tests, which advances only on request.
    Manual(Arc<ManualClock>),
}

/// A test clock. Wall time is stored as an offset from boot time, so that every change is a single
/// atomic update and a concurrent reader never sees a spurious jump.
#[derive(Debug, Default)]
pub struct ManualClock {
    boot_ns: AtomicU64,
    wall_ahead_ns: AtomicU64,
}

/// Wall time and boot time, read together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reading {
    /// Unix time in nanoseconds.
    pub wall_ns: u64,
    pub boot: BootTime,
}

/// The time since the machine booted, sleep included. It is not comparable across machines.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct BootTime(Duration);

impl Clock {
    /// A manual clock that starts at the Unix time `wall_ns`.
    pub fn manual(wall_ns: u64) -> Self {
        let clock = ManualClock::default();
        clock.wall_ahead_ns.store(wall_ns, Ordering::Relaxed);
        Self::Manual(Arc::new(clock))
    }

    /// Advances both the wall time and the boot time. No effect on the system clock.
    pub fn advance(&self, by: Duration) {
        if let Self::Manual(clock) = self {
            clock.boot_ns.fetch_add(whole_ns(by), Ordering::Relaxed);
        }
    }

    /// Steps the wall time forward, leaving boot time unchanged. No effect on the system clock.
    pub fn jump_ahead(&self, by: Duration) {
        if let Self::Manual(clock) = self {
            clock.wall_ahead_ns.fetch_add(whole_ns(by), Ordering::Relaxed);
        }
    }

    /// Steps the wall time backward, leaving boot time unchanged. No effect on the system clock.
    pub fn jump_back(&self, by: Duration) {
        if let Self::Manual(clock) = self {
            clock.wall_ahead_ns.fetch_sub(whole_ns(by), Ordering::Relaxed);
        }
    }

    pub fn read(&self) -> Reading {
        match self {
            Self::System => Reading { wall_ns: self.wall_ns(), boot: self.boot() },
            Self::Manual(clock) => clock.read(),
        }
    }

    /// Unix time in nanoseconds. A system clock set before 1970 reads as second 0.
    pub fn wall_ns(&self) -> u64 {
        match self {
            Self::System => nanoseconds(clock_gettime(ClockId::Realtime)),
            Self::Manual(clock) => clock.read().wall_ns,
        }
    }

    /// Unix time in seconds.
    pub fn wall_secs(&self) -> u64 {
        self.wall_ns() / 1_000_000_000
    }

    pub fn boot(&self) -> BootTime {
        BootTime(Duration::from_nanos(match self {
            Self::System => nanoseconds(clock_gettime(BOOT_CLOCK)),
            Self::Manual(clock) => clock.boot_ns.load(Ordering::Relaxed),
        }))
    }

    /// The time elapsed since `start`; zero if `start` is in the future.
    pub fn since(&self, start: BootTime) -> Duration {
        self.boot().since(start)
    }

    /// Returns the time until boot time is next a multiple of `period`, which is at most `period`.
    /// Periodic tasks that sleep this long wake together, which costs an idle process less. The
    /// result can be almost zero, so do not use it as the delay between a failure and the check
    /// that confirms it. A manual clock returns the whole period.
    pub fn until_tick(&self, period: Duration) -> Duration {
        match self {
            Self::System => self.boot().until_multiple_of(period),
            Self::Manual(_) => period,
        }
    }
}

impl ManualClock {
    fn read(&self) -> Reading {
        let boot_ns = self.boot_ns.load(Ordering::Relaxed);
        let wall_ns = boot_ns.wrapping_add(self.wall_ahead_ns.load(Ordering::Relaxed));
        Reading { wall_ns, boot: BootTime(Duration::from_nanos(boot_ns)) }
    }
}

impl BootTime {
    /// The time elapsed since `earlier`, saturating at zero.
    pub fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    #[must_use]
    pub fn plus(self, by: Duration) -> Self {
        Self(self.0.saturating_add(by))
    }

    fn until_multiple_of(self, period: Duration) -> Duration {
        let passed_ns = whole_ns(self.0).checked_rem(whole_ns(period)).unwrap_or(0);
        period - Duration::from_nanos(passed_ns)
    }
}

fn whole_ns(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

fn nanoseconds(time: Timespec) -> u64 {
    let seconds = u64::try_from(time.tv_sec).unwrap_or(0);
    let nanoseconds = u64::try_from(time.tv_nsec).unwrap_or(0);
    seconds.saturating_mul(1_000_000_000).saturating_add(nanoseconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_tick_is_in_the_future_and_at_most_a_period_away() {
        let ms = Duration::from_millis;
        for (now, period, left) in
            [(1_200, 500, 300), (1_499, 500, 1), (1_500, 500, 500), (7, 0, 0)]
        {
            assert_eq!(BootTime(ms(now)).until_multiple_of(ms(period)), ms(left));
        }
    }

    #[test]
    fn a_manual_clock_advances_only_on_request() {
        let clock = Clock::manual(5_000_000_000);
        let start = clock.boot();
        assert_eq!(clock.wall_secs(), 5);
        clock.advance(Duration::from_secs(2));
        assert_eq!((clock.wall_secs(), clock.since(start)), (7, Duration::from_secs(2)));
    }

    #[test]
    fn a_jump_moves_wall_time_alone() {
        let clock = Clock::manual(5_000_000_000);
        clock.advance(Duration::from_secs(1));
        clock.jump_ahead(Duration::from_secs(60));
        clock.jump_back(Duration::from_secs(62));
        let boot = BootTime::default().plus(Duration::from_secs(1));
        assert_eq!(clock.read(), Reading { wall_ns: 4_000_000_000, boot });
        assert_eq!((clock.wall_secs(), clock.boot()), (4, boot));
    }

    #[test]
    fn the_system_clocks_return_plausible_times() {
        let clock = Clock::default();
        assert!(clock.wall_secs() > 1_700_000_000);
        assert!(clock.boot() > BootTime::default());
    }
}
