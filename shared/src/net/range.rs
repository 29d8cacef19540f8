//! Which bytes a `Range` header asks for, by RFC 9110 section 14. This module does no I/O.
//!
//! A malformed header is ignored, and so are ranges whose total length exceeds the content. The
//! response is then the full content, which every client must accept.

#![deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)]

use std::ops::Range;

/// The maximum number of ranges in a request; one with more gets the full content. Each range costs
/// a part header, and real clients ask for few.
const MAX_RANGES: usize = 64;

/// Which bytes to send in response to a `Range` header.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Selection {
    /// The full content (200).
    Whole,
    /// One or more non-empty ranges, in request order (206).
    Parts(Vec<Range<u64>>),
    /// No requested range overlaps the content (416).
    Unsatisfiable,
}

/// Evaluates `header` against content of `len` bytes.
pub fn select(header: &str, len: u64) -> Selection {
    let Some((unit, ranges)) = header.split_once('=') else {
        return Selection::Whole;
    };
    if !unit.trim().eq_ignore_ascii_case("bytes") {
        return Selection::Whole;
    }
    let specs = ranges.split(',').map(str::trim).filter(|spec| !spec.is_empty());
    let mut parts = Vec::new();
    let mut asked: usize = 0;
    for spec in specs {
        asked = asked.saturating_add(1);
        match parse(spec) {
            None => return Selection::Whole,
            Some(_) if asked > MAX_RANGES => return Selection::Whole,
            Some(spec) => parts.extend(spec.within(len)),
        }
    }
    let total = parts.iter().fold(0, |sum: u64, part: &Range<u64>| {
        sum.saturating_add(part.end.saturating_sub(part.start))
    });
    match (asked, parts.len()) {
        (0, _) => Selection::Whole,
        (_, 0) => Selection::Unsatisfiable,
        _ if total > len => Selection::Whole,
        _ => Selection::Parts(parts),
    }
}

/// The `Content-Range` header for `part`, where `len` is the full length.
pub fn content_range(part: &Range<u64>, len: u64) -> String {
    format!("bytes {}-{}/{len}", part.start, part.end.saturating_sub(1))
}

/// One parsed range, before it is clamped to the content.
enum RangeSpec {
    /// A range `first-` or `first-last`. Both ends are inclusive.
    From { first: u64, last: Option<u64> },
    /// A range `-count`: the last `count` bytes.
    Suffix(u64),
}

fn parse(spec: &str) -> Option<RangeSpec> {
    let (first, last) = spec.split_once('-')?;
    let first = first.trim();
    let last = last.trim();
    if first.is_empty() {
        return Some(RangeSpec::Suffix(number(last)?));
    }
    let first = number(first)?;
    let last = if last.is_empty() { None } else { Some(number(last)?) };
    if last.is_some_and(|last| last < first) {
        return None;
    }
    Some(RangeSpec::From { first, last })
}

/// Parses a decimal number. Saturates on overflow, because such an offset is past the end of any
/// file anyway.
fn number(digits: &str) -> Option<u64> {
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    Some(digits.parse().unwrap_or(u64::MAX))
}

impl RangeSpec {
    fn within(self, len: u64) -> Option<Range<u64>> {
        let range = match self {
            Self::From { first, last } => {
                let end = last.map_or(len, |last| last.saturating_add(1).min(len));
                first..end
            }
            Self::Suffix(count) => len.saturating_sub(count)..len,
        };
        (range.start < range.end).then_some(range)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_range_is_clamped_to_the_content() {
        for (header, range) in [
            ("bytes=0-0", 0..1),
            ("bytes=2-5", 2..6),
            ("bytes=5-", 5..10),
            ("bytes=5-99", 5..10),
            ("bytes=-3", 7..10),
            ("bytes=-99", 0..10),
            ("BYTES = 1-1", 1..2),
            ("bytes=8-99999999999999999999999", 8..10),
            ("bytes=2-3,50-60", 2..4),
        ] {
            assert_eq!(select(header, 10), Selection::Parts(vec![range]), "{header}");
        }
    }

    #[test]
    fn several_ranges_keep_their_order() {
        let parts = Selection::Parts(vec![5..7, 0..2]);
        assert_eq!(select("bytes=5-6, ,0-1", 10), parts);
    }

    #[test]
    fn a_range_outside_the_content_is_unsatisfiable() {
        for header in ["bytes=10-", "bytes=10-12", "bytes=-0", "bytes=20-30,40-50"] {
            assert_eq!(select(header, 10), Selection::Unsatisfiable, "{header}");
        }
        assert_eq!(select("bytes=0-", 0), Selection::Unsatisfiable);
    }

    #[test]
    fn malformed_or_excessive_ranges_are_ignored() {
        let many = format!("bytes={}", "0-0,".repeat(65));
        for header in [
            "",
            "bytes",
            "bytes=",
            "bytes=,",
            "bytes=a-b",
            "bytes=5-2",
            "bytes=+1-2",
            "bytes=-",
            "bytes=1",
            "lines=1-2",
            "bytes=0-6,3-9",
            &many,
        ] {
            assert_eq!(select(header, 10), Selection::Whole, "{header}");
        }
    }

    proptest! {
        #[test]
        fn fuzz_parts_are_in_bounds_and_total_at_most_the_length(
            header in "bytes=[0-9,-]{0,20}", len in 0_u64..100,
        ) {
            if let Selection::Parts(parts) = select(&header, len) {
                prop_assert!(!parts.is_empty());
                prop_assert!(parts.iter().all(|part| part.start < part.end && part.end <= len));
                let lens = parts.iter().map(|part| part.end.saturating_sub(part.start));
                prop_assert!(lens.sum::<u64>() <= len);
            }
        }
    }
}
