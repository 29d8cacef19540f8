//! Converts the pairs that were uploaded as `Seaweed-Name` headers to response headers. Pure.
//!
//! An uploader must not be able to control a browser or a proxy, so a header name that those act on
//! keeps its `Seaweed-` prefix.

use std::collections::BTreeMap;

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use bytes::Bytes;

const PREFIX: &str = "seaweed-";
/// The maximum number of pairs that are sent both with and without the prefix. Beyond it each is
/// sent only once, because many clients reject over 100 headers.
const MAX_DOUBLED: usize = 40;
/// The maximum total size of pairs that are sent both with and without the prefix. By default,
/// nginx accepts a response head of only 4 KiB.
const MAX_DOUBLED_BYTES: usize = 1 << 10;
/// Standard headers that a pair may set.
const ALLOWED: [&str; 4] = ["cache-control", "content-disposition", "content-language", "expires"];
/// The header names that a pair may not set, because browsers, proxies or dulse's own clients act
/// on them.
#[rustfmt::skip]
const RESERVED: &[&str] = &[
    "age", "allow", "alt-svc", "alt-used", "authorization", "connection", "cookie", "date",
    "deprecation", "digest", "dpr", "edge-control", "etag", "expect", "forwarded", "host",
    "keep-alive", "last-modified", "link", "location", "nel", "no-vary-search", "p3p", "pragma",
    "priority", "range", "refresh", "retry-after", "s3", "server", "server-timing", "sourcemap",
    "status", "sunset", "te", "trailer", "transfer-encoding", "upgrade", "use-as-dictionary",
    "vary", "via", "warning", "www-authenticate",
];
#[rustfmt::skip]
const RESERVED_PREFIXES: &[&str] = &[
    "accept", "access-control-", "activate-", "ad-auction-", "akamai-", "attribution-",
    "authentication-", "cache-", "cdn-", "cf-", "clear-site-", "cloudflare-", "cloudfront-",
    "connection-", "content-", "critical-", "cross-origin-", "dulse-", "edge-", "expect-",
    "fastly-", "hx-", "netlify-", "observe-", "origin-", "private-network-", "proxy-",
    "public-key-", "report-to", "reporting-", "repr-", "seaweed-", "sec-", "secure-session-",
    "service-worker", "set-", "shared-storage-", "speculation-", "strict-transport-",
    "supports-loading-", "surrogate-", "timing-allow-", "vercel-", "x-accel-", "x-amz-request-id",
    "x-cache", "x-content-", "x-dns-", "x-file-store", "x-forwarded-", "x-frame-", "x-lighttpd-",
    "x-litespeed-", "x-permitted-", "x-real-ip", "x-reproxy-", "x-request-id", "x-sendfile",
    "x-xss-",
];
/// The suffixes of reserved header names. They cover families of standard and CDN headers that keep
/// growing.
const RESERVED_SUFFIXES: [&str; 3] = ["-cache-control", "-policy", "-report-only"];

/// Adds a needle's pairs, which are stored as a JSON object, to the response headers.
pub(super) fn add_pairs(stored: &[u8], headers: &mut HeaderMap) {
    if stored.is_empty() {
        return;
    }
    // Foreign volumes may hold anything here. Anything but an object of strings yields no headers.
    let pairs: BTreeMap<String, String> = serde_json::from_slice(stored).unwrap_or_default();
    for (name, value) in &pairs {
        let mut add = |name: &str| {
            if let (Ok(name), Ok(value)) =
                (HeaderName::try_from(name), HeaderValue::from_bytes(value.as_bytes()))
            {
                headers.insert(name, value);
            }
        };
        let name = name.to_ascii_lowercase();
        if ALLOWED.contains(&name.as_str()) || (name.starts_with("x-") && !is_reserved(&name)) {
            add(&name);
            continue;
        }
        add(&format!("{PREFIX}{name}"));
        // Some gateways read an underscore as a hyphen.
        if pairs.len() <= MAX_DOUBLED
            && stored.len() <= MAX_DOUBLED_BYTES
            && !is_reserved(&name.replace('_', "-"))
        {
            add(&name);
        }
    }
}

/// The stored pairs without all but `Cache-Control` and `Expires`.
pub(super) fn pairs_for_caches(stored: &[u8]) -> Bytes {
    if stored.is_empty() {
        return Bytes::new();
    }
    let mut pairs: BTreeMap<String, String> = serde_json::from_slice(stored).unwrap_or_default();
    pairs.retain(|name, _| matches!(&*name.to_ascii_lowercase(), "cache-control" | "expires"));
    serde_json::to_vec(&pairs).unwrap_or_default().into()
}

fn is_reserved(name: &str) -> bool {
    RESERVED.contains(&name)
        || RESERVED_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
        || (!name.starts_with("x-") && RESERVED_SUFFIXES.iter().any(|end| name.ends_with(end)))
}
