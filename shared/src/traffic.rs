//! Request counters and latency histograms. Each server counts from its start and reports the
//! totals to the masters, which aggregate them.

use std::{
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use serde::{Deserialize, Serialize};

/// The number of latency buckets, two per power of two: 64 µs, 96 µs, 128 µs, … up to 3 s and
/// above.
const CLASSES: usize = 32;
const SHORTEST_LOG2: u32 = 6;

/// The counters of one kind of request, since a server's start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Requests {
    /// Completed requests, including failed ones.
    pub count: u64,
    /// Requests that failed with a server error.
    pub errors: u64,
    /// Payload bytes.
    pub bytes: u64,
    /// The latency histogram.
    pub by_time: [u64; CLASSES],
}

/// The counters of all file reads and writes since a server's start.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Traffic {
    pub reads: Requests,
    /// Uploads and deletes.
    pub writes: Requests,
}

impl Requests {
    /// The increase since `earlier`. A lower count means that the server restarted, so the current
    /// totals are returned in full.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        if earlier.count > self.count {
            return *self;
        }
        self.combine(earlier, u64::saturating_sub)
    }

    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    fn combine(&self, other: &Self, with: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            count: with(self.count, other.count),
            errors: with(self.errors, other.errors),
            bytes: with(self.bytes, other.bytes),
            by_time: std::array::from_fn(|class| with(self.by_time[class], other.by_time[class])),
        }
    }

    /// A latency percentile, rounded up to its bucket's upper bound; `None` without requests.
    pub fn time_of(&self, percent: u64) -> Option<Duration> {
        let all: u64 = self.by_time.iter().sum();
        let rank = (all * percent).div_ceil(100).max(1);
        let mut seen = 0;
        let class = self.by_time.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        class.map(longest)
    }
}

impl Traffic {
    /// The increase since `earlier`: see [`Requests::since`].
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self { reads: self.reads.since(&earlier.reads), writes: self.writes.since(&earlier.writes) }
    }

    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        Self { reads: self.reads.and(&other.reads), writes: self.writes.and(&other.writes) }
    }
}

fn class_of(time: Duration) -> usize {
    let micros = u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1 << SHORTEST_LOG2);
    let doublings = micros.ilog2();
    let is_upper_half = micros >> (doublings - 1) & 1 == 1;
    let class = 2 * (doublings - SHORTEST_LOG2) + u32::from(is_upper_half);
    usize::try_from(class).unwrap_or(CLASSES).min(CLASSES - 1)
}

/// The upper bound of a latency bucket.
fn longest(class: usize) -> Duration {
    let base = 1_u64 << (SHORTEST_LOG2 as usize + class / 2);
    Duration::from_micros(if class.is_multiple_of(2) { base + base / 2 } else { 2 * base })
}

#[derive(Debug, Default)]
struct Counter {
    errors: AtomicU64,
    bytes: AtomicU64,
    by_time: [AtomicU64; CLASSES],
}

impl Counter {
    fn total(&self) -> Requests {
        let by_time = std::array::from_fn(|class| self.by_time[class].load(Relaxed));
        let errors = self.errors.load(Relaxed);
        let bytes = self.bytes.load(Relaxed);
        Requests { count: by_time.iter().sum(), errors, bytes, by_time }
    }
}

#[derive(Debug, Default)]
pub struct TrafficCounter {
    reads: Counter,
    writes: Counter,
}

impl TrafficCounter {
    /// Records one request. `is_error` means a server error, and `bytes` is the payload size.
    pub fn note(&self, is_read: bool, is_error: bool, bytes: u64, time: Duration) {
        let counter = if is_read { &self.reads } else { &self.writes };
        counter.by_time[class_of(time)].fetch_add(1, Relaxed);
        counter.bytes.fetch_add(bytes, Relaxed);
        if is_error {
            counter.errors.fetch_add(1, Relaxed);
        }
    }

    /// The totals since the server started.
    pub fn total(&self) -> Traffic {
        Traffic { reads: self.reads.total(), writes: self.writes.total() }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_percentile_is_at_most_half_above_what_was_measured(
            mut micros in prop::collection::vec(64_u64..2_000_000, 1..200),
            percent in 1_u64..=100,
        ) {
            let counter = TrafficCounter::default();
            for time in &micros {
                counter.note(true, false, 1, Duration::from_micros(*time));
            }
            micros.sort_unstable();
            let rank = (micros.len() as u64 * percent).div_ceil(100);
            let exact = micros[usize::try_from(rank).unwrap() - 1];
            let told = counter.total().reads.time_of(percent).unwrap().as_micros();
            prop_assert!((u128::from(exact)..=u128::from(exact) * 3 / 2 + 1).contains(&told));
        }
    }

    #[test]
    fn a_restarted_server_counts_from_zero() {
        let counted = |count| {
            let counter = TrafficCounter::default();
            (0..count).for_each(|_| counter.note(false, true, 10, Duration::from_secs(9)));
            counter.total()
        };
        assert_eq!(counted(5).since(&counted(3)), counted(2));
        assert_eq!(counted(3).since(&counted(5)), counted(3));
        assert_eq!(counted(3).and(&counted(5)), counted(8));
    }
}
