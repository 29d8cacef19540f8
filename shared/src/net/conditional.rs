//! Conditional requests and HTTP dates, by RFC 9110 sections 13 and 5.6.7. This module does no I/O.
//!
//! A condition on the ETag overrides the corresponding one on the date. Invalid dates are ignored.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use http::{HeaderMap, HeaderName, header};
use time::{OffsetDateTime, format_description::well_known::Rfc2822};

/// The ETag and modification time that preconditions are evaluated against.
#[derive(Clone, Copy, Debug)]
pub struct Validators<'a> {
    /// The ETag with its quotes.
    pub etag: &'a str,
    /// The last modification, in Unix time.
    pub last_modified_secs: Option<u64>,
}

/// The preconditions of a request. Dates are in Unix time.
#[derive(Clone, Debug, Default)]
pub struct Conditions {
    /// The `If-Match` header: `*`, or a comma-separated list of ETags.
    pub if_match: Option<String>,
    pub if_none_match: Option<String>,
    pub if_modified_since: Option<u64>,
    pub if_unmodified_since: Option<u64>,
}

impl Conditions {
    /// Reads the preconditions from a request's standard headers.
    pub fn of(request: &HeaderMap) -> Self {
        Self {
            if_match: list(request, &header::IF_MATCH),
            if_none_match: list(request, &header::IF_NONE_MATCH),
            if_modified_since: date(request, &header::IF_MODIFIED_SINCE),
            if_unmodified_since: date(request, &header::IF_UNMODIFIED_SINCE),
        }
    }

    /// Makes `alias`, the ETag of another encoding of the same data, count as `etag`. Returns
    /// whether the client holds only that encoding, so that a 304 must name it.
    pub fn equate(&mut self, alias: &str, etag: &str) -> bool {
        let holds = |tag| self.if_none_match.as_ref().is_some_and(|tags| tags.contains(tag));
        let holds_only_alias = holds(alias) && !holds(etag);
        for tags in [&mut self.if_match, &mut self.if_none_match].into_iter().flatten() {
            *tags = tags.replace(alias, etag);
        }
        holds_only_alias
    }
}

/// The result of evaluating the preconditions of a read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Proceed,
    /// The client's copy is current: respond with 304.
    NotModified,
    /// A precondition failed: respond with 412.
    Failed,
}

impl Validators<'_> {
    /// Evaluates the conditions in the order of RFC 9110 section 13.2.2.
    pub fn evaluate(&self, conditions: &Conditions) -> Verdict {
        let changed_since = |since: Option<u64>| Some(self.last_modified_secs? > since?);
        let has_failed = match &conditions.if_match {
            Some(tags) => !tags.split(',').any(|tag| ["*", self.etag].contains(&tag.trim())),
            None => changed_since(conditions.if_unmodified_since) == Some(true),
        };
        let is_current = match &conditions.if_none_match {
            Some(tags) => tags.split(',').any(|tag| self.matches_weakly(tag.trim())),
            None => changed_since(conditions.if_modified_since) == Some(false),
        };
        match (has_failed, is_current) {
            (true, _) => Verdict::Failed,
            (false, true) => Verdict::NotModified,
            (false, false) => Verdict::Proceed,
        }
    }

    /// Whether to honor the `Range` header: `If-Range` must be absent or match this version.
    pub fn range_counts(&self, request: &HeaderMap) -> bool {
        let Some(value) = request.get(header::IF_RANGE) else {
            return true;
        };
        if value.as_bytes() == self.etag.as_bytes() {
            return true;
        }
        let since = date(request, &header::IF_RANGE);
        since.is_some() && since == self.last_modified_secs
    }

    fn matches_weakly(&self, tag: &str) -> bool {
        tag == "*" || tag.strip_prefix("W/").unwrap_or(tag) == self.etag
    }
}

/// Joins all lines of a header into one comma-separated list.
fn list(request: &HeaderMap, name: &HeaderName) -> Option<String> {
    let lines = request.get_all(name).iter();
    let lines = lines.map(|line| String::from_utf8_lossy(line.as_bytes()).into_owned());
    lines.reduce(|all, line| all + "," + &line)
}

fn date(request: &HeaderMap, name: &HeaderName) -> Option<u64> {
    parse_http_date(request.get(name)?.to_str().ok()?)
}

/// Parses an HTTP date into Unix time, with 0 for dates before 1970. Accepts the three HTTP formats
/// and the variants that clients send: one-digit days, `UTC`, and numeric zones.
pub fn parse_http_date(text: &str) -> Option<u64> {
    let date = text.trim().trim_start_matches(char::is_alphabetic).trim_start_matches([',', ' ']);
    let time = OffsetDateTime::parse(&as_rfc2822(date)?, &Rfc2822).ok()?;
    Some(u64::try_from(time.unix_timestamp()).unwrap_or(0))
}

/// A leap year before 1970. It replaces earlier years, because RFC 2822 has none before 1900.
const EARLIEST_YEAR: u16 = 1968;

/// Rewrites an HTTP date without its weekday in the format of RFC 2822.
fn as_rfc2822(date: &str) -> Option<String> {
    let mut words: Vec<&str> = date.split_whitespace().collect();
    match words[..] {
        [day, time, "GMT"] => words = day.split('-').chain([time, "GMT"]).collect(),
        [month, day, time, year] => words = vec![day, month, year, time, "GMT"],
        [_, _, _, _, "UTC"] => words[4] = "GMT",
        _ => {}
    }
    let [day, month, year, time_and_zone @ ..] = &words[..] else { return None };
    let year = match (year.len(), year.parse::<u16>().ok()?) {
        (2, year @ ..70) => year + 2000,
        (2, year) => year + 1900,
        (_, year) => year.max(EARLIEST_YEAR),
    };
    Some(format!("{day} {month} {year} {}", time_and_zone.join(" ")))
}

/// The start of the year 10000. HTTP dates have four-digit years.
const END_OF_DATES_SECS: u64 = 253_402_300_800;

/// Formats a Unix time as an HTTP date; `None` after the year 9999.
pub fn http_date(secs: u64) -> Option<String> {
    let time: SystemTime = UNIX_EPOCH.checked_add(Duration::from_secs(secs))?;
    (secs < END_OF_DATES_SECS).then(|| httpdate::fmt_http_date(time))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    const THEN: u64 = 1_795_305_600;
    const HERE: Validators<'_> =
        Validators { etag: "\"3674085d\"", last_modified_secs: Some(THEN) };

    fn request(headers: &[(HeaderName, &str)]) -> HeaderMap {
        let header = |(name, value): &(HeaderName, &str)| {
            (name.clone(), HeaderValue::from_bytes(value.as_bytes()).unwrap())
        };
        headers.iter().map(header).collect()
    }

    fn is_not_modified(request: &HeaderMap) -> bool {
        HERE.evaluate(&Conditions::of(request)) == Verdict::NotModified
    }

    #[test]
    fn tags_are_compared_in_lists_weakly_and_by_star() {
        for (value, is_same) in [
            ("\"3674085d\"", true),
            ("W/\"3674085d\"", true),
            ("\"x\", \"3674085d\"", true),
            ("*", true),
            ("3674085d", false),
            ("\"00000000\"", false),
            ("", false),
        ] {
            let headers = request(&[(header::IF_NONE_MATCH, value)]);
            assert_eq!(is_not_modified(&headers), is_same, "{value}");
        }
    }

    #[test]
    fn every_spelling_of_a_date_is_the_same_instant() {
        for text in [
            "Tue, 01 Jan 2030 00:00:00 GMT",
            "Tue, 1 Jan 2030 00:00:00 GMT",
            "Tue, 1 Jan 2030 00:00:00 UTC",
            "Tue, 01 Jan 2030 01:00:00 +0100",
            "Tuesday, 01-Jan-30 00:00:00 GMT",
            "Tuesday, 1-Jan-2030 00:00:00 GMT",
            "Tue Jan  1 00:00:00 2030",
        ] {
            assert_eq!(parse_http_date(text), Some(1_893_456_000), "{text}");
        }
        assert_eq!(parse_http_date("Tue, 32 Jan 2030 00:00:00 GMT"), None);
        assert_eq!(parse_http_date("Sunday, 06-Nov-94 08:49:37 GMT"), Some(784_111_777));
        assert_eq!(parse_http_date("Mon, 01 Jan 0001 00:00:00 GMT"), Some(0));
    }

    #[test]
    fn if_match_is_strong_and_overrides_the_date() {
        let verdict = |tags: Option<&str>| {
            let if_match = tags.map(str::to_owned);
            let if_unmodified_since = Some(THEN - 1);
            HERE.evaluate(&Conditions { if_match, if_unmodified_since, ..Conditions::default() })
        };
        assert_eq!(verdict(None), Verdict::Failed);
        assert_eq!(verdict(Some("W/\"3674085d\"")), Verdict::Failed);
        assert_eq!(verdict(Some("\"x\", \"3674085d\"")), Verdict::Proceed);
    }

    #[test]
    fn a_tag_wins_over_a_date() {
        let date = http_date(THEN).unwrap();
        let headers =
            request(&[(header::IF_NONE_MATCH, "\"x\""), (header::IF_MODIFIED_SINCE, &date)]);
        assert!(!is_not_modified(&headers));
        let headers = request(&[(header::IF_MODIFIED_SINCE, &date)]);
        assert!(is_not_modified(&headers));
    }

    #[test]
    fn an_earlier_invalid_or_absent_if_modified_since_counts_as_modified() {
        let before = http_date(THEN - 1).unwrap();
        for value in [before.as_str(), "yesterday"] {
            let headers = request(&[(header::IF_MODIFIED_SINCE, value)]);
            assert!(!is_not_modified(&headers), "{value}");
        }
        assert!(!is_not_modified(&HeaderMap::new()));
    }

    #[test]
    fn if_range_takes_a_strong_tag_or_the_exact_date() {
        let date = http_date(THEN).unwrap();
        let later = http_date(THEN + 1).unwrap();
        for (value, counts) in [
            ("\"3674085d\"", true),
            ("W/\"3674085d\"", false),
            ("\"x\"", false),
            (date.as_str(), true),
            (later.as_str(), false),
        ] {
            let headers = request(&[(header::IF_RANGE, value)]);
            assert_eq!(HERE.range_counts(&headers), counts, "{value}");
        }
        assert!(HERE.range_counts(&HeaderMap::new()));
    }

    #[test]
    fn a_date_after_the_year_9999_is_not_formatted() {
        assert_eq!(http_date(END_OF_DATES_SECS), None);
        assert!(http_date(END_OF_DATES_SECS - 1).unwrap().contains("9999"));
        assert_eq!(http_date(u64::MAX), None);
    }
}
