//! Timestamps in the format of S3's documents and events.

use std::fmt::{self, Display};

use time::{
    Duration, OffsetDateTime, UtcOffset, format_description::well_known::Rfc3339,
    macros::format_description,
};

/// A time that is displayed in UTC and always with three decimals, which some consumers require.
#[derive(Clone, Copy)]
pub struct Timestamp(OffsetDateTime);

impl Timestamp {
    pub fn from_ms(ms: u64) -> Self {
        let since_epoch = Duration::milliseconds(ms.try_into().unwrap_or(i64::MAX));
        Self(OffsetDateTime::UNIX_EPOCH.saturating_add(since_epoch))
    }

    pub fn in_whole_seconds(ms: u64) -> Self {
        Self::from_ms(ms - ms % 1_000)
    }

    /// Parses an RFC 3339 time. It rounds up to a whole millisecond, so that no object lock ends
    /// before the time that was sent.
    pub fn parse(text: &str) -> Option<Self> {
        let time = OffsetDateTime::parse(text, &Rfc3339).ok()?.checked_to_offset(UtcOffset::UTC)?;
        let late = time.saturating_add(Duration::MILLISECOND - Duration::NANOSECOND);
        late.replace_millisecond(late.millisecond()).ok().map(Self)
    }

    /// Returns the milliseconds since 1970, or `None` for an earlier time.
    pub fn unix_ms(self) -> Option<u64> {
        Some(self.unix_secs()? * 1_000 + u64::from(self.0.millisecond()))
    }

    /// Returns the seconds since 1970, or `None` for an earlier time.
    pub fn unix_secs(self) -> Option<u64> {
        self.0.unix_timestamp().try_into().ok()
    }
}

impl Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let format = format_description!(
            "[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:3]Z"
        );
        f.write_str(&self.0.format(format).map_err(|_| fmt::Error)?)
    }
}
