//! The [verifications](dulse_shared::wire::verification) that the leader has ordered on one disk: which
//! scrub is next, when repairs are tried again, and what heartbeats report. Pure.
//!
//! Only a scrub that began after the order counts. Its result lasts while the order does, so a new
//! leader causes no second read.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::{
    backoff::doubled,
    clock::BootTime,
    id::VolumeId,
    wire::{
        Epoch,
        pending_copies::STALL_LIMIT,
        verification::{Verification, VerificationProgress},
    },
};

/// The pause before a failed scrub or repair is tried again. It doubles up to [`MAX_PAUSE`], because
/// each try wears a failing disk.
const FIRST_PAUSE: Duration = Duration::from_secs(5);
const MAX_PAUSE: Duration = Duration::from_secs(3_600);
/// The number of incomplete scrubs after which a verification needs an operator.
const MAX_FAILURES: u32 = 2;
/// The number of attempts to repair after which needles count as unrepaired. The first may have begun
/// before the scrub ended, and a passing error may interrupt another.
const REPAIR_ATTEMPTS: u64 = 3;

/// What a replica knows about its corrupt needles.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Corruption {
    pub(super) bad_needles: usize,
    /// Whether the replica may have more of them than it has listed.
    pub(super) has_unlisted: bool,
    /// The number of attempts to repair them that have ended.
    pub(super) repair_attempts: u64,
}

/// The leader's order, and the replica that it concerns.
#[derive(Clone, Copy, Debug)]
pub(super) struct Order {
    pub(super) volume: VolumeId,
    pub(super) epoch: Epoch,
    /// Whether this is the first member. The others only repair the corruption that they know.
    pub(super) is_first: bool,
    pub(super) corruption: Corruption,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    OtherMember,
    Due,
    Scrubbing,
    Incomplete,
    /// The scrub has ended after this many attempts to repair.
    Scrubbed {
        repair_attempts: u64,
    },
}

#[derive(Debug)]
struct Entry {
    epoch: Epoch,
    stage: Stage,
    failures: u32,
    corruption: Corruption,
    /// When the order arrived, or `corruption` last changed.
    changed_at: BootTime,
    retry_at: BootTime,
    pause: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Verifications(BTreeMap<VolumeId, Entry>);

impl Verifications {
    /// Replaces the orders. Returns the volumes whose repair is to be tried again.
    pub(super) fn follow(&mut self, orders: &[Order], now: BootTime) -> Vec<VolumeId> {
        let mut earlier = std::mem::take(&mut self.0);
        let mut to_repair = Vec::new();
        for order in orders {
            let known = earlier.remove(&order.volume).filter(|entry| entry.epoch == order.epoch);
            let mut entry = known.unwrap_or_else(|| Entry::new(order, now));
            if entry.observe(order.corruption, now) {
                to_repair.push(order.volume);
            }
            self.0.insert(order.volume, entry);
        }
        to_repair
    }

    pub(super) fn has_due(&self) -> bool {
        self.0.values().any(|entry| entry.stage == Stage::Due)
    }

    /// Takes the next scrub that is due.
    pub(super) fn begin(&mut self) -> Option<VolumeId> {
        let due = self.0.iter_mut().filter(|(_, entry)| entry.stage == Stage::Due);
        let (id, entry) = due.min_by_key(|(_, entry)| entry.failures)?;
        entry.stage = Stage::Scrubbing;
        Some(*id)
    }

    /// Whether the order for which a scrub has begun still holds.
    pub(super) fn is_scrubbing(&self, id: VolumeId) -> bool {
        self.0.get(&id).is_some_and(|entry| entry.stage == Stage::Scrubbing)
    }

    /// Ends a scrub, with the corruption that it has left. `None` if it has not read everything.
    pub(super) fn end(&mut self, id: VolumeId, found: Option<Corruption>, now: BootTime) {
        let entry = self.0.get_mut(&id).filter(|entry| entry.stage == Stage::Scrubbing);
        let Some(entry) = entry else { return };
        if let Some(found) = found {
            entry.stage = Stage::Scrubbed { repair_attempts: found.repair_attempts };
            entry.failures = 0;
            entry.changed_at = now;
            entry.pause = FIRST_PAUSE;
        } else {
            entry.stage = Stage::Incomplete;
            entry.failures += 1;
        }
        entry.retry_at = now.plus(entry.pause);
    }

    /// The verifications for a heartbeat. The disk's worker has last made progress at `worked_at`.
    pub(super) fn report(
        &self,
        corruption_of: impl Fn(VolumeId) -> Option<Corruption>,
        worked_at: BootTime,
        now: BootTime,
    ) -> Vec<Verification> {
        let report = |(&volume, entry): (&VolumeId, &Entry)| {
            let progress = entry.progress(corruption_of(volume)?, worked_at, now)?;
            Some(Verification { volume, epoch: entry.epoch, progress })
        };
        self.0.iter().filter_map(report).collect()
    }
}

impl Entry {
    fn new(order: &Order, now: BootTime) -> Self {
        Self {
            epoch: order.epoch,
            stage: if order.is_first { Stage::Due } else { Stage::OtherMember },
            failures: 0,
            corruption: order.corruption,
            changed_at: now,
            retry_at: now,
            pause: FIRST_PAUSE,
        }
    }

    /// Makes the scrub due again if it has to be repeated. Returns whether a repair is due.
    fn observe(&mut self, corruption: Corruption, now: BootTime) -> bool {
        if std::mem::replace(&mut self.corruption, corruption) != corruption {
            self.changed_at = now;
        }
        let is_scrubbed = matches!(self.stage, Stage::Scrubbed { .. });
        if is_scrubbed && corruption.has_unlisted && corruption.bad_needles == 0 {
            self.stage = Stage::Due;
        }
        let needs_repair = corruption.bad_needles > 0;
        if now < self.retry_at || !(needs_repair || self.stage == Stage::Incomplete) {
            return false;
        }
        self.retry_at = now.plus(self.pause);
        self.pause = doubled(self.pause, 1, MAX_PAUSE);
        if self.stage == Stage::Incomplete {
            self.stage = Stage::Due;
        }
        needs_repair
    }

    fn progress(
        &self,
        corruption: Corruption,
        worked_at: BootTime,
        now: BootTime,
    ) -> Option<VerificationProgress> {
        let advanced_at = match self.stage {
            Stage::OtherMember => return None,
            Stage::Due | Stage::Scrubbing | Stage::Incomplete => worked_at.max(self.changed_at),
            Stage::Scrubbed { .. } if corruption.bad_needles == 0 && !corruption.has_unlisted => {
                return Some(VerificationProgress::Intact);
            }
            Stage::Scrubbed { repair_attempts } => {
                let is_settled = corruption.repair_attempts >= repair_attempts + REPAIR_ATTEMPTS;
                if is_settled && corruption.bad_needles > 0 {
                    return Some(VerificationProgress::Corrupt);
                }
                self.changed_at
            }
        };
        let is_stalled = self.failures >= MAX_FAILURES || now.since(advanced_at) > STALL_LIMIT;
        Some(if is_stalled { VerificationProgress::Stalled } else { VerificationProgress::Running })
    }
}

#[cfg(test)]
mod tests {
    use VerificationProgress::{Corrupt, Intact, Running, Stalled};

    use super::*;

    const CLEAN: Corruption =
        Corruption { bad_needles: 0, has_unlisted: false, repair_attempts: 0 };

    fn id() -> VolumeId {
        VolumeId::new(1).unwrap()
    }

    fn at(secs: u64) -> BootTime {
        BootTime::default().plus(Duration::from_secs(secs))
    }

    fn order(epoch: u64, corruption: Corruption) -> [Order; 1] {
        [Order { volume: id(), epoch: Epoch(epoch), is_first: true, corruption }]
    }

    fn scrubbing() -> Verifications {
        let mut all = Verifications::default();
        all.follow(&order(1, CLEAN), at(0));
        assert_eq!(all.begin(), Some(id()));
        all
    }

    fn progress(all: &Verifications, corruption: Corruption, secs: u64) -> VerificationProgress {
        all.report(|_| Some(corruption), at(0), at(secs))[0].progress
    }

    #[test]
    fn a_volume_is_read_once_for_each_order() {
        let mut all = scrubbing();
        all.end(id(), Some(CLEAN), at(1));
        all.follow(&order(1, CLEAN), at(9_000));
        assert_eq!((all.begin(), progress(&all, CLEAN, 9_000)), (None, Intact));
        all.follow(&[], at(9_001));
        all.follow(&order(1, CLEAN), at(9_002));
        assert_eq!((all.has_due(), progress(&all, CLEAN, 9_002)), (true, Running));
    }

    #[test]
    fn a_scrub_that_began_before_the_order_does_not_count() {
        let mut all = scrubbing();
        all.follow(&order(2, CLEAN), at(1));
        assert!(!all.is_scrubbing(id()));
        all.end(id(), Some(CLEAN), at(2));
        assert_eq!((all.has_due(), progress(&all, CLEAN, 2)), (true, Running));
    }

    #[test]
    fn corrupt_needles_count_as_unrepaired_after_some_attempts_and_are_tried_ever_more_rarely() {
        let after = |repair_attempts| Corruption { bad_needles: 1, repair_attempts, ..CLEAN };
        let mut all = scrubbing();
        all.end(id(), Some(after(7)), at(0));
        assert_eq!([9, 10].map(|attempts| progress(&all, after(attempts), 1)), [Running, Corrupt]);
        let mut retries =
            (0..60).filter(|secs| !all.follow(&order(1, after(10)), at(*secs)).is_empty());
        assert_eq!(Vec::from_iter(&mut retries), [5, 10, 20, 40]);
        assert_eq!((all.has_due(), progress(&all, CLEAN, 60)), (false, Intact));
    }

    #[test]
    fn needles_that_the_list_had_no_room_for_need_another_scrub() {
        let overflowed = Corruption { has_unlisted: true, ..CLEAN };
        let mut all = scrubbing();
        all.end(id(), Some(overflowed), at(0));
        assert_eq!(progress(&all, overflowed, 0), Running);
        all.follow(&order(1, overflowed), at(0));
        assert!(all.has_due());
    }

    #[test]
    fn a_verification_that_hangs_or_keeps_failing_is_stalled() {
        let mut all = scrubbing();
        assert_eq!([120, 121].map(|secs| progress(&all, CLEAN, secs)), [Running, Stalled]);
        all.end(id(), None, at(0));
        all.follow(&order(1, CLEAN), at(5));
        assert_eq!((all.begin().is_some(), progress(&all, CLEAN, 5)), (true, Running));
        all.end(id(), None, at(5));
        assert_eq!(progress(&all, CLEAN, 5), Stalled);
    }
}
