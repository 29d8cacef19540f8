//! A rate limiter for background work, in bytes per second and without bursts.

use std::{num::NonZeroU64, time::Duration};

use parking_lot::Mutex;

use crate::clock::{BootTime, Clock};

/// A rate limiter whose rate is shared by all its users.
#[derive(Debug)]
pub struct Pacer {
    bytes_per_sec: NonZeroU64,
    next_at: Mutex<BootTime>,
}

impl Pacer {
    pub fn new(bytes_per_sec: NonZeroU64) -> Self {
        Self { bytes_per_sec, next_at: Mutex::default() }
    }

    /// Reserves `bytes`, and returns how long to wait from `now`. Unused time earns no credit.
    pub fn wait(&self, bytes: u64, now: BootTime) -> Duration {
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(self.bytes_per_sec.get());
        let length = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        let mut next_at = self.next_at.lock();
        let start = now.max(*next_at);
        *next_at = start.plus(length);
        start.since(now)
    }

    /// Waits until the rate limit allows `bytes` more.
    pub async fn take(&self, bytes: u64) {
        tokio::time::sleep(self.wait(bytes, Clock::System.boot())).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_are_spread_evenly_and_idle_time_earns_no_credit() {
        let pacer = Pacer::new(NonZeroU64::new(1000).unwrap());
        let start = BootTime::default();
        let secs = Duration::from_secs;
        assert_eq!(pacer.wait(2000, start), Duration::ZERO);
        assert_eq!(pacer.wait(2000, start), secs(2));
        assert_eq!(pacer.wait(500, start.plus(secs(3))), secs(1));
        let late = start.plus(secs(100));
        assert_eq!(pacer.wait(1000, late), Duration::ZERO);
        assert_eq!(pacer.wait(1000, late), secs(1));
    }
}
