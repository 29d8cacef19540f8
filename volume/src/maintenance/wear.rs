//! Counts the bad sectors of a directory's disk across restarts, and decides how long the disk is
//! reported as worn. Pure.
//!
//! The count is a lower bound. A restart forgets where the unrepaired sectors are, so that many of
//! the next discoveries are taken to be the same sectors.

use serde::{Deserialize, Serialize};

/// How long a disk stays worn after its last bad sector was repaired. Repairs take seconds, and an
/// operator must still learn of them.
const REPORTED_FOR_SECS: u64 = 7 * 86_400;

/// What `scrub.json` stores about a worn disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Wear {
    /// The least number of bad sectors that the disk has had.
    pub(super) sectors: u64,
    /// How many of those may still be bad.
    unrepaired: u64,
    /// Since when no served volume has a bad sector, in seconds since 1970. `None` while one has.
    repaired_at_secs: Option<u64>,
}

/// What this process knows about the disk's bad sectors at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    /// The number of sectors that it has found, repaired ones included.
    pub(super) found: u64,
    /// How many of those may still be bad, in any file.
    pub(super) unrepaired: u64,
    pub(super) affects_served_volume: bool,
}

#[derive(Debug, Default)]
pub(super) struct WearCounter {
    wear: Option<Wear>,
    /// The number of this process's discoveries that are accounted for.
    counted: u64,
    /// The number of sectors that were unrepaired before the restart, and were not found again.
    forgotten: u64,
}

impl WearCounter {
    /// Continues from the wear that an earlier process has stored.
    pub(super) fn resume(wear: Option<Wear>) -> Self {
        Self { wear, counted: 0, forgotten: wear.map_or(0, |wear| wear.unrepaired) }
    }

    /// The disk's wear, if it is to be reported as worn.
    pub(super) fn wear(&self) -> Option<Wear> {
        self.wear
    }

    /// Whether `found` includes sectors that no observation has had yet.
    pub(super) fn is_behind(&self, found: u64) -> bool {
        found > self.counted
    }

    pub(super) fn observe(&mut self, observation: Observation, now_secs: u64) {
        let discovered = observation.found.saturating_sub(self.counted);
        self.counted += discovered;
        if discovered > 0 {
            let found_again = discovered.min(self.forgotten);
            self.forgotten -= found_again;
            let wear = self.wear.get_or_insert_default();
            wear.sectors = wear.sectors.saturating_add(discovered - found_again);
            wear.repaired_at_secs = None;
        }
        let Some(wear) = &mut self.wear else { return };
        wear.unrepaired = self.forgotten.saturating_add(observation.unrepaired);
        if observation.affects_served_volume {
            wear.repaired_at_secs = None;
            return;
        }
        // A time in the future comes from a clock that was wrong, and must not prolong the report.
        let repaired_at_secs = wear.repaired_at_secs.map_or(now_secs, |at| at.min(now_secs));
        wear.repaired_at_secs = Some(repaired_at_secs);
        if now_secs - repaired_at_secs >= REPORTED_FOR_SECS {
            self.wear = None;
            self.forgotten = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEEK: u64 = REPORTED_FOR_SECS;

    fn sectors_after(counter: &mut WearCounter, found: u64, unrepaired: u64, now: u64) -> u64 {
        let affects_served_volume = unrepaired > 0;
        counter.observe(Observation { found, unrepaired, affects_served_volume }, now);
        counter.wear().map_or(0, |wear| wear.sectors)
    }

    #[test]
    fn a_sector_that_a_restart_finds_again_is_counted_once() {
        let mut counter = WearCounter::default();
        assert_eq!(sectors_after(&mut counter, 0, 0, 1), 0);
        assert_eq!(sectors_after(&mut counter, 3, 2, 2), 3);
        let mut counter = WearCounter::resume(counter.wear());
        assert_eq!(sectors_after(&mut counter, 1, 1, 3), 3);
        let mut counter = WearCounter::resume(counter.wear());
        assert_eq!(sectors_after(&mut counter, 2, 2, 4), 3);
        assert_eq!(sectors_after(&mut counter, 3, 0, 5), 4);
        let mut counter = WearCounter::resume(counter.wear());
        assert_eq!(sectors_after(&mut counter, 1, 1, 6), 5, "all others were repaired");
    }

    #[test]
    fn a_disk_is_worn_until_a_week_after_its_last_repair() {
        let mut counter = WearCounter::default();
        sectors_after(&mut counter, 1, 1, 0);
        assert_eq!(sectors_after(&mut counter, 1, 1, 2 * WEEK), 1);
        assert_eq!(sectors_after(&mut counter, 1, 0, 3 * WEEK), 1);
        // This sector is repaired between two observations.
        assert_eq!(sectors_after(&mut counter, 2, 0, 4 * WEEK), 2);
        let mut counter = WearCounter::resume(counter.wear());
        assert_eq!(sectors_after(&mut counter, 0, 0, 5 * WEEK - 1), 2);
        assert_eq!(sectors_after(&mut counter, 0, 0, 5 * WEEK), 0);
    }

    #[test]
    fn a_long_stop_does_not_end_the_report_of_an_unrepaired_sector() {
        let mut counter = WearCounter::default();
        sectors_after(&mut counter, 1, 1, 0);
        let mut counter = WearCounter::resume(counter.wear());
        assert_eq!(sectors_after(&mut counter, 0, 0, 2 * WEEK), 1);
    }
}
