//! A browser gets the stored gzip of text, through caches and from websites too.

use std::io::Read;

use flate2::read::GzDecoder;
use reqwest::Method;

use crate::{
    harness::Server,
    http::{Answer, send},
    needles::{assign, body, text},
    nginx::Nginx,
    s3_protocol::store::Store,
};

pub const BROWSER: [(&str, &str); 2] =
    [("user-agent", "Mozilla/5.0 (X11; Linux x86_64)"), ("accept-encoding", "gzip, deflate, br")];

/// The body as a browser shows it.
pub fn decoded(answer: &Answer) -> Vec<u8> {
    if answer.header("content-encoding").as_deref() != Some("gzip") {
        return answer.body.clone();
    }
    let mut plain = Vec::new();
    GzDecoder::new(&answer.body[..]).read_to_end(&mut plain).unwrap();
    plain
}

fn browse(url: &str, more: &[(&str, &str)]) -> Answer {
    send(Method::GET, url, &[&BROWSER, more].concat(), Vec::new())
}

#[test]
fn only_a_browsers_whole_read_of_text_is_gzip() {
    let server = Server::builder().start();
    let data = text(1, 300_000);
    let [page, program] = ["text/html", "application/wasm"].map(|kind| {
        let url = assign(&server).url;
        assert_eq!(send(Method::PUT, &url, &[("content-type", kind)], data.clone()).status, 201);
        url
    });
    let zipped = browse(&page, &[]);
    assert!(zipped.body.len() < data.len() / 2 && decoded(&zipped) == data);
    assert_eq!(zipped.header("vary").as_deref(), Some("Accept-Encoding"));
    let library = send(Method::GET, &page, &BROWSER[1..], Vec::new());
    assert_ne!(library.header("etag"), zipped.header("etag"));
    let plain_etag = library.header("etag").unwrap();
    assert_eq!(browse(&page, &[("if-none-match", &plain_etag)]).status, 304);
    assert!(browse(&page, &[("if-match", &plain_etag)]).body == zipped.body);
    for plain in [library, browse(&program, &[]), browse(&format!("{page}?dl=true"), &[])] {
        assert!(plain.body == data);
    }
}

#[test]
fn a_cache_never_gives_one_client_the_encoding_of_another() {
    let server = Server::builder().start();
    let Some(nginx) = Nginx::caching(&server.volume_url()) else { return };
    let data = text(1, 300_000);
    for is_browser_first in [true, false] {
        let file = assign(&server);
        send(Method::PUT, &file.url, &[("content-type", "text/plain")], data.clone());
        let url = format!("{}/{}", nginx.url, file.fid);
        if is_browser_first {
            assert!(browse(&url, &[]).body.len() < data.len() / 2);
        }
        assert!(send(Method::GET, &url, &[], Vec::new()).body == data);
        assert!(decoded(&browse(&url, &[])) == data);
        let resumed = browse(&url, &[("range", "bytes=1000-")]);
        let start = if resumed.status == 206 { 1_000 } else { 0 };
        assert!(decoded(&resumed) == data[start..]);
    }
}

#[test]
fn a_website_sends_gzip_under_an_etag_of_its_own() {
    let store = Store::with(
        Server::builder().flag("--s3-website=0").flag("--s3-website-domain=sites.example"),
    );
    let site = "<WebsiteConfiguration><IndexDocument><Suffix>i</Suffix></IndexDocument></WebsiteConfiguration>";
    let policy = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::bucket/*"}}"#;
    store.ok("PUT /bucket?website", &[], site);
    store.ok("PUT /bucket?policy", &[], policy);
    let data = text(1, 300_000);
    store.caller.send(Method::PUT, "/bucket/i", &[("content-type", "text/html")], data.clone());
    let stdout = store.server.stdout();
    let url = stdout.lines().find_map(|line| line.strip_prefix("websites")).unwrap();
    let url = url.split_whitespace().next().unwrap();
    let visit =
        |more: &[(&str, &str)]| browse(url, &[&[("host", "bucket.sites.example")], more].concat());
    let zipped = visit(&[]);
    assert!(zipped.body.len() < data.len() / 2 && decoded(&zipped) == data);
    let etag = zipped.header("etag").unwrap();
    assert_eq!(visit(&[("if-none-match", &etag)]).status, 304);
    let resumed = visit(&[("range", "bytes=9-"), ("if-range", &etag)]);
    assert!(resumed.status == 200 && decoded(&resumed) == data);
    assert!(
        store.unsigned("GET /bucket/i", &BROWSER, "").body == data,
        "the S3 port does not change"
    );

    let random = body(2, 300_000);
    store.caller.send(Method::PUT, "/bucket/i", &[("content-type", "text/html")], random.clone());
    let plain = visit(&[]);
    assert!(plain.header("content-encoding").is_none() && plain.body == random);
}
