//! Decides which volume is scrubbed next, and when. Pure.
//!
//! Every volume is scrubbed within the interval. Scrubbing a whole disk takes time at the
//! configured rate, so each volume is due that much earlier. The last one is then on time, whatever
//! the order.

use std::{num::NonZeroU64, time::Duration};

use dulse_shared::{clock::BootTime, id::VolumeId, pacer::Pacer};

use crate::{config::Routine, disk::ClientUse};

/// The lowest scrub rate in bytes per second, unless the operator has set one.
pub(super) const BASE_RATE: NonZeroU64 = NonZeroU64::new(20 << 20).expect("a rate is not zero");
/// The highest rate that is derived from the interval. A hard disk is no faster.
const MAX_DERIVED_RATE: u64 = 200 << 20;

/// The facts about a volume that decide when it is scrubbed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Candidate {
    pub(super) volume: VolumeId,
    /// When the volume's last scrub completed, in seconds since 1970. 0 if none has.
    pub(super) completed_at_secs: u64,
    pub(super) size_bytes: u64,
}

/// The scrub rate of a disk with `all_bytes` in its volumes. By default a pass over the disk takes at
/// most three quarters of the interval, which leaves time for vacuums and restarts.
pub(super) fn rate(routine: &Routine, all_bytes: u64) -> NonZeroU64 {
    let pass_secs = routine.scrub_interval.map_or(u64::MAX, |it| (it.as_secs() / 4 * 3).max(1));
    let needed = NonZeroU64::new(all_bytes.div_ceil(pass_secs).min(MAX_DERIVED_RATE));
    routine.scrub_bytes_per_sec.or(needed.max(Some(BASE_RATE))).unwrap_or(BASE_RATE)
}

/// The pause after a scrub on command, or a listing, has read `bytes`. Unless the operator has set a
/// rate, they pause only while clients use the disk.
pub(super) fn pause_on_command(
    routine: &Routine,
    clients: &ClientUse,
    pacer: &Pacer,
    bytes: u64,
    now: BootTime,
) -> Duration {
    let pause = || pacer.wait(bytes, now);
    if routine.scrub_bytes_per_sec.is_some() { pause() } else { clients.pause_if_busy(now, pause) }
}

/// The volume whose scrub is most overdue at `now_secs`, if any is due.
pub(super) fn due(candidates: &[Candidate], routine: &Routine, now_secs: u64) -> Option<VolumeId> {
    let interval_secs = routine.scrub_interval?.as_secs();
    let all_bytes: u64 = candidates.iter().map(|candidate| candidate.size_bytes).sum();
    let all_secs = all_bytes / rate(routine, all_bytes);
    let age_secs = interval_secs.saturating_sub(all_secs);
    // A scrub that seems to lie in the future counts as none. Otherwise a clock that was set back
    // would postpone the next one by as much.
    let completed_at_secs = |candidate: &Candidate| {
        Some(candidate.completed_at_secs).filter(|secs| (1..=now_secs).contains(secs))
    };
    let oldest = candidates.iter().min_by_key(|candidate| completed_at_secs(candidate))?;
    let is_due =
        completed_at_secs(oldest).is_none_or(|secs| secs.saturating_add(age_secs) <= now_secs);
    is_due.then_some(oldest.volume)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: u64 = 86_400;
    const NOW: u64 = 20_000 * DAY;

    #[test]
    fn reads_on_command_pause_only_for_clients_or_for_a_rate_that_was_set() {
        let second_pause = |set_rate: Option<NonZeroU64>, is_used: bool| {
            let routine = Routine {
                scrub_interval: None,
                scrub_bytes_per_sec: set_rate,
                quiet_after_start: Duration::ZERO,
                garbage_threshold: None,
            };
            let clients = ClientUse::default();
            if is_used {
                clients.note_use();
            }
            let pacer = Pacer::new(BASE_RATE);
            let now = BootTime::default();
            [(); 2].map(|()| pause_on_command(&routine, &clients, &pacer, BASE_RATE.get(), now))[1]
        };
        assert_eq!(second_pause(None, false), Duration::ZERO);
        assert_eq!(second_pause(None, true), Duration::from_secs(1));
        assert_eq!(second_pause(Some(BASE_RATE), false), Duration::from_secs(1));
    }

    fn due_of(volumes: &[(u32, u64, u64)], days: Option<u64>) -> Option<u32> {
        let candidate = |(volume, completed_at_secs, size_bytes): &(u32, u64, u64)| Candidate {
            volume: VolumeId::new(*volume).unwrap(),
            completed_at_secs: *completed_at_secs,
            size_bytes: *size_bytes,
        };
        let candidates: Vec<_> = volumes.iter().map(candidate).collect();
        let routine = Routine {
            scrub_interval: days.map(|days| Duration::from_secs(days * DAY)),
            scrub_bytes_per_sec: NonZeroU64::new(1000),
            quiet_after_start: Duration::ZERO,
            garbage_threshold: None,
        };
        due(&candidates, &routine, NOW).map(VolumeId::as_u32)
    }

    #[test]
    fn the_oldest_scrub_is_due_after_its_interval_and_a_first_scrub_at_once() {
        let young = (1, NOW - DAY, 8);
        let old = (2, NOW - 14 * DAY, 8);
        assert_eq!(due_of(&[young, old], Some(14)), Some(2));
        assert_eq!(due_of(&[young, old], Some(15)), None);
        assert_eq!(due_of(&[young, old, (3, 0, 8)], Some(15)), Some(3));
        assert_eq!(due_of(&[young, old, (3, 0, 8)], None), None);
        assert_eq!(due_of(&[], Some(1)), None);
    }

    #[test]
    fn scrubs_begin_early_enough_for_the_last_volume_to_meet_its_interval() {
        // Ten days of reading: the first is due four days after it was complete.
        let half = 5 * DAY * 1000;
        let volumes = |age: u64| [(1, NOW - age, half), (2, NOW - age + 1, half)];
        assert_eq!(due_of(&volumes(4 * DAY), Some(14)), Some(1));
        assert_eq!(due_of(&volumes(4 * DAY - 1), Some(14)), None);
        // More than the interval has room for: one after the other, without a pause.
        let much = [(1, NOW - 1, 20 * half), (2, NOW - 2, half)];
        assert_eq!(due_of(&much, Some(14)), Some(2));
    }

    #[test]
    fn a_volume_with_a_future_scrub_time_is_due_at_once() {
        assert_eq!(due_of(&[(1, NOW + DAY, 8)], Some(14)), Some(1));
        let ahead = NOW + 365 * DAY;
        assert_eq!(due_of(&[(1, NOW, 8), (2, ahead, 8), (3, ahead, 8)], Some(14)), Some(2));
        assert_eq!(due_of(&[(1, NOW, 8), (2, NOW, 8), (3, ahead, 8)], Some(14)), Some(3));
        assert_eq!(due_of(&[(1, NOW, 8), (2, NOW, 8), (3, NOW, 8)], Some(14)), None);
    }

    #[test]
    fn a_large_disk_is_scrubbed_within_the_interval_by_default() {
        let interval = std::time::Duration::from_secs(14 * 86_400);
        let mut routine = Routine {
            scrub_interval: Some(interval),
            scrub_bytes_per_sec: None,
            quiet_after_start: interval,
            garbage_threshold: None,
        };
        assert_eq!([rate(&routine, 0), rate(&routine, 1 << 40)], [BASE_RATE; 2]);
        assert!((100 << 40) / rate(&routine, 100 << 40) < interval.as_secs());
        routine.scrub_bytes_per_sec = NonZeroU64::new(5);
        assert_eq!(rate(&routine, 100 << 40).get(), 5);
    }
}
