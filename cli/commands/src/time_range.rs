//! The flags `--since` and `--until`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dulse_backup::directory::time_text;
use dulse_cli_roles::flags::parse_duration;
use dulse_shared::{clock::Clock, id::Ts, process::Exit};
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// The stamps from `since` on, and before `until`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeRange {
    pub(crate) since: Ts,
    pub(crate) until: Ts,
}

impl TimeRange {
    pub(crate) fn new(since: Option<Ts>, until: Option<Ts>) -> Result<Self, Exit> {
        let since = since.unwrap_or_default();
        let until = until.unwrap_or(Ts(u64::MAX));
        if since >= until {
            return Err(Exit::Usage(format!(
                "--since ({}) must be earlier than --until ({})",
                stamp_text(since),
                stamp_text(until)
            )));
        }
        Ok(Self { since, until })
    }

    pub(crate) fn contains(self, stamp: Ts) -> bool {
        (self.since..self.until).contains(&stamp)
    }
}

pub(crate) fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_nanos(Clock::System.wall_ns())
}

/// A time from the command line.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GivenTime {
    pub(crate) stamp: Ts,
    /// The age, if the time was given as one.
    pub(crate) age: Option<Duration>,
}

pub(crate) fn parse_given_time(text: &str) -> Result<GivenTime, String> {
    let (time, age) = match OffsetDateTime::parse(text, &Rfc3339) {
        Ok(time) => (time.into(), None),
        Err(_) => {
            let expected = |_| "expected an age such as 2h, or a time such as 2027-01-05T12:00:00Z";
            let age = parse_duration(text).map_err(expected)?;
            (now().checked_sub(age).unwrap_or(UNIX_EPOCH), Some(age))
        }
    };
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(GivenTime { stamp: Ts(since_epoch.as_nanos().try_into().unwrap_or(u64::MAX)), age })
}

pub(crate) fn parse_time(text: &str) -> Result<Ts, String> {
    parse_given_time(text).map(|time| time.stamp)
}

impl GivenTime {
    /// The age that was given, or else the time that has passed.
    pub(crate) fn elapsed(self) -> Duration {
        let passed = Duration::from_nanos(Clock::System.wall_ns().saturating_sub(self.stamp.0));
        self.age.unwrap_or(passed)
    }
}

pub(crate) fn stamp_text(stamp: Ts) -> String {
    time_text(stamp.0 / 1_000_000)
}
