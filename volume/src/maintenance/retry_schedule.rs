//! Decides when the failed reads of a volume are tried again. Pure.
//!
//! The pause doubles, so an error that passes is noticed within about as long as it has lasted. A
//! disk that is really worn is soon left alone, because each failed read strains it.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    time::Duration,
};

use dulse_shared::backoff::doubled;
use dulse_shared::{clock::BootTime, id::VolumeId};

const FIRST_PAUSE: Duration = Duration::from_secs(2);
const MAX_PAUSE: Duration = Duration::from_secs(3600);
/// A pause lasts at least this many times as long as the retry before it.
const MIN_PAUSE_PER_RETRY: u32 = 10;

/// The next retry of each volume that has corrupt or unreadable needles.
#[derive(Debug, Default)]
pub(super) struct RetrySchedule(BTreeMap<VolumeId, Retry>);

#[derive(Clone, Copy, Debug)]
struct Retry {
    due_at: BootTime,
    /// The pause that has doubled so far.
    pause: Duration,
    /// The end of the pause that the last retry's duration demands.
    not_before: BootTime,
    bad_needles: usize,
}

impl RetrySchedule {
    /// Forgets all volumes but `volumes`.
    pub(super) fn keep_only(&mut self, volumes: impl Iterator<Item = VolumeId>) {
        let volumes: BTreeSet<VolumeId> = volumes.collect();
        self.0.retain(|volume, _| volumes.contains(volume));
    }

    /// Whether a volume is due. More `bad_needles` than before begin the doubling anew.
    pub(super) fn is_due(&mut self, volume: VolumeId, bad_needles: usize, now: BootTime) -> bool {
        let due_at = now.plus(FIRST_PAUSE);
        let first = Retry { due_at, pause: FIRST_PAUSE, not_before: now, bad_needles };
        let retry = self.0.entry(volume).or_insert(first);
        if bad_needles > retry.bad_needles {
            *retry =
                Retry { due_at: due_at.min(retry.due_at), not_before: retry.not_before, ..first };
        }
        retry.bad_needles = bad_needles;
        now >= retry.due_at.max(retry.not_before)
    }

    /// Records a retry that ran `during` that time, and left `bad_needles`.
    pub(super) fn note_retry(
        &mut self,
        volume: VolumeId,
        bad_needles: usize,
        during: Range<BootTime>,
    ) {
        let Some(retry) = self.0.get_mut(&volume) else { return };
        let pause = doubled(retry.pause, 1, MAX_PAUSE);
        let not_before = during.end.plus(during.end.since(during.start) * MIN_PAUSE_PER_RETRY);
        *retry = Retry { due_at: during.end.plus(pause), pause, not_before, bad_needles };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which retries begin, if each takes `retry_secs`.
    fn retries(until_secs: u64, retry_secs: u64, bad_needles: fn(u64) -> usize) -> Vec<u64> {
        let at = |secs| BootTime::default().plus(Duration::from_secs(secs));
        let volume = VolumeId::new(1).unwrap();
        let mut schedule = RetrySchedule::default();
        let is_retry = |secs: &u64| {
            let is_due = schedule.is_due(volume, bad_needles(*secs), at(*secs));
            if is_due {
                schedule.note_retry(volume, bad_needles(*secs), at(*secs)..at(secs + retry_secs));
            }
            is_due
        };
        (0..until_secs).filter(is_retry).collect()
    }

    #[test]
    fn the_pause_doubles_up_to_an_hour() {
        let expected = [2, 6, 14, 30, 62, 126, 254, 510, 1022, 2046, 4094, 7694, 11_294];
        assert_eq!(retries(12_000, 0, |_| 1), expected);
    }

    #[test]
    fn new_damage_is_retried_soon() {
        let bad_needles = |secs| if secs < 40 { 1 } else { 2 };
        assert_eq!(retries(50, 0, bad_needles), [2, 6, 14, 30, 42, 46]);
    }

    #[test]
    fn slow_retries_take_less_than_a_tenth_of_the_time_even_with_new_damage() {
        assert_eq!(retries(300, 10, |secs| secs as usize), [2, 112, 222]);
    }
}
