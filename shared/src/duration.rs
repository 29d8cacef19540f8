//! Parses durations in settings, such as `90s`, `1h30m`, `1.5h` and `10 min`, and formats them for
//! messages.

use std::time::Duration;

const DAY_MS: u64 = 86_400_000;
/// The longest duration, a hundred years, which cannot overflow when it is added to the current
/// time.
const MAX_MS: u64 = 36_500 * DAY_MS;

/// Parses a duration that is a sum of numbers with units, such as `1h30m`. 0 needs no unit.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    millis(text.trim()).map(Duration::from_millis).ok_or_else(|| {
        format!("invalid duration {text:?}: expected a value such as 30s, 10m, 1h30m or 7d, up to 36500d")
    })
}

/// Formats a duration in a single unit, such as `5 min`.
pub fn in_words(secs: u64) -> String {
    match secs {
        0..120 => format!("{secs} s"),
        120..7_200 => format!("{} min", secs / 60),
        7_200..172_800 => format!("{} h", secs / 3_600),
        _ => format!("{} days", secs / 86_400),
    }
}

fn millis(text: &str) -> Option<u64> {
    // The unit `M` is refused, because in a TTL it means a month.
    let mut units = text.split(|letter: char| !letter.is_alphabetic());
    if units.any(|unit| unit == "M") {
        return None;
    }
    let duration = humantime::parse_duration(&text.to_lowercase()).ok()?;
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).ok().filter(|ms| *ms <= MAX_MS)
}

#[cfg(test)]
mod tests {
    use crate::size::ByteSize;
    use rand::{random_range, seq::IndexedRandom};

    use super::*;

    #[test]
    fn ambiguous_and_overlong_durations_are_refused() {
        assert_eq!((millis("36500d"), millis("0")), (Some(MAX_MS), Some(0)));
        for text in ["", "5", "1h30", "1M", "1,5h", "-1s", "h", "36501d", "18446744073709551615s"] {
            assert_eq!(millis(text), None, "{text}");
        }
    }

    #[test]
    fn fuzz_durations_and_sizes() {
        const TOKENS: [&str; 14] =
            ["0", "7", "9999999999", ".", " ", "s", "m", "d", "G", "i", "B", "-", ",", "é"];
        let cases = std::env::var("PROPTEST_CASES").map_or(2000, |cases| cases.parse().unwrap());
        for _ in 0..cases {
            let [whole, tenths, minutes] = [9999, 10, 999].map(|end| random_range(0..end));
            let gap = " ".repeat(random_range(0..2));
            let text = format!("{whole}.{tenths}{gap}h{gap}{minutes}m");
            assert_eq!(millis(&text), Some((whole * 60 + tenths * 6 + minutes) * 60_000), "{text}");
            let text = format!("{whole}.{tenths}{gap}Gi");
            assert_eq!(text.parse(), Ok(ByteSize(((whole * 10 + tenths) << 30).div_ceil(10))));

            let token = |_| *TOKENS.choose(&mut rand::rng()).unwrap();
            let noise: String = (0..random_range(0..10)).map(token).collect();
            let size = noise.parse().ok().map(|ByteSize(bytes)| bytes);
            for value in size.into_iter().chain(millis(&noise)) {
                assert!(!noise.contains(['-', ',', 'é']), "{noise}");
                assert_eq!(value > 0, noise.contains(['7', '9']), "{noise}");
            }
            assert!(millis(&noise) <= Some(MAX_MS), "{noise}");
        }
    }
}
