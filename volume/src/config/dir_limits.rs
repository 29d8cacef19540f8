//! The volume limit and the reserve of a data directory, and how flag values are assigned to
//! directories.
//!
//! One value applies to all directories. Otherwise there must be one per directory, in order.

use std::str::FromStr;

use dulse_shared::{capacity::default_reserve, size::ByteSize};

/// The flag value that derives a limit from the disk's size.
const BY_THE_DISK: &str = "auto";
/// 100 %, in hundredths of a percent.
const WHOLE: u16 = 10_000;

/// The limits of one data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DirLimits {
    /// The maximum number of volumes in the directory. If `None`, it is derived from the disk's
    /// size.
    pub max_volumes: Option<u32>,
    /// The free space that the directory keeps in reserve.
    pub min_free_space: MinFreeSpace,
}

/// A directory's reserve of free space. Below it, no volume is created in the directory, and no
/// upload is assigned to its volumes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum MinFreeSpace {
    /// 2 % of the disk, at most 60 GB, but enough for the largest upload. A small disk reserves a
    /// tenth of its size.
    #[default]
    Default,
    /// A number of bytes.
    Bytes(u64),
    /// A share of the disk's size in hundredths of a percent, capped at 100 %.
    HundredthsOfPercent(u16),
}

impl DirLimits {
    /// No volume limit and no reserve.
    pub const NONE: Self = Self { max_volumes: None, min_free_space: MinFreeSpace::Bytes(0) };

    /// Computes the limits for each of `dirs` directories from the values of `--max-volumes` and
    /// `--min-free-space`.
    pub fn spread(
        max_volumes: &[Option<u32>],
        min_free_space: &[MinFreeSpace],
        dirs: usize,
    ) -> Result<Vec<Self>, String> {
        let max_volumes = one_for_each("--max-volumes", max_volumes, dirs)?;
        let min_free_space = one_for_each("--min-free-space", min_free_space, dirs)?;
        let both = max_volumes.into_iter().zip(min_free_space);
        Ok(both.map(|(max_volumes, min_free_space)| Self { max_volumes, min_free_space }).collect())
    }
}

fn one_for_each<T: Copy + Default>(
    flag: &'static str,
    values: &[T],
    dirs: usize,
) -> Result<Vec<T>, String> {
    match values {
        [] => Ok(vec![T::default(); dirs]),
        [for_all] => Ok(vec![*for_all; dirs]),
        values if values.len() == dirs => Ok(values.to_vec()),
        values => Err(format!(
            "{flag} has {} values for {dirs} {}: specify one value for all, or one for each \
             --dir, comma-separated and in the same order (auto derives it from the disk size)",
            values.len(),
            if dirs == 1 { "directory" } else { "directories" }
        )),
    }
}

impl MinFreeSpace {
    /// The reserve in bytes on a disk of `total_bytes`.
    pub fn bytes(self, total_bytes: u64) -> u64 {
        match self {
            Self::Default => default_reserve(total_bytes),
            Self::Bytes(bytes) => bytes,
            Self::HundredthsOfPercent(part) => {
                let part = u128::from(part.min(WHOLE));
                let bytes = u128::from(total_bytes) * part / u128::from(WHOLE);
                u64::try_from(bytes).unwrap_or(total_bytes)
            }
        }
    }
}

impl FromStr for MinFreeSpace {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let error = || {
            format!(
                "invalid free space {text:?}: expected a size such as 10GB, a percentage such as \
                 2.5%, or auto"
            )
        };
        if text.eq_ignore_ascii_case(BY_THE_DISK) {
            return Ok(Self::Default);
        }
        match text.strip_suffix('%') {
            Some(percent) => {
                hundredths(percent.trim_end()).map(Self::HundredthsOfPercent).ok_or_else(error)
            }
            None => text.parse().map(|ByteSize(bytes)| Self::Bytes(bytes)).map_err(|_| error()),
        }
    }
}

/// Parses a percentage into hundredths of a per cent.
fn hundredths(text: &str) -> Option<u16> {
    let percent: f64 = text.parse().ok()?;
    (0.0..=100.0).contains(&percent).then_some((percent * 100.0).round() as u16)
}

/// Parses `--max-volumes`. `None` stands for `auto`.
pub fn parse_max_volumes(text: &str) -> Result<Option<u32>, String> {
    let text = text.trim();
    if text.eq_ignore_ascii_case(BY_THE_DISK) {
        return Ok(None);
    }
    match text.parse() {
        Ok(0) => Err("must be at least 1, or auto".into()),
        Ok(count) => Ok(Some(count)),
        Err(_) => Err(format!("invalid volume count {text:?}: expected a whole number, or auto")),
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    #[test]
    fn the_default_reserve_is_two_percent_within_bounds() {
        assert_eq!(MinFreeSpace::Default.bytes(100 << 30), 2 << 30);
        assert_eq!(MinFreeSpace::Default.bytes(10 << 40), 60 << 30);
        assert_eq!(MinFreeSpace::Default.bytes(10 << 30), 512 << 20);
        assert_eq!(MinFreeSpace::Default.bytes(1 << 30), (1 << 30) / 10);
        assert_eq!(MinFreeSpace::Bytes(7).bytes(100), 7);
        assert_eq!(MinFreeSpace::HundredthsOfPercent(250).bytes(1000), 25);
        assert_eq!(MinFreeSpace::HundredthsOfPercent(WHOLE).bytes(u64::MAX), u64::MAX);
    }

    #[test]
    fn min_free_space_is_a_size_a_percentage_or_auto() {
        use MinFreeSpace::{Bytes, Default, HundredthsOfPercent};
        for (text, meant) in [
            ("auto", Default),
            ("0", Bytes(0)),
            ("5", Bytes(5)),
            ("10GiB", Bytes(10 << 30)),
            ("1%", HundredthsOfPercent(100)),
            ("2.5%", HundredthsOfPercent(250)),
            ("0.05 %", HundredthsOfPercent(5)),
            ("100%", HundredthsOfPercent(WHOLE)),
        ] {
            assert_eq!(text.parse(), Ok(meant), "{text}");
        }
        for bad in ["", "%", "-1%", "100.01%", "1.%5", "99999999%", "much"] {
            let error = bad.parse::<MinFreeSpace>().unwrap_err().to_string();
            assert!(error.contains("10GB") && error.contains('%'), "{bad}: {error}");
        }
    }

    #[test]
    fn max_volumes_is_a_positive_number_or_auto() {
        assert_eq!(parse_max_volumes("7"), Ok(Some(7)));
        assert_eq!(parse_max_volumes("Auto"), Ok(None));
        for bad in ["0", "-1", "", "many", "4294967296"] {
            assert!(parse_max_volumes(bad).unwrap_err().contains("auto"), "{bad}");
        }
    }

    #[test]
    fn a_wrong_count_names_both_counts_and_the_remedy() {
        let error = DirLimits::spread(&[Some(7), Some(9)], &[], 3).unwrap_err().to_string();
        for part in ["--max-volumes has 2 values for 3 directories", "--dir", "one value for all"] {
            assert!(error.contains(part), "{part} in {error}");
        }
        let error = DirLimits::spread(&[], &[MinFreeSpace::Default; 2], 1).unwrap_err();
        let text = error.to_string();
        assert!(text.contains("--min-free-space has 2 values for 1 directory:"), "{text}");
    }

    fn max_volumes() -> impl Strategy<Value = Option<u32>> {
        proptest::option::of(1..u32::MAX)
    }

    fn min_free_space() -> impl Strategy<Value = MinFreeSpace> {
        prop_oneof![
            Just(MinFreeSpace::Default),
            any::<u64>().prop_map(MinFreeSpace::Bytes),
            (0..=WHOLE).prop_map(MinFreeSpace::HundredthsOfPercent),
        ]
    }

    proptest! {
        #[test]
        fn every_directory_gets_its_own_value_or_the_one_for_all(
            max in vec(max_volumes(), 0..6),
            free in vec(min_free_space(), 0..6),
            dirs in 1_usize..6,
        ) {
            let fits = |count: usize| count <= 1 || count == dirs;
            let spread = DirLimits::spread(&max, &free, dirs);
            prop_assert_eq!(spread.is_ok(), fits(max.len()) && fits(free.len()));
            for (at, limits) in spread.into_iter().flatten().enumerate() {
                let max = max.get(at).or(max.first()).copied().unwrap_or_default();
                let free = free.get(at).or(free.first()).copied().unwrap_or_default();
                prop_assert_eq!(limits, DirLimits { max_volumes: max, min_free_space: free });
            }
        }

        #[test]
        fn a_percentage_is_parsed_and_applied_exactly(part in 0..=WHOLE, total in any::<u64>()) {
            let text = format!("{}.{:02}%", part / 100, part % 100);
            let read: MinFreeSpace = text.parse().unwrap();
            prop_assert_eq!(read, MinFreeSpace::HundredthsOfPercent(part));
            let exact = total as f64 * f64::from(part) / f64::from(WHOLE);
            prop_assert!((read.bytes(total) as f64 - exact).abs() <= exact * 1e-9 + 1.0);
        }

        #[test]
        fn parsing_keeps_the_numeric_value(text in "[0-9]{0,6}[.]?[0-9]{0,4}%?") {
            if let Ok(read) = text.parse::<MinFreeSpace>() {
                let number: f64 = text.trim_end_matches('%').parse().unwrap();
                let meant = if text.ends_with('%') {
                    MinFreeSpace::HundredthsOfPercent((number * 100.0).round() as u16)
                } else {
                    MinFreeSpace::Bytes(number as u64)
                };
                prop_assert_eq!(read, meant);
            }
        }
    }
}
