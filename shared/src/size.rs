//! Parses and formats sizes such as `30GB` and `1.5GB`. Units are powers of 1024.

use std::{fmt, str::FromStr};

/// A number of bytes, parsed from and printed with a unit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ByteSize(pub u64);

/// The names of the size units, indexed by power of 1024.
const UNITS: [&str; 6] = ["B", "KB", "MB", "GB", "TB", "PB"];

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid size {0:?}: expected a number and B, KB, MB, GB or TB, such as 30GB or 1.5Gi")]
pub struct ParseByteSizeError(pub String);

impl FromStr for ByteSize {
    type Err = ParseByteSizeError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || ParseByteSizeError(text.to_owned());
        let text = text.trim();
        let unit = text.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
        let number = text.strip_suffix(unit).unwrap_or_default();
        let unit = unit.trim().to_ascii_uppercase();
        let is_unit = |known: &&str| {
            matches!(unit.strip_prefix(&known[..1]), Some("" | "B" | "I" | "IB")) && *known != "B"
        };
        let power = match unit.as_str() {
            // A fractional number of bytes means that the user forgot the unit.
            "" | "B" if !number.contains('.') => 0,
            _ => UNITS.iter().position(is_unit).ok_or_else(error)?,
        };
        scale_decimal(number, 1 << (10 * power)).map(Self).ok_or_else(error)
    }
}

/// Multiplies a decimal number such as `1.5` by `factor`, and rounds up so that only zero gives
/// zero. Returns `None` if the text is not such a number or the result overflows.
pub fn scale_decimal(number: &str, factor: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits = Some([whole, fraction].concat()).filter(|digits| !digits.starts_with('+'))?;
    let scaled = digits.parse::<u128>().ok()?.checked_mul(factor.into())?;
    let divisor = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    scaled.div_ceil(divisor).try_into().ok()
}

impl fmt::Display for ByteSize {
    /// Formats the size with three digits and a space, such as `3.91 MB`. The pages' `units.js` does the
    /// same.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let power = (self.0.checked_ilog2().unwrap_or(0) as usize / 10).min(UNITS.len() - 1);
        let value = self.0 as f64 / (1_u64 << (10 * power)) as f64;
        let scale = match value {
            ..10.0 => 100.0,
            ..100.0 => 10.0,
            _ => 1.0,
        };
        write!(f, "{} {}", (value * scale).round() / scale, UNITS[power])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_powers_of_1024() {
        for (text, bytes) in [
            ("0", 0),
            ("512", 512),
            ("1KB", 1024),
            ("1k", 1024),
            ("30GB", 30 << 30),
            ("30GiB", 30 << 30),
            ("2 TB", 2 << 40),
            ("1.5GB", 3 << 29),
            (" 10Gi ", 10 << 30),
        ] {
            assert_eq!(text.parse(), Ok(ByteSize(bytes)), "{text}");
        }
        for bad in ["", "GB", "1.5", "1,5GB", "1.2.3GB", ".GB", "-1", "1XB", "99999999999TB"] {
            assert!(bad.parse::<ByteSize>().is_err(), "{bad}");
        }
    }

    #[test]
    fn sizes_print_short() {
        assert_eq!(ByteSize(30 << 30).to_string(), "30 GB");
        assert_eq!(ByteSize(1536).to_string(), "1.5 KB");
        assert_eq!(ByteSize(1000).to_string(), "1000 B");
    }
}
