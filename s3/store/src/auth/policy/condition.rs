//! The conditions of a statement, with AWS's rules for keys that a request lacks.

use std::{cmp::Ordering, net::IpAddr};

use ipnet::IpNet;
use time::{
    Date, OffsetDateTime,
    format_description::well_known::{Iso8601, Rfc3339},
};

use super::{
    arn::in_own_account,
    key::{ANONYMOUS_USER_ID, Key},
    pattern::{Pattern, Wildcards},
    query::{Query, equals_ignoring_case},
};
use crate::protocol::sha256::Sha256;

/// The most digits of a number that is cheap to parse. A longer one may need arbitrary precision,
/// and is charged more work.
const MAX_FAST_DIGITS: usize = 19;

/// One condition key tested by one operator. The condition holds if any operand matches, or, for a
/// negated operator, if none does.
#[derive(Debug)]
pub(super) struct Condition {
    pub(super) key: Key,
    /// The condition key as the policy spells it.
    pub(super) key_name: String,
    test: Test,
    is_negated: bool,
    is_in_allow: bool,
    /// The result if the request lacks the key.
    pub(super) if_absent: bool,
    /// Whether all values of a multivalued key must pass the test, instead of at least one.
    needs_all: bool,
    /// The key under which the result is cached. It is set only if the result is the same in every
    /// decision of a request.
    digest: Option<u128>,
}

#[derive(Debug)]
enum Test {
    Like(Vec<Pattern>),
    EqualsIgnoringCase(Vec<Pattern>),
    Number(Comparison, Vec<f64>),
    /// A comparison of dates, whose operands are in seconds since 1970.
    Date(Comparison, Vec<f64>),
    Address(Vec<IpNet>),
    /// The `Null` operator, with its result for any key that is present.
    Present(bool),
}

type Comparison = fn(Ordering) -> bool;

impl Condition {
    /// Parses one condition. If a tag has several values and there is no quantifier, all of them
    /// must pass in an Allow statement, and any one in a Deny. A key that begins with `issuer`
    /// names a token claim.
    pub(super) fn parse(
        operator: &str,
        key: &str,
        operands: &[String],
        is_in_allow: bool,
        issuer: Option<&str>,
    ) -> Result<Self, String> {
        let unknown =
            || format!("the condition operator {operator:?} is unknown or not implemented");
        let (quantifier, name) = operator.split_once(':').unwrap_or(("", operator));
        let (name, if_exists) =
            name.strip_suffix("IfExists").map_or((name, false), |it| (it, true));
        let claim = issuer.and_then(|issuer| claim_in(key, issuer));
        let parsed_key =
            claim.map_or_else(|| Key::parse(key), |it| Ok(Key::Claim(it.to_owned())))?;
        // One matching audience suffices, because a token is valid for each of its audiences.
        let is_audience = claim.is_some_and(|claim| claim.eq_ignore_ascii_case("aud"));
        let needs_all_by_default = is_in_allow && (!is_audience || name.contains("Not"));
        let is_constant =
            parsed_key.describes_caller() && !operands.iter().any(|text| text.contains("${"));
        let is_negated = name.contains("Not");
        let condition = |test, if_absent| Self {
            key: parsed_key.clone(),
            key_name: key.to_owned(),
            test,
            is_negated,
            is_in_allow,
            if_absent,
            needs_all: quantifier == "ForAllValues"
                || (quantifier.is_empty() && needs_all_by_default),
            // The statement's effect decides how an unknown address and several values count.
            digest: is_constant
                .then(|| digest(&format!("{is_in_allow}{operator:?}{key:?}{operands:?}"))),
        };
        if operator == "Null" {
            let wanted = parse_each(operands, "true or false", parse_bool)?;
            return Ok(condition(Test::Present(wanted.contains(&false)), wanted.contains(&true)));
        }
        let if_absent = match quantifier {
            "ForAllValues" => true,
            "ForAnyValue" => if_exists,
            "" if parsed_key == Key::RequestTagKeys => {
                return Err(format!("{key} has several values: use ForAllValues or ForAnyValue"));
            }
            "" => if_exists || is_negated,
            _ => return Err(unknown()),
        };
        let own_account = |text: &String| match parsed_key {
            Key::PrincipalArn => in_own_account(text).unwrap_or_else(|| text.clone()),
            _ => text.clone(),
        };
        let operands: Vec<String> = operands.iter().map(own_account).collect();
        Ok(condition(parse_test(name, &operands)?.ok_or_else(unknown)?, if_absent))
    }

    pub(super) fn holds(&self, query: &Query<'_>) -> bool {
        // Do not cache for a service account of the root key, which is tested under two names.
        query.work.spend(10)
            && match self.digest.filter(|_| query.service_account.is_none()) {
                Some(digest) => query.work.cached(digest, || self.evaluate(query)),
                None => self.evaluate(query),
            }
    }

    pub(super) fn holds_on_minio(&self, query: &Query<'_>) -> bool {
        match query.request.values_on_minio(&self.key, query.existing_tags) {
            Some(values) => {
                self.holds_for(values.iter().map(|it| &**it).filter(|it| query.is_short(it)), query)
            }
            None => self.holds(query),
        }
    }

    fn evaluate(&self, query: &Query<'_>) -> bool {
        if self.key.has_several_values() {
            self.holds_for(query.values(&self.key), query)
        } else {
            self.holds_for(query.value(&self.key).as_deref().into_iter(), query)
        }
    }

    fn holds_for<'a>(&self, values: impl Iterator<Item = &'a str>, query: &Query<'_>) -> bool {
        let passes = |value: &str| self.test.matches(value, query) != self.is_negated;
        let mut values = values.peekable();
        match values.peek() {
            // An unknown address may be any: it is never allowed, and always denied.
            None if self.key == Key::SourceIp && query.work.lacks_address() => !self.is_in_allow,
            None => self.if_absent,
            Some(_) if self.needs_all => values.all(passes),
            Some(_) => values.any(passes),
        }
    }

    /// Whether the condition may give different results for an empty value and for an absent key.
    pub(super) fn tells_empty_from_absent(&self) -> bool {
        let is_empty = |it: &Pattern| !it.has_literal();
        matches!(self.test, Test::Present(_))
            || self.if_absent != self.is_negated
            || self.patterns().iter().any(is_empty)
    }

    /// Returns the condition's key, and the keys of the variables in its operands.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Key> {
        self.patterns().iter().flat_map(Pattern::variables).chain([&self.key])
    }

    pub(super) fn patterns(&self) -> &[Pattern] {
        match &self.test {
            Test::Like(patterns) | Test::EqualsIgnoringCase(patterns) => patterns,
            _ => &[],
        }
    }

    /// Whether the condition holds only if the key is present and contains some literal text that
    /// the condition specifies.
    pub(super) fn requires_text(&self) -> bool {
        let patterns = self.patterns();
        !self.is_negated
            && !self.if_absent
            && !patterns.is_empty()
            && patterns.iter().all(Pattern::has_literal)
    }

    /// Whether only specific users or a limited network can meet the condition, which keeps its
    /// statement from counting as public.
    pub(super) fn limits_callers(&self) -> bool {
        let is_limited = |net: &IpNet| net.prefix_len() >= net.max_prefix_len() / 4;
        let is_fixed = match (&self.key, &self.test) {
            (Key::SourceIp, Test::Address(networks)) => networks.iter().all(is_limited),
            (Key::UserName | Key::PrincipalArn, Test::Like(names)) => {
                names.iter().all(Pattern::is_fixed)
            }
            (Key::UserId, Test::Like(ids)) => {
                ids.iter().all(|id| id.is_fixed() && id.literal_start() != ANONYMOUS_USER_ID)
            }
            _ => false,
        };
        is_fixed && !self.is_negated && !self.if_absent
    }
}

impl Test {
    fn matches(&self, value: &str, query: &Query<'_>) -> bool {
        let work = query.work;
        let compares = |parse: fn(&str) -> Option<f64>, comparison: &Comparison, with: &[f64]| {
            let is_long = value.bytes().filter(u8::is_ascii_digit).count() > MAX_FAST_DIGITS;
            work.spend(200 + 3 * (value.len() + with.len()) + if is_long { 50_000 } else { 0 });
            parse(value).is_some_and(|number| {
                with.iter().any(|operand| number.partial_cmp(operand).is_some_and(comparison))
            })
        };
        match self {
            Self::Like(patterns) => patterns.iter().any(|pattern| pattern.matches(value, query)),
            Self::EqualsIgnoringCase(patterns) => {
                let mut texts = patterns.iter().filter_map(|pattern| pattern.expand(query));
                texts.any(|text| equals_ignoring_case(&text, value, work))
            }
            Self::Number(comparison, operands) => compares(parse_number, comparison, operands),
            Self::Date(comparison, operands) => compares(parse_date, comparison, operands),
            Self::Address(networks) => {
                work.spend(80 + value.len() + 6 * networks.len());
                let address = value.parse::<IpAddr>();
                address.is_ok_and(|address| networks.iter().any(|it| it.contains(&address)))
            }
            Self::Present(result) => *result,
        }
    }
}

/// Returns the claim that a condition key of the form `ISSUER:CLAIM` names.
fn claim_in<'a>(key: &'a str, issuer: &str) -> Option<&'a str> {
    let (start, rest) = key.split_at_checked(issuer.len())?;
    rest.strip_prefix(':').filter(|_| start.eq_ignore_ascii_case(issuer))
}

fn digest(text: &str) -> u128 {
    Sha256::of(text).finish().as_ref()[..16]
        .iter()
        .fold(0, |number, byte| number << 8 | u128::from(*byte))
}

/// Parses an operator and its operands, or returns `None` for an unknown operator. A negated
/// operator gets the test of its positive form.
fn parse_test(operator: &str, operands: &[String]) -> Result<Option<Test>, String> {
    let patterns = |wildcards| {
        operands.iter().map(|text| Pattern::parse(text, wildcards)).collect::<Result<_, _>>()
    };
    let comparison = |family| operator.strip_prefix(family).and_then(parse_comparison);
    if let Some(comparison) = comparison("Numeric") {
        return Ok(Some(Test::Number(comparison, parse_each(operands, "a number", parse_number)?)));
    }
    if let Some(comparison) = comparison("Date") {
        let dates = parse_each(operands, "a date such as 2030-01-31T12:00:00Z", parse_date)?;
        return Ok(Some(Test::Date(comparison, dates)));
    }
    Ok(Some(match operator {
        "StringEquals" | "StringNotEquals" => Test::Like(patterns(Wildcards::Literal)?),
        "StringLike" | "StringNotLike" | "ArnLike" | "ArnNotLike" | "ArnEquals"
        | "ArnNotEquals" => Test::Like(patterns(Wildcards::Special)?),
        "StringEqualsIgnoreCase" | "StringNotEqualsIgnoreCase" => {
            Test::EqualsIgnoringCase(patterns(Wildcards::Literal)?)
        }
        "Bool" => {
            let values = parse_each(operands, "true or false", parse_bool)?;
            Test::Like(values.iter().map(|value| Pattern::wildcards(&value.to_string())).collect())
        }
        "IpAddress" | "NotIpAddress" => {
            Test::Address(parse_each(operands, "an IP address or a CIDR block", parse_network)?)
        }
        _ => return Ok(None),
    }))
}

fn parse_comparison(name: &str) -> Option<Comparison> {
    Some(match name {
        "Equals" | "NotEquals" => Ordering::is_eq,
        "LessThan" => Ordering::is_lt,
        "LessThanEquals" => Ordering::is_le,
        "GreaterThan" => Ordering::is_gt,
        "GreaterThanEquals" => Ordering::is_ge,
        _ => return None,
    })
}

fn parse_each<T>(
    operands: &[String],
    expected: &str,
    parse: fn(&str) -> Option<T>,
) -> Result<Vec<T>, String> {
    let parse_one = |text: &String| {
        parse(text).ok_or_else(|| format!("the condition value {text:?} must be {expected}"))
    };
    operands.iter().map(parse_one).collect()
}

fn parse_bool(text: &str) -> Option<bool> {
    text.to_ascii_lowercase().parse().ok()
}

fn parse_number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Parses a date to seconds since 1970. The text is such a number, a timestamp with its offset, or
/// a calendar day.
fn parse_date(text: &str) -> Option<f64> {
    let as_time = || {
        let time = OffsetDateTime::parse(text, &Rfc3339);
        time.or_else(|_| OffsetDateTime::parse(text, &Iso8601::DEFAULT)).ok()
    };
    let as_day = || {
        let day = Date::parse(text, &Iso8601::DEFAULT).ok().filter(|_| !text.contains('T'))?;
        Some(day.midnight().assume_utc())
    };
    parse_number(text).or_else(|| Some(as_time().or_else(as_day)?.unix_timestamp() as f64))
}

fn parse_network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}
