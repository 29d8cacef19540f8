//! When the failed events of a target are tried again. Pure.
//!
//! One failing key delays no other. Many in a row mean that the target is down, and slow all attempts.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::clock::BootTime;

const FIRST_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(60);
/// So many new failures in a row are an outage, during which each round tries so many keys.
pub(super) const OUTAGE_KEYS: usize = 32;
/// Bounds memory. Further keys wait until some of these succeed.
const MAX_FAILING_KEYS: usize = 100_000;

#[derive(Default)]
pub(super) struct Backoff {
    /// By the hash of bucket and key.
    failing: BTreeMap<u64, Failure>,
    /// The keys that began to fail since the last success.
    streak: usize,
}

struct Failure {
    delay: Duration,
    retry_at: BootTime,
}

impl Backoff {
    pub(super) fn is_due(&self, hash: u64, at: BootTime) -> bool {
        match self.failing.get(&hash) {
            Some(failure) => failure.retry_at <= at,
            None => self.failing.len() < MAX_FAILING_KEYS,
        }
    }

    pub(super) fn is_outage(&self) -> bool {
        self.streak >= OUTAGE_KEYS
    }

    pub(super) fn has_failures(&self) -> bool {
        !self.failing.is_empty()
    }

    pub(super) fn fail(&mut self, hash: u64, now: BootTime) {
        let earlier = self.failing.get(&hash).map(|failure| failure.delay);
        self.streak += usize::from(earlier.is_none());
        let delay = earlier.map_or(FIRST_DELAY, |delay| MAX_DELAY.min(delay * 2));
        self.failing.insert(hash, Failure { delay, retry_at: now.plus(delay) });
    }

    /// Returns whether that ended an outage, which makes all keys due.
    pub(super) fn succeed(&mut self, hash: u64, now: BootTime) -> bool {
        let was_outage = self.is_outage();
        if was_outage {
            self.failing.values_mut().for_each(|failure| failure.retry_at = now);
        }
        self.failing.remove(&hash);
        self.streak = 0;
        was_outage
    }

    /// Forgets the keys that were due for a whole sweep without being tried: another sender delivered them.
    pub(super) fn forget_untried(&mut self, sweep_start: BootTime, is_tried: impl Fn(u64) -> bool) {
        self.failing.retain(|hash, failure| failure.retry_at > sweep_start || is_tried(*hash));
        self.streak = self.streak.min(self.failing.len());
    }
}
