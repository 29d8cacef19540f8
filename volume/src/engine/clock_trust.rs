//! Decides whether this server's clock is reliable enough to delete expired data.
//!
//! A wrong clock that hides needles does no lasting harm, but a deletion is permanent. So nothing
//! is deleted in the first hour after the machine's boot, while its clock may still be set, nor
//! unless every master that has responded agrees with it within a minute.
//!
//! A clock that is behind would make the needles that it stamps look older, for good. So a write is
//! stamped by the masters' clocks if they are later. One that is far ahead would date all later writes
//! of the volume, because stamps only rise, so it counts only for a needle with a TTL, or if
//! the masters' clock may be the wrong one.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::{
    clock::{BootTime, Clock, Reading},
    wire::clock_report::{CLOCK_TOLERANCE, ClockReport},
};
use parking_lot::Mutex;

/// How long after the machine's boot no expired data is deleted, because the clock may not be set
/// yet.
const WAIT_AFTER_BOOT: Duration = Duration::from_secs(3600);
/// How long after the process's start no expired data is deleted, so that every master can give its
/// time first.
const WAIT_AFTER_START: Duration = Duration::from_secs(120);
/// The maximum latency of a response whose time is used. A slower one, as across a pause of the
/// process, says little about the master's clock.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(5);

/// Compares this server's clock with the masters' clocks, to decide whether expired data may be
/// deleted.
#[derive(Debug)]
pub struct ClockTrust {
    clock: Clock,
    /// When the waits after the boot and after the start are over.
    waits_until: BootTime,
    /// Each master's wall time minus this machine's boot time, in nanoseconds. A jump of our wall
    /// clock thus shows before the master's next response.
    masters: Mutex<BTreeMap<String, i128>>,
    /// This server's wall time minus its boot time, when its clock last agreed with a master's.
    agreed: Mutex<Option<i128>>,
}

impl ClockTrust {
    /// Creates the state for a server that starts now, and has heard from no master.
    pub fn new(clock: Clock) -> Self {
        let waits_until =
            clock.boot().plus(WAIT_AFTER_START).max(BootTime::default().plus(WAIT_AFTER_BOOT));
        Self { clock, waits_until, masters: Mutex::default(), agreed: Mutex::default() }
    }

    /// How much longer expired data is kept because the machine or the process has just started.
    pub(crate) fn remaining_wait(&self) -> Duration {
        self.waits_until.since(self.clock.boot())
    }

    /// The current time in seconds since 1970. `None` if the clock is not reliable enough to delete
    /// expired data.
    pub fn secs_to_delete_by(&self) -> Option<u64> {
        let now = self.clock.read();
        let masters = self.masters.lock();
        let has_run = now.boot >= self.waits_until;
        let agree = masters.values().all(|master| is_close(master - ahead_ns(now)));
        (has_run && agree && !masters.is_empty()).then_some(now.wall_ns / 1_000_000_000)
    }

    /// The time from which a new needle's TTL runs, in nanoseconds since 1970: the later of this
    /// clock and the median of the masters' clocks.
    pub(crate) fn ttl_start_ns(&self) -> u64 {
        let now = self.clock.read();
        self.median().map_or(now.wall_ns, |median| time_by(median, now).max(now.wall_ns))
    }

    /// The time of any other write: [`Self::ttl_start_ns`], unless this clock is known to be over a minute
    /// ahead. One master alone shows that only if this clock has left it, and not the other way round.
    pub(crate) fn stamp_ns(&self) -> u64 {
        let now = self.clock.read();
        let Some(median) = self.median() else { return now.wall_ns };
        let is_confirmed = || {
            let agreeing = self.masters.lock().values().filter(|it| is_close(*it - median)).count();
            agreeing > 1 || self.agreed.lock().is_some_and(|agreed| is_close(agreed - median))
        };
        let is_wrong = !is_close(ahead_ns(now) - median) && is_confirmed();
        if is_wrong { time_by(median, now) } else { time_by(median, now).max(now.wall_ns) }
    }

    /// The median of [`Self::masters`]. Of two middle clocks the later counts, because a needle that
    /// expires late is not lost.
    fn median(&self) -> Option<i128> {
        let mut masters: Vec<i128> = self.masters.lock().values().copied().collect();
        masters.sort_unstable();
        masters.get(masters.len() / 2).copied()
    }

    pub(crate) fn report(&self) -> ClockReport {
        let now = self.clock.read();
        let masters = self.masters.lock();
        let differing = masters.iter().find(|(_, master)| !is_close(*master - ahead_ns(now)));
        ClockReport {
            wall_ns: now.wall_ns,
            differing_master: differing.map(|(name, _)| name.clone()),
        }
    }

    /// Records a master's current wall time, and logs a warning if it differs.
    pub fn heard(&self, master: &str, wall_ns: u64) {
        let now = self.clock.read();
        let difference_ns = i128::from(wall_ns) - i128::from(now.wall_ns);
        self.masters.lock().insert(master.to_owned(), difference_ns + ahead_ns(now));
        if is_close(difference_ns) {
            *self.agreed.lock() = Some(ahead_ns(now));
        } else {
            tracing::warn!(
                "the clock of master {master} differs from this server's by {} s: synchronize the \
                 clocks; until then, expired needles are hidden but not deleted",
                difference_ns / 1_000_000_000
            );
        }
    }

    /// Records a master's wall time like [`Self::heard`], unless the request, sent at `sent`, took
    /// too long for the time to be accurate.
    pub(crate) fn heard_since(&self, sent: BootTime, master: &str, wall_ns: u64) {
        if self.clock.since(sent) <= MAX_ROUND_TRIP {
            self.heard(master, wall_ns);
        }
    }

    /// Forgets the clock of a master that this server no longer sends heartbeats to.
    pub fn forget(&self, master: &str) {
        self.masters.lock().remove(master);
    }

    /// By how many seconds each master's clock is ahead of ours.
    pub fn differences(&self) -> Vec<(String, f64)> {
        let now = self.clock.read();
        let seconds = |master: &i128| {
            let whole_ms = i64::try_from((master - ahead_ns(now)) / 1_000_000).unwrap_or(i64::MAX);
            #[expect(clippy::cast_precision_loss, reason = "exact for 285 thousand years")]
            let ms = whole_ms as f64;
            ms / 1000.0
        };
        self.masters.lock().iter().map(|(name, master)| (name.clone(), seconds(master))).collect()
    }
}

/// Wall time minus boot time in this reading, in nanoseconds.
fn ahead_ns(reading: Reading) -> i128 {
    let boot = reading.boot.since(BootTime::default());
    i128::from(reading.wall_ns) - i128::try_from(boot.as_nanos()).unwrap_or(i128::MAX)
}

/// The time at `now` by a clock that is `master_ns` ahead of the boot time.
fn time_by(master_ns: i128, now: Reading) -> u64 {
    u64::try_from(i128::from(now.wall_ns) + master_ns - ahead_ns(now)).unwrap_or_default()
}

fn is_close(difference_ns: i128) -> bool {
    difference_ns.unsigned_abs() <= CLOCK_TOLERANCE.as_nanos()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const NOW_SECS: u64 = 1_795_305_600;

    #[test]
    fn a_response_from_before_a_pause_is_not_taken_for_a_wrong_clock() {
        let clock = Clock::manual(NOW_SECS * 1_000_000_000);
        let trust = ClockTrust::new(clock.clone());
        let sent = clock.boot();
        let wall_ns = clock.wall_ns();
        trust.heard_since(sent, "one", wall_ns);
        clock.advance(12 * SECOND);
        trust.heard_since(sent, "one", wall_ns);
        assert_eq!(trust.differences(), [("one".to_owned(), 0.0)]);
    }

    #[test]
    fn a_ttl_runs_from_the_later_of_this_clock_and_the_median_of_the_masters() {
        let start_secs = |masters_ahead_secs: &[i64]| {
            let clock = Clock::manual(NOW_SECS * 1_000_000_000);
            let trust = ClockTrust::new(clock.clone());
            for (master, ahead_secs) in masters_ahead_secs.iter().enumerate() {
                let wall_ns = clock.wall_ns().strict_add_signed(ahead_secs * 1_000_000_000);
                trust.heard(&master.to_string(), wall_ns);
            }
            clock.advance(SECOND);
            trust.ttl_start_ns() / 1_000_000_000 - NOW_SECS
        };
        assert_eq!(start_secs(&[]), 1);
        assert_eq!(start_secs(&[500, 0, 500]), 501, "this machine is behind");
        assert_eq!(start_secs(&[500, 0]), 501, "and one master is down");
        assert_eq!(start_secs(&[0, 500, 0]), 1, "one master is ahead");
        assert_eq!(start_secs(&[-500, -500, 0]), 1, "this machine is ahead");
    }

    #[test]
    fn a_write_takes_the_masters_time_if_this_clock_is_behind_or_over_a_minute_ahead() {
        for (master_ahead_secs, expected_secs) in
            [(500, 500), (-60, 0), (-61, -61), (-28_800, -28_800)]
        {
            let clock = Clock::manual(NOW_SECS * 1_000_000_000);
            let trust = ClockTrust::new(clock.clone());
            let later_by = |secs: i64| clock.wall_ns().strict_add_signed(secs * 1_000_000_000);
            trust.heard("one", later_by(master_ahead_secs));
            trust.heard("two", later_by(master_ahead_secs));
            assert_eq!(trust.stamp_ns(), later_by(expected_secs), "{master_ahead_secs}");
        }
    }

    #[test]
    fn a_single_master_overrules_only_a_clock_that_has_jumped_away_from_it() {
        let clock = Clock::manual(NOW_SECS * 1_000_000_000);
        let trust = ClockTrust::new(clock.clone());
        let right_ns = clock.wall_ns();
        let slow_ns = right_ns - 5 * 86_400 * 1_000_000_000;
        for master_ns in [slow_ns, right_ns, slow_ns, right_ns] {
            trust.heard("one", master_ns);
            assert_eq!(trust.stamp_ns(), right_ns);
        }
        clock.jump_ahead(8 * 3_600 * SECOND);
        trust.heard("one", right_ns);
        assert_eq!(trust.stamp_ns(), right_ns);
    }

    #[test]
    fn a_process_that_starts_long_after_the_boot_waits_two_minutes() {
        let clock = Clock::manual(NOW_SECS * 1_000_000_000);
        clock.advance(WAIT_AFTER_BOOT - 60 * SECOND);
        let trust = ClockTrust::new(clock.clone());
        trust.heard("one", clock.wall_ns());
        clock.advance(119 * SECOND);
        assert_eq!((trust.secs_to_delete_by(), trust.remaining_wait()), (None, SECOND));
        clock.advance(SECOND);
        assert_eq!(trust.secs_to_delete_by(), Some(clock.wall_secs()));
    }

    #[test]
    fn nothing_is_deleted_in_the_first_hour_nor_while_a_clock_is_off_by_over_a_minute() {
        let clock = Clock::manual(NOW_SECS * 1_000_000_000);
        let trust = ClockTrust::new(clock.clone());
        let hear = |master: &str, ahead_secs: i64| {
            let wall_ns = clock.wall_ns().strict_add_signed(ahead_secs * 1_000_000_000);
            trust.heard(master, wall_ns);
            trust.secs_to_delete_by()
        };
        clock.advance(WAIT_AFTER_BOOT - SECOND);
        assert_eq!(hear("one", 0), None, "within the first hour");
        clock.advance(SECOND);
        let now = Some(NOW_SECS + 3600);
        assert_eq!((hear("one", 60), hear("two", -60)), (now, now));
        for ahead in [61, -61, 86_400 * 365] {
            assert_eq!(hear("two", ahead), None, "{ahead}");
            assert_eq!(hear("one", 0), None, "one that agrees does not outweigh it");
            assert_eq!(hear("two", -50), now);
        }
        assert_eq!(trust.differences(), [("one".to_owned(), 0.0), ("two".to_owned(), -50.0)]);
        clock.jump_ahead(120 * SECOND);
        assert_eq!(trust.secs_to_delete_by(), None, "before any master is heard again");
        clock.jump_back(120 * SECOND);
        trust.forget("one");
        assert_eq!(trust.secs_to_delete_by(), now);
        trust.forget("two");
        assert_eq!(trust.secs_to_delete_by(), None, "nobody says what time it is");
    }
}
