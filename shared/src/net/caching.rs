//! The response headers that caches obey, by RFC 9111. Pure.
//!
//! A response has at most one `Vary` line, because nginx before 1.23 obeys only the last.

use http::{
    HeaderMap, HeaderName, HeaderValue,
    header::{self, Entry},
};

/// The headers that a 304 repeats, by RFC 9110 section 15.4.5. A cache updates its copy with them.
const REPEATED_BY_304: [HeaderName; 5] =
    [header::ETAG, header::LAST_MODIFIED, header::CACHE_CONTROL, header::EXPIRES, header::VARY];
/// The directives of `Cache-Control` that a private response keeps. None lets a shared cache store it.
const BROWSER_DIRECTIVES: [&str; 6] =
    ["immutable", "max-age", "must-revalidate", "no-cache", "no-store", "no-transform"];
const PRIVATE: HeaderValue = HeaderValue::from_static("private");

/// Request headers on which a response depends.
///
/// Every response to a URL needs them, not only the one that they have changed. Otherwise a cache gives
/// the unchanged one to all clients.
#[derive(Clone, Debug)]
pub struct Vary(HeaderValue);

impl Vary {
    pub const ACCEPT_ENCODING: Self = Self::by("Accept-Encoding");
    pub const ORIGIN: Self = Self::by("Origin");

    /// `names` is a comma-separated list. Use it in a constant, so that it is checked at compile time.
    pub const fn by(names: &'static str) -> Self {
        Self(HeaderValue::from_static(names))
    }

    /// Adds the names to a response's `Vary`. The first addition allocates nothing.
    pub fn add_to(self, response: &mut HeaderMap) {
        match response.entry(header::VARY) {
            Entry::Vacant(line) => drop(line.insert(self.0)),
            Entry::Occupied(mut line) => {
                let mut names: Vec<&[u8]> = members(line.get()).collect();
                for name in members(&self.0) {
                    if !names.contains(&name) {
                        names.push(name);
                    }
                }
                if let Ok(merged) = HeaderValue::try_from(names.join(&b", "[..])) {
                    line.insert(merged);
                }
            }
        }
    }
}

impl From<HeaderName> for Vary {
    fn from(name: HeaderName) -> Self {
        Self(name.into())
    }
}

/// Keeps a response out of shared caches. What its `Cache-Control` says to a browser stays, but with
/// `max_secs` a browser may use it for at most that long.
pub fn make_private(response: &mut HeaderMap, mut max_secs: Option<u64>) {
    let given = response.get(header::CACHE_CONTROL).into_iter().flat_map(members);
    let mut directives = Vec::with_capacity(64);
    directives.extend(b"private");
    for directive in given.filter(|directive| is_for_browsers(directive)) {
        if let Some(secs) = &mut max_secs
            && directive.get(..7).is_some_and(|name| name.eq_ignore_ascii_case(b"max-age"))
        {
            let age = directive.get(8..).and_then(|age| str::from_utf8(age).ok()?.parse().ok());
            *secs = age.unwrap_or(*secs).min(*secs);
        } else {
            directives.extend(b", ");
            directives.extend(directive);
        }
    }
    if let Some(secs) = max_secs {
        directives.extend(format!(", max-age={secs}").as_bytes());
    }
    response.insert(header::CACHE_CONTROL, HeaderValue::try_from(directives).unwrap_or(PRIVATE));
}

/// Keeps a response out of all caches, unless it has a `Cache-Control` of its own.
pub fn default_to_no_store(response: &mut HeaderMap) {
    response.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
}

/// The headers of a 304, given those that the response with content would have.
pub fn headers_of_304(full: &HeaderMap) -> HeaderMap {
    let repeated = |name: HeaderName| full.get(&name).map(|value| (name, value.clone()));
    REPEATED_BY_304.into_iter().filter_map(repeated).collect()
}

fn members(list: &HeaderValue) -> impl Iterator<Item = &[u8]> {
    list.as_bytes().split(|byte| *byte == b',').map(<[u8]>::trim_ascii)
}

fn is_for_browsers(directive: &[u8]) -> bool {
    let mut parts = directive.split(|byte| *byte == b'=');
    let name = parts.next().unwrap_or_default();
    BROWSER_DIRECTIVES.iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()))
        && parts.flatten().all(u8::is_ascii_digit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn vary_is_one_line_that_names_each_header_once() {
        let mut response = HeaderMap::new();
        for vary in [Vary::ORIGIN, Vary::by("Accept, Origin"), Vary::ACCEPT_ENCODING, Vary::ORIGIN]
        {
            vary.add_to(&mut response);
        }
        let lines: Vec<_> = response.get_all(header::VARY).iter().collect();
        assert_eq!(lines, ["Origin, Accept, Accept-Encoding"]);
    }

    #[test]
    fn a_limited_response_keeps_a_shorter_age() {
        for (given, expected) in [
            ("public", "private, max-age=60"),
            ("Max-Age=5, immutable", "private, immutable, max-age=5"),
            ("max-age=99999999999999999999999", "private, max-age=60"),
            ("no-store, max-age=600", "private, no-store, max-age=60"),
        ] {
            let mut response =
                HeaderMap::from_iter([(header::CACHE_CONTROL, HeaderValue::from_static(given))]);
            make_private(&mut response, Some(60));
            assert_eq!(response[header::CACHE_CONTROL], expected, "{given}");
        }
    }

    #[test]
    fn a_private_response_keeps_only_what_concerns_a_browser() {
        for (given, expected) in [
            ("", "private"),
            ("public, s-maxage=600", "private"),
            ("Public,Max-Age=60, immutable", "private, Max-Age=60, immutable"),
            ("private, no-store", "private, no-store"),
            ("private=\"set-cookie\", no-cache=\"a, b\", max-age=1 public", "private"),
        ] {
            let mut response =
                HeaderMap::from_iter([(header::CACHE_CONTROL, HeaderValue::from_static(given))]);
            make_private(&mut response, None);
            assert_eq!(response[header::CACHE_CONTROL], expected, "{given}");
        }
    }
}
