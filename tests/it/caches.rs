//! Caches, proxies and other origins get what RFC 9110 and 9111 allow, and no more.

mod dates;
mod fids;
mod objects;
mod private;

use std::time::Duration;

use reqwest::Method;

use crate::{
    harness::eventually,
    http::{Answer, send},
    s3_protocol::store::Pairs,
};

fn fetch(url: &str, headers: Pairs) -> Answer {
    send(Method::GET, url, headers, Vec::new())
}

/// Repeats a request until the cache of `Nginx::caching` answers it.
#[track_caller]
fn cached(request: impl Fn() -> Answer) -> Answer {
    eventually("a response from the cache", Duration::from_secs(30), || {
        Some(request()).filter(|answer| answer.header("x-cache").as_deref() == Some("HIT"))
    })
}

fn vary_lines(answer: &Answer) -> Vec<&str> {
    answer.headers.get_all("vary").iter().map(|line| line.to_str().unwrap()).collect()
}

/// Asserts that a conditional request gets 304, with all that the full response says to a cache.
#[track_caller]
fn assert_304_repeats(request: impl Fn(Pairs) -> Answer) {
    let full = request(&[]);
    assert_eq!(full.status, 200, "{}", full.text());
    let repeat = request(&[("if-none-match", &full.header("etag").unwrap())]);
    assert_eq!(repeat.status, 304);
    for name in ["cache-control", "etag", "expires", "last-modified", "vary"] {
        assert!(full.headers.contains_key(name), "{name}");
        assert_eq!(repeat.headers.get_all(name), full.headers.get_all(name), "{name}");
    }
}

fn picture() -> Vec<u8> {
    std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/pictures/uploads.png")).unwrap()
}
