//! Converts between a caller's times and the stamps of records.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dulse_shared::{clock::Clock, id::Ts, timestamp::time_text};

use crate::error::ClientError;

/// The stamps from `since` on, and before `until`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeRange {
    pub(crate) since: Ts,
    pub(crate) until: Ts,
}

impl TimeRange {
    pub(crate) fn new(
        since: Option<SystemTime>,
        until: Option<SystemTime>,
    ) -> Result<Self, ClientError> {
        let since = since.map_or(Ts(0), stamp_of);
        let until = until.map_or(Ts(u64::MAX), stamp_of);
        if since >= until {
            return Err(ClientError::Invalid(format!(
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
    time_of(Ts(Clock::System.wall_ns()))
}

/// The stamp of the time that is `age` before `time`.
pub(crate) fn stamp_before(time: SystemTime, age: Duration) -> Ts {
    time.checked_sub(age).map_or(Ts(0), stamp_of)
}

pub(crate) fn stamp_of(time: SystemTime) -> Ts {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ts(since_epoch.as_nanos().try_into().unwrap_or(u64::MAX))
}

pub(crate) fn time_of(stamp: Ts) -> SystemTime {
    UNIX_EPOCH + Duration::from_nanos(stamp.0)
}

pub(crate) fn stamp_text(stamp: Ts) -> String {
    time_text(stamp.0 / 1_000_000)
}
