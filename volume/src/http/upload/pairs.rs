//! Turns an upload's `Seaweed-` headers into the pairs of its needle. Pure.

use std::collections::BTreeMap;

use axum::http::HeaderMap;
use bytes::Bytes;
use dulse_shared::form::latin1;
use serde_json::Value;

/// The prefix of request headers that are stored with the needle as pairs. The prefix itself is not
/// stored.
const PAIR_PREFIX: &str = "seaweed-";

/// Encodes a request's `Seaweed-` headers as JSON pairs, or as no bytes if it has none. A value
/// that is not UTF-8 is read as Latin-1, in which Python and Node.js send headers. Repeated headers
/// are joined as a list, as in HTTP.
pub(in crate::http) fn pairs(headers: &HeaderMap) -> Bytes {
    let mut pairs = BTreeMap::<String, Vec<String>>::new();
    for (name, value) in headers {
        if let Some(name) = name.as_str().strip_prefix(PAIR_PREFIX) {
            let value = value.as_bytes();
            let text = std::str::from_utf8(value).map_or_else(|_| latin1(value), str::to_owned);
            pairs.entry(canonical(name)).or_default().push(text);
        }
    }
    if pairs.is_empty() {
        return Bytes::new();
    }
    let joined = pairs.into_iter().map(|(name, values)| (name, values.join(", ")));
    joined.collect::<Value>().to_string().into()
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
    use axum::http::HeaderValue;

    use super::*;

    fn headers(lines: &[(&str, &[u8])]) -> HeaderMap {
        let parse = |(name, value): &(&str, &[u8])| {
            (name.parse().unwrap(), HeaderValue::from_bytes(value).unwrap())
        };
        lines.iter().map(parse).collect()
    }

    #[test]
    fn pairs_are_stored_without_prefix_in_canonical_case() {
        assert!(pairs(&headers(&[("host", b"x")])).is_empty());
        let headers = headers(&[
            ("seaweed-shape", b"round"),
            ("seaweed-shape", b"caf\xe9"),
            ("seaweed-big-color", "grün".as_bytes()),
        ]);
        assert_eq!(pairs(&headers), r#"{"Big-Color":"grün","Shape":"round, café"}"#);
    }
}
