//! Decides when a target's failed events are retried. Pure.
//!
//! One failing key delays no other key. Many consecutive failures mean that the target is down, and
//! slow down all attempts, unless they are rejections.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_shared::backoff::doubled;
use dulse_shared::clock::BootTime;

use super::{failure::Fault, window::Lane};

const FIRST_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(60);
/// The number of consecutive newly failing keys that counts as an outage. Also the number of keys
/// that each round tries during one.
pub(super) const OUTAGE_KEYS: usize = 32;
/// The maximum number of failing keys that are tracked, which bounds memory. Further keys wait
/// until some of these succeed.
const MAX_FAILING_KEYS: usize = 100_000;

#[derive(Default)]
pub(super) struct Backoff {
    /// The failing keys, by the hash of bucket and key.
    failing: BTreeMap<u64, FailingKey>,
    /// The number of keys that began to fail since the last success.
    streak: usize,
    /// The number of successes in the retry lane since its last failure.
    recoveries: usize,
    /// The keys that may enter the retry lane in this sweep.
    turn: BTreeSet<u64>,
}

struct FailingKey {
    lane: Lane,
    delay: Duration,
    retry_at: BootTime,
}

impl Backoff {
    pub(super) fn is_due(&self, hash: u64, at: BootTime) -> bool {
        match self.failing.get(&hash) {
            Some(FailingKey { lane: Lane::Retry, retry_at, .. }) => {
                *retry_at <= at && self.turn.contains(&hash)
            }
            Some(failure) => failure.retry_at <= at,
            None => self.failing.len() < MAX_FAILING_KEYS,
        }
    }

    pub(super) fn lane(&self, hash: u64) -> Lane {
        self.failing.get(&hash).map_or(Lane::First, |failure| failure.lane)
    }

    /// Chooses the keys for the retry lane in this sweep: those that have been due the longest, up
    /// to `capacity` including those in flight.
    pub(super) fn begin_sweep(&mut self, capacity: usize, is_in_flight: impl Fn(u64) -> bool) {
        let of_lane = self.failing.iter().filter(|(_, failure)| failure.lane == Lane::Retry);
        let (in_flight, mut waiting): (Vec<_>, Vec<_>) =
            of_lane.map(|(hash, it)| (it.retry_at, *hash)).partition(|it| is_in_flight(it.1));
        waiting.sort_unstable();
        waiting.truncate(capacity.saturating_sub(in_flight.len()));
        self.turn = waiting.into_iter().map(|(_, hash)| hash).collect();
    }

    pub(super) fn is_outage(&self) -> bool {
        self.streak >= OUTAGE_KEYS
    }

    pub(super) fn has_failures(&self) -> bool {
        !self.failing.is_empty()
    }

    pub(super) fn fail(&mut self, hash: u64, fault: Fault, now: BootTime) {
        let earlier = self.failing.get(&hash).map(|failure| failure.delay);
        self.streak += usize::from(earlier.is_none() && fault.may_be_the_target());
        if self.lane(hash) == Lane::Retry {
            self.recoveries = 0;
        }
        let lane = if fault.may_be_the_event() { Lane::Retry } else { Lane::First };
        let delay = earlier.map_or(FIRST_DELAY, |delay| doubled(delay, 1, MAX_DELAY));
        self.failing.insert(hash, FailingKey { lane, delay, retry_at: now.plus(delay) });
    }

    /// Records a key's successful delivery. Returns whether that ended an outage, which makes all
    /// keys due. Many consecutive successful retries show that the earlier rejections were an
    /// outage too.
    pub(super) fn succeed(&mut self, hash: u64, now: BootTime) -> bool {
        self.recoveries += usize::from(self.lane(hash) == Lane::Retry);
        let has_recovered = self.recoveries >= OUTAGE_KEYS;
        if has_recovered {
            self.recoveries = 0;
            self.failing.values_mut().for_each(|failure| failure.lane = Lane::First);
        }
        let was_outage = has_recovered || self.is_outage();
        if was_outage {
            self.failing.values_mut().for_each(|failure| failure.retry_at = now);
        }
        self.failing.remove(&hash);
        self.streak = 0;
        was_outage
    }

    /// Forgets the failing keys that were due for a whole sweep without being tried, because
    /// another sender must have delivered them.
    pub(super) fn forget_untried(&mut self, sweep_start: BootTime, is_tried: impl Fn(u64) -> bool) {
        let hashes = self.failing.keys().copied();
        let untried: Vec<u64> =
            hashes.filter(|hash| self.is_due(*hash, sweep_start) && !is_tried(*hash)).collect();
        for hash in untried {
            self.failing.remove(&hash);
        }
        self.streak = self.streak.min(self.failing.len());
    }
}
