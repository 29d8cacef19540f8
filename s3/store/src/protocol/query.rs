//! Query strings, and S3's percent-encoding.

use std::{borrow::Cow, cmp::Ordering};

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// The bytes to percent-encode in a URL component: all but the unreserved characters of RFC 3986.
pub const COMPONENT: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');
pub const PATH: &AsciiSet = &COMPONENT.remove(b'/');

/// The initial capacity of a parameter list, which is enough for a presigned URL.
const USUAL_PARAMETERS: usize = 8;

/// The decoded names and values of a query string, in the order in which they were sent.
#[derive(Clone, Debug, Default)]
pub struct Query(pub Vec<(String, String)>);

impl Query {
    /// Parses a query string, or returns `None` unless it is percent-encoded UTF-8.
    pub fn parse(text: &str) -> Option<Self> {
        let decode = |text: &str| {
            if text.bytes().any(|byte| matches!(byte, b'%' | b'+')) {
                String::from_utf8(percent_decode_str(&text.replace('+', " ")).collect()).ok()
            } else {
                Some(text.to_owned())
            }
        };
        let mut pairs = Vec::with_capacity(if text.is_empty() { 0 } else { USUAL_PARAMETERS });
        for pair in text.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            pairs.push((decode(name)?, decode(value)?));
        }
        Some(Self(pairs))
    }

    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.pairs().find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    pub fn has(&self, name: &str) -> bool {
        self.get(name).is_some()
    }
}

/// Returns the canonical query string that SigV4 signs: encoded, and sorted by name and value.
pub fn canonical<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    sorted(pairs, Ord::cmp)
}

/// Like `canonical`, but keeps the values of a repeated name in their given order, as MinIO's
/// clients sign them.
pub fn sorted_by_name<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    sorted(pairs, |(one, _), (other, _)| one.cmp(other))
}

type Encoded<'a> = (Cow<'a, str>, Cow<'a, str>);

fn sorted<'a>(
    pairs: impl Iterator<Item = (&'a str, &'a str)>,
    compare: impl Fn(&Encoded<'a>, &Encoded<'a>) -> Ordering,
) -> String {
    let encode = |text| Cow::from(utf8_percent_encode(text, COMPONENT));
    let encoded = pairs.map(|(name, value)| (encode(name), encode(value)));
    let mut pairs = Vec::with_capacity(USUAL_PARAMETERS);
    pairs.extend(encoded);
    pairs.sort_by(compare);
    let mut text =
        String::with_capacity(pairs.iter().map(|(name, value)| name.len() + value.len() + 2).sum());
    for (name, value) in &pairs {
        text.extend([name, "=", value, "&"]);
    }
    text.pop();
    text
}

/// Whether a query parameter is only for the client's own use: an `x-` parameter, which S3 ignores,
/// or jQuery's cache buster `_`.
pub fn is_tracking(name: &str) -> bool {
    name.starts_with("x-") || name.starts_with("X-") || name == "_"
}
