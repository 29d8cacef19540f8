//! A browser is told the charset of UTF-8 text, and a program gets the type that it stored.

use reqwest::Method;

use crate::harness::{Server, gzip};

const FID: &str = "/3,01637037d6";
const BROWSER: &str = "text/html,application/xhtml+xml,*/*;q=0.8";
const TEXT: &str = "žluťoučký kůň\n";

/// Stores `data`, and returns the type that a client with this `Accept` header gets.
async fn served(stored: &[(&str, &str)], data: &[u8], accept: &str) -> String {
    let server = Server::start().await;
    let put = server.request(Method::PUT, FID).body(data.to_vec());
    server.send(stored.iter().fold(put, |put, (name, value)| put.header(*name, *value))).await;
    let get = server.request(Method::GET, FID).header("accept-encoding", "gzip");
    let answer = server.send(get.header("accept", accept)).await;
    assert!(answer.body == data);
    answer.header("content-type").to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn utf8_text_gets_its_charset_in_a_browser() {
    let plain = ("content-type", "text/plain");
    let declared = "text/plain; charset=utf-8";
    assert_eq!(served(&[plain], TEXT.as_bytes(), BROWSER).await, declared);
    assert_eq!(
        served(&[plain], ("ascii\n".repeat(500_000) + TEXT).as_bytes(), BROWSER).await,
        declared
    );
    let zipped = [plain, ("content-encoding", "gzip")];
    assert_eq!(served(&zipped, &gzip(TEXT.as_bytes()), BROWSER).await, declared);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_other_type_is_served_as_it_was_stored() {
    for (stored, data, accept) in [
        ("text/plain", TEXT.as_bytes(), "*/*"),
        ("text/plain; charset=iso-8859-2", TEXT.as_bytes(), BROWSER),
        ("text/html", TEXT.as_bytes(), BROWSER),
        ("text/xml", TEXT.as_bytes(), BROWSER),
        ("image/png", TEXT.as_bytes(), BROWSER),
    ] {
        assert_eq!(served(&[("content-type", stored)], data, accept).await, stored);
    }
}
