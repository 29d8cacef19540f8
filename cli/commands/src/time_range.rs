//! The flags `--since` and `--until`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use dulse_cli_roles::flags::parse_duration;
use dulse_shared::{
    clock::Clock,
    process::Exit,
    timestamp::{Timestamp, time_text},
};

/// A time from the command line.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GivenTime {
    pub(crate) time: SystemTime,
    pub(crate) is_age: bool,
}

pub(crate) fn parse_given_time(text: &str) -> Result<GivenTime, String> {
    if let Some(timestamp) = Timestamp::parse(text) {
        return Ok(GivenTime { time: timestamp.start().into(), is_age: false });
    }
    let expected = |_| "expected an age such as 2h, a date, or a time that ends in its zone, such as 2027-01-05T12:00:00Z or 2027-01-05 13:00+01";
    let now = UNIX_EPOCH + Duration::from_nanos(Clock::System.wall_ns());
    let age = parse_duration(text).map_err(expected)?;
    Ok(GivenTime { time: now.checked_sub(age).unwrap_or(UNIX_EPOCH), is_age: true })
}

pub(crate) fn parse_time(text: &str) -> Result<SystemTime, String> {
    parse_given_time(text).map(|given| given.time)
}

pub(crate) fn require_order(
    since: Option<SystemTime>,
    until: Option<SystemTime>,
) -> Result<(), Exit> {
    match since.zip(until) {
        Some((since, until)) if since >= until => {
            let [since, until] = [since, until].map(|time| time_text(wall_ms(time)));
            Err(Exit::Usage(format!("--since ({since}) must be earlier than --until ({until})")))
        }
        _ => Ok(()),
    }
}

pub(crate) fn wall_ms(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}
