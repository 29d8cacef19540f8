//! An upload's own metadata, which its `Seaweed-` headers give. Pure.

use std::collections::BTreeMap;

use http::{HeaderMap, HeaderName, HeaderValue};
use serde::{Deserialize, Serialize};

use super::{excerpt, latin1};

/// The prefix of the headers. It is not stored.
const PREFIX: &str = "seaweed-";

/// Names and values that are valid in headers, so none is one of dulse's own pairs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(try_from = "BTreeMap<String, String>")]
pub struct Metadata(BTreeMap<String, String>);

impl Metadata {
    /// A value that is not UTF-8 is read as Latin-1, in which Python and Node.js send headers. Repeated
    /// headers are joined as a list, as in HTTP.
    pub fn of(headers: &HeaderMap) -> Self {
        let mut pairs = BTreeMap::<String, Vec<String>>::new();
        for (name, value) in headers {
            if let Some(name) = name.as_str().strip_prefix(PREFIX) {
                let value = value.as_bytes();
                let text = std::str::from_utf8(value).map_or_else(|_| latin1(value), str::to_owned);
                pairs.entry(canonical(name)).or_default().push(text);
            }
        }
        Self(pairs.into_iter().map(|(name, values)| (name, values.join(", "))).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The JSON object that a needle stores, or no bytes if there is no metadata.
    pub fn to_pairs(&self) -> Vec<u8> {
        // Texts always serialize.
        if self.is_empty() { Vec::new() } else { serde_json::to_vec(self).unwrap_or_default() }
    }
}

impl TryFrom<BTreeMap<String, String>> for Metadata {
    type Error = String;

    fn try_from(pairs: BTreeMap<String, String>) -> Result<Self, String> {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            let invalid = || format!("{:?} is not valid as a header", excerpt(name.as_bytes()));
            let header = HeaderName::try_from(format!("{PREFIX}{name}")).map_err(|_| invalid())?;
            headers
                .append(header, HeaderValue::from_bytes(value.as_bytes()).map_err(|_| invalid())?);
        }
        Ok(Self::of(&headers))
    }
}

/// Capitalizes a header name, such as `round-shape` to `Round-Shape`, because names arrive in lower
/// case.
fn canonical(name: &str) -> String {
    let words = name.split('-').map(|word| {
        let mut characters = word.chars();
        let first = characters.next().map(|first| first.to_ascii_uppercase());
        first.into_iter().chain(characters).collect::<String>()
    });
    words.collect::<Vec<_>>().join("-")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(lines: &[(&str, &[u8])]) -> Vec<u8> {
        let parse = |(name, value): &(&str, &[u8])| {
            (name.parse().unwrap(), HeaderValue::from_bytes(value).unwrap())
        };
        Metadata::of(&lines.iter().map(parse).collect()).to_pairs()
    }

    #[test]
    fn pairs_are_stored_without_prefix_in_canonical_case() {
        assert!(pairs(&[("host", b"x")]).is_empty());
        let stored = pairs(&[
            ("seaweed-shape", b"round"),
            ("seaweed-shape", b"caf\xe9"),
            ("seaweed-big-color", "grün".as_bytes()),
        ]);
        assert_eq!(stored, r#"{"Big-Color":"grün","Shape":"round, café"}"#.as_bytes());
    }

    #[test]
    fn a_claim_has_only_what_headers_could() {
        let parse = serde_json::from_str::<Metadata>;
        assert_eq!(
            parse(r#"{"user-id":"Zoë"}"#).unwrap().to_pairs(),
            r#"{"User-Id":"Zoë"}"#.as_bytes()
        );
        assert!(parse(r#"{"dulse:draft":"7"}"#).is_err() && parse(r#"{"a":"\n"}"#).is_err());
    }
}
