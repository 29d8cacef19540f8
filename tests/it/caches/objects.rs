//! S3's objects and websites behind a cache.

use reqwest::Method;

use super::{assert_304_repeats, cached, fetch, vary_lines};
use crate::{
    compression::browsers::{BROWSER, decoded},
    harness::Server,
    http::get,
    needles::text,
    nginx::Nginx,
    s3_client::Caller,
    s3_encryption::SSE_C,
    s3_protocol::store::{Pairs, Store},
};

const ORIGIN: (&str, &str) = ("origin", "https://app.example");
const SITE: (&str, &str) = ("host", "bucket.sites.example");
const CACHEABLE: Pairs = &[
    ("content-type", "text/html"),
    ("cache-control", "public, max-age=600"),
    ("expires", "Fri, 01 Jan 2100 00:00:00 GMT"),
];

/// A public bucket with a CORS rule, and the URL of its website.
fn public_site() -> (Store, String) {
    let store = Store::with(
        Server::builder().flag("--s3-website=0").flag("--s3-website-domain=sites.example"),
    );
    let site = "<WebsiteConfiguration><IndexDocument><Suffix>page</Suffix></IndexDocument>\
                <ErrorDocument><Key>page</Key></ErrorDocument></WebsiteConfiguration>";
    let policy = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::bucket/*"}}"#;
    let cors = "<CORSConfiguration><CORSRule><AllowedOrigin>https://app.example</AllowedOrigin>\
                <AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>";
    store.ok("PUT /bucket?website", &[], site);
    store.ok("PUT /bucket?policy", &[], policy);
    store.ok("PUT /bucket?cors", &[], cors);
    assert_eq!(store.caller.send(Method::PUT, "/bucket/page", CACHEABLE, page()).status, 200);
    let stdout = store.server.stdout();
    let url = stdout.lines().find_map(|line| line.strip_prefix("websites")).unwrap();
    let url = url.split_whitespace().next().unwrap().to_owned();
    (store, url)
}

fn page() -> Vec<u8> {
    text(1, 30_000)
}

#[test]
fn a_signed_read_does_not_make_an_object_or_a_listing_public() {
    let store = Store::start();
    store.ok("PUT /bucket/salaries", CACHEABLE, "secret");
    let Some(nginx) = Nginx::caching(&store.server.s3_url()) else { return };
    let caller = Caller { host: nginx.url.replace("http://", ""), ..Caller::of(&store.server) };
    for path in ["/bucket/salaries", "/bucket", "/"] {
        let signed = caller.send(Method::GET, path, &[], Vec::new());
        assert_eq!(signed.status, 200, "{}", signed.text());
        assert_eq!(get(&format!("{}{path}", nginx.url)).status, 403, "{path}");
        assert_eq!(vary_lines(&signed), ["Authorization"]);
    }
    let direct = store.ok("GET /bucket/salaries", &[ORIGIN], "");
    assert_eq!(direct.header("cache-control").unwrap(), "public, max-age=600");
    assert_eq!(vary_lines(&direct), ["Origin, Authorization"]);
}

#[test]
fn a_read_with_a_customer_key_does_not_decrypt_an_object_for_others() {
    let (store, _) = public_site();
    store.ok("PUT /bucket/sealed", SSE_C, "secret");
    let Some(nginx) = Nginx::caching(&store.server.s3_url()) else { return };
    let url = format!("{}/bucket/sealed", nginx.url);
    assert_eq!(cached(|| fetch(&url, SSE_C)).text(), "secret");
    assert_eq!(get(&url).status, 400);
}

#[test]
fn a_page_can_fetch_what_was_cached_for_an_image_or_for_another_origin() {
    let (store, _) = public_site();
    store.ok("PUT /private", &[], "");
    store.ok("PUT /private/photo", &[], "cat");
    let presigned = store.presign("GET /private/photo", &[]);
    let host = ("host", &*store.caller.host);
    for first in [&[host][..], &[host, ("origin", "https://other.example")]] {
        let Some(nginx) = Nginx::caching(&store.server.s3_url()) else { return };
        for target in ["/bucket/page", presigned.strip_prefix("GET ").unwrap()] {
            let url = format!("{}{target}", nginx.url);
            assert_eq!(cached(|| fetch(&url, first)).status, 200);
            let allowed = fetch(&url, &[host, ORIGIN]).header("access-control-allow-origin");
            assert_eq!(allowed.as_deref(), Some(ORIGIN.1), "{target} after {first:?}");
        }
    }
}

#[test]
fn a_website_with_cors_sends_gzip_only_to_those_who_accept_it() {
    let (_store, url) = public_site();
    let clients: [(Pairs, Option<&str>); 2] =
        [(&[SITE, ORIGIN, BROWSER[0], BROWSER[1]], Some("gzip")), (&[SITE, ORIGIN], None)];
    for (first, _) in clients {
        let Some(nginx) = Nginx::caching(&url) else { return };
        cached(|| fetch(&nginx.url, first));
        for (client, encoding) in clients {
            let answer = fetch(&nginx.url, client);
            assert_eq!(answer.header("content-encoding").as_deref(), encoding, "after {first:?}");
            assert!(decoded(&answer) == page());
            assert_eq!(vary_lines(&answer), ["Origin, Accept-Encoding"]);
        }
    }
}

#[test]
fn a_304_repeats_what_the_object_says_to_caches() {
    let (store, url) = public_site();
    let Some(nginx) = Nginx::start(&url, "proxy_set_header Host $http_host;") else { return };
    for client in [&[SITE][..], &[SITE, ORIGIN], &[SITE, BROWSER[0], BROWSER[1]]] {
        assert_304_repeats(|more| fetch(&nginx.url, &[client, more].concat()));
    }
    assert_304_repeats(|more| store.unsigned("GET /bucket/page", more, ""));
    let overridden = "GET /bucket/page?response-cache-control=no-cache&response-expires=0";
    assert_304_repeats(|more| store.signed(overridden, more, ""));
}

#[test]
fn an_error_document_lends_the_missing_page_no_validator() {
    let (_store, url) = public_site();
    let missing = fetch(&format!("{url}/missing"), &[SITE]);
    assert!(missing.status == 404 && missing.body == page());
    assert_eq!([missing.header("etag"), missing.header("last-modified")], [None, None]);
}
