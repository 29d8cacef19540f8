//! Reads and writes the points in time that commands take and print.

use time::{Date, Month, OffsetDateTime, UtcDateTime, format_description::well_known::Rfc3339};

/// A point in time, as a person or a database has written it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Timestamp {
    /// A day in UTC.
    Date(Date),
    Time(OffsetDateTime),
}

impl Timestamp {
    /// Parses a date, a time in RFC 3339, or one of PostgreSQL's, such as `2027-01-05 12:00:00.5+01`.
    /// The seconds may be left out. A time needs its zone, because a wrong guess would shift it by hours.
    pub fn parse(text: &str) -> Option<Self> {
        let Some((date, rest)) = text.trim().split_once([' ', 'T', 't']) else {
            return parse_date(text.trim()).map(Self::Date);
        };
        let (time, zone) = rest.split_at(rest.find(['+', '-', 'Z', 'z', 'U'])?);
        let seconds = if time.matches(':').count() == 1 { ":00" } else { "" };
        let zone = match zone {
            "UTC" => "Z".to_owned(),
            hours if hours.len() == 3 => format!("{hours}:00"),
            zone => zone.to_owned(),
        };
        let standard = format!("{}T{}{seconds}{zone}", parse_date(date)?, time.trim());
        OffsetDateTime::parse(&standard, &Rfc3339).ok().map(Self::Time)
    }

    /// The time itself, or the start of the day.
    pub fn start(self) -> OffsetDateTime {
        match self {
            Self::Date(date) => date.midnight().assume_utc(),
            Self::Time(time) => time,
        }
    }
}

/// Parses a date such as `2026-12-31` or `2027-1-5`.
fn parse_date(text: &str) -> Option<Date> {
    let parts: Vec<&str> = text.split('-').collect();
    let [year, month, day] = parts[..] else { return None };
    let year = year.parse().ok().filter(|_| year.len() == 4)?;
    let month = Month::try_from(month.parse::<u8>().ok()?).ok()?;
    Date::from_calendar_date(year, month, day.parse().ok()?).ok()
}

/// Converts a time to whole seconds. One after the year 9999 becomes the start of 1970.
pub fn time_of(wall_ms: u64) -> UtcDateTime {
    let secs = (wall_ms / 1_000).cast_signed();
    UtcDateTime::from_unix_timestamp(secs).unwrap_or(UtcDateTime::UNIX_EPOCH)
}

/// Formats a time in RFC 3339, to the second.
pub fn time_text(wall_ms: u64) -> String {
    time_of(wall_ms).format(&Rfc3339).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Option<String> {
        let secs = Timestamp::parse(text)?.start().unix_timestamp();
        Some(time_text(secs.cast_unsigned() * 1_000))
    }

    #[test]
    fn dates_and_the_times_of_rfc_3339_and_postgresql_are_read() {
        for text in [
            "2027-01-05T12:00:00Z",
            "2027-01-05t13:00:00+01:00",
            "2027-01-05 12:00:00+00",
            "2027-01-05 04:00:00.123456-08",
            "2027-01-05 17:30:00+05:30",
            " 2027-1-5 12:00 UTC ",
        ] {
            assert_eq!(parsed(text).as_deref(), Some("2027-01-05T12:00:00Z"), "{text}");
        }
        assert_eq!(parsed("2027-1-5").as_deref(), Some("2027-01-05T00:00:00Z"));
    }

    #[test]
    fn a_time_that_could_mean_several_is_refused() {
        for text in [
            "05-01-27",
            "01/05/2027",
            "2027-01-05 12:00 CET",
            "2027-01-05 12:00:00",
            "2027-02-30",
            "2h",
        ] {
            assert_eq!(parsed(text), None, "{text}");
        }
    }
}
