//! Formats Unix times for the output of commands. A time after the year 9999 gives `None`.

use time::{UtcDateTime, macros::format_description};

/// Formats a time as `2027-01-31 18:05`.
pub(crate) fn to_minute(secs: u64) -> Option<String> {
    time_at(secs)?.format(format_description!("[year]-[month]-[day] [hour]:[minute]")).ok()
}

/// Formats a time as `2027-01-31 18:05:09`.
pub(crate) fn to_second(secs: u64) -> Option<String> {
    time_at(secs)?.format(format_description!("[year]-[month]-[day] [hour]:[minute]:[second]")).ok()
}

fn time_at(secs: u64) -> Option<UtcDateTime> {
    UtcDateTime::from_unix_timestamp(secs.try_into().ok()?).ok()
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
