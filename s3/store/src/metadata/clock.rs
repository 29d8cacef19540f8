//! Trusted time: a persisted time that advances no faster than the monotonic clock. This file does
//! no I/O.
//!
//! Retention, lifecycle rules and garbage collection use it, so that a wall clock that jumps ahead
//! deletes nothing. It jumps in only three cases: over a downtime of at most `MAX_DOWNTIME_MS`,
//! when two machines' wall clocks agree, and when an operator confirms a clock.

use std::time::Duration;

use dulse_shared::clock::{BootTime, Reading};
use serde::{Deserialize, Serialize};

use super::codec::RowValue;

pub const DAY_MS: u64 = 24 * 3_600 * 1_000;
/// The longest downtime by which trusted time advances without confirmation: a long weekend.
/// Downtime cannot be distinguished from a clock that was set ahead.
const MAX_DOWNTIME_MS: u64 = 5 * DAY_MS;
/// The largest difference at which two clocks count as agreeing. A downtime this short is also
/// accepted without further evidence.
const TOLERANCE_MS: u64 = 60_000;
/// The age of the clock row at which any gateway rewrites it. The holder of the GC lease normally
/// does so earlier.
const PERSIST_INTERVAL_MS: u64 = 15_000;
/// How long a starting gateway watches the clock row. If the row stays unchanged, no other gateway
/// was keeping the time, so the cluster was down.
const QUIET_PERIOD: Duration = Duration::from_secs(45);

/// The row that persists trusted time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ClockRow {
    pub trusted_ms: u64,
    /// The writer's wall clock when it wrote the row.
    pub(crate) wall_ms: u64,
    /// Identifies the machine whose clock wrote the row. Empty if unknown.
    pub(crate) machine: String,
    /// A counter that grows whenever an operator sets the time. Only then can trusted time move
    /// back.
    pub(crate) epoch: u64,
}

impl RowValue for ClockRow {}

impl ClockRow {
    /// Whether this row is less than `limit` after the `earlier` row, and adds nothing to it: a
    /// gateway that restarted from `earlier` would reach the same time by counting the gap as
    /// downtime.
    pub(crate) fn follows_from(&self, earlier: &Self, limit: Duration) -> bool {
        let elapsed_ms = self.trusted_ms.saturating_sub(earlier.trusted_ms);
        Duration::from_millis(elapsed_ms) < limit
            && self.machine == earlier.machine
            && self.wall_ms.abs_diff(earlier.wall_ms.saturating_add(elapsed_ms)) <= TOLERANCE_MS
    }

    /// Returns the clock row to store when a backup with this row is restored at `wall_ms`. The
    /// backup's age counts as downtime. `None` means that it is short enough to need no
    /// confirmation, and the cluster keeps its own row.
    pub fn restored(self, wall_ms: u64) -> Option<Self> {
        let epoch = self.epoch.saturating_add(1).max(wall_ms);
        let needs_confirmation = wall_ms.saturating_sub(self.trusted_ms) > MAX_DOWNTIME_MS;
        needs_confirmation.then_some(Self { epoch, machine: String::new(), ..self })
    }
}

/// One moment in both trusted time and wall-clock time.
#[derive(Clone, Copy, Debug)]
pub struct Time {
    pub trusted_ms: u64,
    pub(crate) wall_ns: u64,
    /// The trusted time at which a needle that becomes garbage now may be deleted.
    pub garbage_due_ms: u64,
}

impl Time {
    /// Returns the earlier of trusted and wall-clock time. Use it to decide that a period has
    /// ended, because both clocks must have passed its end.
    pub fn earliest_ms(self) -> u64 {
        self.trusted_ms.min(self.wall_ms())
    }

    /// Returns the later of trusted and wall-clock time. Use it to start a period, which a slow
    /// wall clock must not shorten.
    pub fn latest_ms(self) -> u64 {
        self.trusted_ms.max(self.wall_ms())
    }

    /// Returns the timestamp for a new version, in nanoseconds.
    pub fn stamp(self) -> u64 {
        self.latest_ms().saturating_mul(1_000_000).saturating_add(self.wall_ns % 1_000_000)
    }

    pub fn wall_ms(self) -> u64 {
        self.wall_ns / 1_000_000
    }
}

/// One gateway's view of trusted time.
#[derive(Debug)]
pub(crate) struct TrustedClock {
    machine: String,
    anchor_ms: u64,
    anchored_at: BootTime,
    last_seen: Option<ClockRow>,
    /// When this gateway started. It becomes `None` once the gateway has decided whether the
    /// cluster was down before.
    starting_since: Option<BootTime>,
}

impl TrustedClock {
    /// Starts from the persisted time in `row`, or from the wall clock if there is no row.
    pub(crate) fn new(machine: String, row: Option<&ClockRow>, now: Reading) -> Self {
        Self {
            machine,
            anchor_ms: row.map_or(wall_ms(now), |row| row.trusted_ms),
            anchored_at: now.boot,
            last_seen: row.cloned(),
            starting_since: row.map(|_| now.boot),
        }
    }

    /// Limits the starting time to `other_ms`, which is the time on another machine's clock.
    pub(crate) fn not_after(self, other_ms: Option<u64>) -> Self {
        Self { anchor_ms: self.anchor_ms.min(other_ms.unwrap_or(u64::MAX)), ..self }
    }

    pub(crate) fn trusted_ms(&self, now: Reading) -> u64 {
        self.anchor_ms.saturating_add(now.boot.since(self.anchored_at).as_millis() as u64)
    }

    /// Updates this clock from the clock row, which was read before `now`. Returns a new row to
    /// store, if one is due.
    pub(crate) fn observe(&mut self, row: Option<&ClockRow>, now: Reading) -> Option<ClockRow> {
        match row {
            Some(row) if self.last_seen.as_ref() == Some(row) => self.credit_downtime(row, now),
            Some(row) => self.follow(row, now),
            None => self.starting_since = None,
        }
        let trusted_ms = self.trusted_ms(now);
        let is_due =
            row.is_none_or(|row| trusted_ms.saturating_sub(row.trusted_ms) >= PERSIST_INTERVAL_MS);
        if is_due { self.row_after(row, now) } else { None }
    }

    /// Returns the row that would replace `row`, which must have been observed. `None` while the
    /// gateway is starting.
    pub(crate) fn row_after(&self, row: Option<&ClockRow>, now: Reading) -> Option<ClockRow> {
        (!self.is_starting()).then(|| ClockRow {
            trusted_ms: self.trusted_ms(now),
            wall_ms: wall_ms(now),
            machine: self.machine.clone(),
            epoch: row.map_or(0, |row| row.epoch),
        })
    }

    /// Whether the gateway has yet to decide if trusted time should advance by a preceding
    /// downtime.
    pub(crate) fn is_starting(&self) -> bool {
        self.starting_since.is_some()
    }

    fn credit_downtime(&mut self, row: &ClockRow, now: Reading) {
        let Some(started) = self.starting_since else { return };
        let downtime_ms = wall_ms(now).checked_sub(row.wall_ms);
        let is_brief = downtime_ms.is_some_and(|ms| ms <= TOLERANCE_MS);
        if !is_brief && now.boot.since(started) < QUIET_PERIOD {
            return;
        }
        self.starting_since = None;
        if let Some(downtime_ms) = downtime_ms.filter(|ms| *ms <= MAX_DOWNTIME_MS) {
            self.advance_to(row.trusted_ms.saturating_add(downtime_ms).min(wall_ms(now)), now);
        }
    }

    /// Follows a clock row that has changed. The row was written while this process ran, so a
    /// different `machine` is really another machine, and not this one before a reboot.
    fn follow(&mut self, row: &ClockRow, now: Reading) {
        self.starting_since = None;
        let previous = self.last_seen.replace(row.clone());
        let is_own_first = previous.is_none() && row.machine == self.machine;
        if !is_own_first && previous.is_none_or(|previous| previous.epoch != row.epoch) {
            (self.anchor_ms, self.anchored_at) = (row.trusted_ms, now.boot);
        }
        self.advance_to(row.trusted_ms, now);
        let is_witness =
            !row.machine.is_empty() && !self.machine.is_empty() && row.machine != self.machine;
        if is_witness && row.wall_ms.abs_diff(wall_ms(now)) <= TOLERANCE_MS {
            self.advance_to(row.wall_ms.min(wall_ms(now)), now);
        }
    }

    fn advance_to(&mut self, trusted_ms: u64, now: Reading) {
        if trusted_ms > self.trusted_ms(now) {
            (self.anchor_ms, self.anchored_at) = (trusted_ms, now.boot);
        }
    }
}

fn wall_ms(now: Reading) -> u64 {
    now.wall_ns / 1_000_000
}

#[cfg(test)]
mod tests {
    use dulse_shared::clock::Clock;

    use super::*;

    const DAY: Duration = Duration::from_millis(DAY_MS);

    struct Gateway(Clock, TrustedClock);

    impl Gateway {
        fn start(machine: &str, day: u64, row: &Option<ClockRow>) -> Self {
            let clock = Clock::manual(day * DAY_MS * 1_000_000 + 3_600_000_000_000);
            let trusted = TrustedClock::new(machine.to_owned(), row.as_ref(), clock.read());
            Self(clock, trusted)
        }
    }

    /// Runs gateways for two minutes, and returns the day by each one's trusted time.
    fn run<const N: usize>(
        mut gateways: [&mut Gateway; N],
        row: &mut Option<ClockRow>,
    ) -> [u64; N] {
        for _ in 0..24 {
            for Gateway(clock, trusted) in &mut gateways {
                clock.advance(Duration::from_secs(5));
                *row = trusted.observe(row.as_ref(), clock.read()).or(row.take());
            }
        }
        gateways.map(|gateway| gateway.1.trusted_ms(gateway.0.read()) / DAY_MS)
    }

    fn stopped_on_day_100() -> Option<ClockRow> {
        let mut row = None;
        assert_eq!(run([&mut Gateway::start("old boot", 100, &row)], &mut row), [100]);
        row
    }

    #[test]
    fn a_jump_is_not_followed_even_after_a_reboot() {
        let mut row = None;
        let mut gateway = Gateway::start("a", 100, &row);
        run([&mut gateway], &mut row);
        gateway.0.jump_ahead(2 * DAY);
        assert_eq!(run([&mut gateway], &mut row), [100]);
        assert_eq!(run([&mut Gateway::start("a rebooted", 103, &row)], &mut row), [101]);
    }

    #[test]
    fn a_weekend_of_downtime_counts_and_a_month_does_not() {
        for (day, trusted) in [(103, 103), (130, 100)] {
            let mut row = stopped_on_day_100();
            assert_eq!(run([&mut Gateway::start("a", day, &row)], &mut row), [trusted]);
        }
    }

    #[test]
    fn a_long_gap_needs_a_second_machine_with_the_same_time() {
        for (machine, day, trusted) in [("b", 130, 130), ("a", 130, 100), ("b", 140, 100)] {
            let mut row = stopped_on_day_100();
            let mut one = Gateway::start("a", 130, &row);
            let mut other = Gateway::start(machine, day, &row);
            assert_eq!(run([&mut one, &mut other], &mut row), [trusted; 2]);
        }
    }

    #[test]
    fn a_gateway_that_joins_with_a_wrong_clock_claims_no_downtime() {
        let mut row = None;
        let mut running = Gateway::start("a", 100, &row);
        run([&mut running], &mut row);
        assert_eq!(run([&mut Gateway::start("b", 102, &row), &mut running], &mut row), [100; 2]);
    }

    #[test]
    fn an_operator_can_set_the_time_back() {
        let mut row = None;
        let mut gateway = Gateway::start("a", 900, &row);
        run([&mut gateway], &mut row);
        row = row.map(|row| ClockRow { trusted_ms: 100 * DAY_MS, epoch: 1, ..row });
        assert_eq!(run([&mut gateway], &mut row), [100]);
    }
}
