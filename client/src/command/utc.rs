//! Formats Unix times for the output of commands. A time after the year 9999 gives `None`.

use time::UtcDateTime;

/// Formats a time as `2027-01-31 18:05`.
pub(super) fn to_minute(secs: u64) -> Option<String> {
    let time = UtcDateTime::from_unix_timestamp(secs.try_into().ok()?).ok()?;
    Some(format!("{} {:02}:{:02}", time.date(), time.hour(), time.minute()))
}

/// Formats a time as `2027-01-31 18:05:09`.
pub(super) fn to_second(secs: u64) -> Option<String> {
    Some(format!("{}:{:02}", to_minute(secs)?, secs % 60))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_of_a_time_has_a_fixed_width() {
        assert_eq!(to_second(1_798_859_045).as_deref(), Some("2027-01-02 03:04:05"));
        assert_eq!(to_minute(u64::MAX), None);
    }
}
