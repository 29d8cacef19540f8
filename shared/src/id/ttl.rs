//! Time to live: how long after it was written a needle expires.

use std::{fmt, str::FromStr, time::Duration};

/// A time to live: a count and a unit, stored in two bytes of a superblock or needle. A count of 0
/// means no TTL.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default)]
pub struct Ttl {
    count: u8,
    unit: TtlUnit,
}

/// The unit of a [`Ttl`]; the discriminant is its byte on disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Default, Debug)]
#[repr(u8)]
pub enum TtlUnit {
    #[default]
    None = 0,
    Minute = 1,
    Hour = 2,
    Day = 3,
    Week = 4,
    /// Months of 30 days.
    Month = 5,
    /// Years of 365 days.
    Year = 6,
}

/// Each TTL unit with its length in minutes and its letter. The largest comes first, so that
/// normalizing picks the largest unit that divides exactly.
const UNITS: [(TtlUnit, u64, char); 6] = [
    (TtlUnit::Year, 365 * 24 * 60, 'y'),
    (TtlUnit::Month, 30 * 24 * 60, 'M'),
    (TtlUnit::Week, 7 * 24 * 60, 'w'),
    (TtlUnit::Day, 24 * 60, 'd'),
    (TtlUnit::Hour, 60, 'h'),
    (TtlUnit::Minute, 1, 'm'),
];

/// The longest time for which a volume is kept after its last needle has expired.
const MAX_VOLUME_GRACE: Duration = Duration::from_secs(10 * 60);

impl Ttl {
    pub const NONE: Self = Self { count: 0, unit: TtlUnit::None };

    pub const fn days(count: u8) -> Self {
        Self { count, unit: TtlUnit::Day }
    }

    /// Decodes the two bytes on disk, count first. Returns `None` for an unknown unit.
    pub fn from_bytes([count, unit]: [u8; 2]) -> Option<Self> {
        if count == 0 {
            return Some(Self::NONE);
        }
        let (unit, ..) = UNITS.into_iter().find(|(known, ..)| *known as u8 == unit)?;
        Some(Self { count, unit })
    }

    /// Encodes the TTL as its two bytes on disk, count first.
    pub const fn as_bytes(self) -> [u8; 2] {
        [self.count, self.unit as u8]
    }

    /// Whether needles never expire.
    pub const fn is_none(self) -> bool {
        self.count == 0
    }

    pub const fn count(self) -> u8 {
        self.count
    }

    pub const fn unit(self) -> TtlUnit {
        self.unit
    }

    /// The TTL as a duration, or `None` if there is no TTL.
    pub fn duration(self) -> Option<Duration> {
        let (_, minutes, _) = UNITS.into_iter().find(|(unit, ..)| *unit == self.unit)?;
        Some(Duration::from_secs(u64::from(self.count) * minutes * 60))
    }

    /// How long after its last write a whole volume expires: the TTL plus a grace period of 10 %,
    /// at most ten minutes. `None` if there is no TTL.
    pub fn volume_lifetime(self) -> Option<Duration> {
        let ttl = self.duration()?;
        Some(ttl + (ttl / 10).min(MAX_VOLUME_GRACE))
    }
}

impl fmt::Display for Ttl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match UNITS.into_iter().find(|(unit, ..)| *unit == self.unit) {
            Some((_, _, letter)) => write!(f, "{}{letter}", self.count),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Ttl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ttl({self})")
    }
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "invalid TTL {0:?}: expected a number up to 255 followed by m, h, d, w, M or y, for example 3d"
)]
pub struct ParseTtlError(pub String);

impl FromStr for Ttl {
    type Err = ParseTtlError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || ParseTtlError(text.to_owned());
        if text.is_empty() {
            return Ok(Self::NONE);
        }
        let (digits, unit_minutes) = match text.chars().last() {
            Some(last) if !last.is_ascii_digit() => {
                let unit = UNITS.into_iter().find(|(_, _, letter)| *letter == last);
                let (_, minutes, letter) = unit.ok_or_else(error)?;
                (text.strip_suffix(letter).unwrap_or(text), minutes)
            }
            _ => (text, 1),
        };
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(error());
        }
        let count: u64 = digits.parse().map_err(|_| error())?;
        let minutes = count.checked_mul(unit_minutes).ok_or_else(error)?;
        Self::from_minutes(minutes).ok_or_else(error)
    }
}

impl Ttl {
    /// Converts minutes to a TTL in the largest unit that divides them exactly and whose count fits
    /// in a byte. If there is no such unit, rounds up. Returns `None` if the TTL is too long for
    /// any unit.
    fn from_minutes(minutes: u64) -> Option<Self> {
        if minutes == 0 {
            return Some(Self::NONE);
        }
        let counted = |(unit, unit_minutes, _): (TtlUnit, u64, char)| {
            let count = u8::try_from(minutes.div_ceil(unit_minutes)).ok()?;
            Some((Self { count, unit }, u64::from(count) * unit_minutes))
        };
        let mut fitting = UNITS.into_iter().filter_map(counted);
        match fitting.clone().find(|(_, exact)| *exact == minutes) {
            Some((ttl, _)) => Some(ttl),
            None => Self::from_minutes(fitting.next_back()?.1),
        }
    }
}

crate::json_text!(Ttl);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ttl_is_normalised_to_the_largest_unit_that_divides() {
        for (text, printed) in [
            ("24h", "1d"),
            ("7d", "1w"),
            ("90", "90m"),
            ("60", "1h"),
            ("365d", "1y"),
            ("30d", "1M"),
            ("5w", "5w"),
            ("1000h", "6w"),
            ("256m", "5h"),
            ("", ""),
            ("0", ""),
        ] {
            let ttl = text.parse::<Ttl>().unwrap();
            assert_eq!((ttl.to_string().as_str(), printed.parse()), (printed, Ok(ttl)), "{text}");
        }
        for bad in ["h", "1x", "-1h", "256y", "1.5h", "99999999999999999999m"] {
            assert!(bad.parse::<Ttl>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_ttl_is_read_back_from_its_bytes() {
        let ttl: Ttl = "3d".parse().unwrap();
        assert_eq!(ttl.as_bytes(), [3, 3]);
        assert_eq!(Ttl::from_bytes([3, 3]), Some(ttl));
        assert_eq!(Ttl::from_bytes([0, 9]), Some(Ttl::NONE));
        assert_eq!(Ttl::from_bytes([1, 9]), None, "an unknown unit is an error, not for ever");
        assert_eq!(ttl.duration(), Some(Duration::from_secs(3 * 24 * 3600)));
    }

    #[test]
    fn a_volume_outlives_its_needles_by_a_tenth_of_their_ttl_or_ten_minutes() {
        let lifetime = |text: &str| text.parse::<Ttl>().unwrap().volume_lifetime();
        assert_eq!(lifetime("1m"), Some(Duration::from_secs(66)));
        assert_eq!(lifetime("100m"), Some(Duration::from_secs(110 * 60)));
        assert_eq!(lifetime("3d"), Some(Duration::from_secs((3 * 24 * 60 + 10) * 60)));
        assert_eq!(lifetime(""), None);
    }
}
