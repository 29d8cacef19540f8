//! No shared cache keeps a file that needs a token, or a response of the master.

use std::{collections::BTreeSet, fs};

use reqwest::Method;
use tempfile::NamedTempFile;

use super::{fetch, picture};
use crate::{
    harness::{Server, ServerBuilder},
    http::{get, send},
    needles::{assign, body},
    nginx::Nginx,
    site::Site,
};

struct ReadKey(NamedTempFile);

impl ReadKey {
    fn new() -> Self {
        let file = NamedTempFile::new().unwrap();
        fs::write(&file, "the read key").unwrap();
        Self(file)
    }

    fn on(&self, server: ServerBuilder) -> ServerBuilder {
        server.flag(format!("--jwt-read-signing-key-file={}", self.0.path().display()))
    }
}

fn lookup_url(master_url: &str, fid: &str) -> String {
    format!("{master_url}/dir/lookup?read=true&fileId={fid}")
}

/// The `Authorization` with which a fid can be read.
fn bearer(server: &Server, fid: &str) -> String {
    get(&lookup_url(&server.master_url(), fid)).header("authorization").unwrap()
}

#[test]
fn a_read_with_a_token_does_not_make_a_file_public() {
    let key = ReadKey::new();
    let server = key.on(Server::builder()).start();
    let site = Site::of(&server, &server);
    let shared = assign(&server);
    let headers = [
        ("seaweed-cache-control", "public, s-maxage=600, max-age=60"),
        ("seaweed-expires", "Fri, 01 Jan 2100 00:00:00 GMT"),
    ];
    assert_eq!(send(Method::PUT, &shared.url, &headers, b"salaries".to_vec()).status, 201);
    let small = site.store("", "", b"salaries");
    let large = site.store("", "", &body(1, 2 << 20));
    let chunked = site.store("", "cm=true", &site.store_chunks("", &body(2, 250)).0);
    let image = site.store("", "", &picture());
    let [proxy, redirect] = ["proxy", "redirect"]
        .map(|mode| key.on(server.volume_server()).flag(format!("--read-mode={mode}")).start());

    for (upstream, status) in [(&server, 200), (&proxy, 200), (&redirect, 307)] {
        let Some(nginx) = Nginx::caching(&upstream.volume_url()) else { return };
        for (fid, query, directives) in [
            (&small, "", "private"),
            (&small, "?response-cache-control=public", "private"),
            (&small, "?response-cache-control=no-store", "private, no-store"),
            (&shared.fid, "", "private, max-age=60"),
            (&large, "", "private"),
            (&chunked, "", "private"),
            (&image, "?width=8", "private"),
        ] {
            let url = format!("{}/{fid}{query}", nginx.url);
            let bearer = bearer(&server, fid);
            let cookie = bearer.replace("Bearer ", "AT=");
            for token in [("cookie", &*cookie), ("authorization", &*bearer)] {
                let read = fetch(&url, &[token]);
                assert_eq!(read.status, status, "{url}");
                assert_eq!(get(&url).status, 401, "{url}");
                let expected = if status == 200 { directives } else { "private" };
                assert_eq!(read.header("cache-control").unwrap(), expected, "{url}");
            }
        }
    }
}

#[test]
fn every_kind_of_response_to_a_token_is_private() {
    let key = ReadKey::new();
    let server = key.on(Server::builder()).start();
    let site = Site::of(&server, &server);
    let fid = site.store("", "", b"salaries");
    let bearer = bearer(&server, &fid);
    let assert_private = |method, header, status| {
        // The extra slash is a spelling that some clients use.
        for url in ["/", "//"].map(|slash| format!("{}{slash}{fid}", server.volume_url())) {
            let headers = [("authorization", &*bearer), header];
            let answer = send(Method::clone(&method), &url, &headers, Vec::new());
            assert_eq!(answer.status, status, "{url}");
            assert_eq!(answer.header("cache-control").as_deref(), Some("private"), "{status}");
        }
    };
    assert_private(Method::HEAD, ("accept", "*/*"), 200);
    assert_private(Method::GET, ("range", "bytes=1-2"), 206);
    assert_private(Method::GET, ("range", "bytes=1-2,5-6"), 206);
    assert_private(Method::GET, ("if-none-match", "*"), 304);
    assert_private(Method::GET, ("if-match", "\"0\""), 412);
    assert_private(Method::GET, ("range", "bytes=99-"), 416);
    site.delete(&fid);
    assert_private(Method::GET, ("accept", "*/*"), 404);
}

#[test]
fn a_cache_repeats_no_fid_and_no_token_of_the_master() {
    let key = ReadKey::new();
    let token = NamedTempFile::new().unwrap();
    fs::write(&token, "the-token-of-an-administrator").unwrap();
    let admin = [("authorization", "Bearer the-token-of-an-administrator")];
    let flag = format!("--admin-token-file={}", token.path().display());
    let server = key.on(Server::builder()).flag(flag).start();
    let Some(nginx) = Nginx::caching(&server.master_url()) else { return };
    let assign = |_| {
        let assigned = fetch(&format!("{}/dir/assign", nginx.url), &admin).json();
        assigned["fid"].as_str().unwrap().to_owned()
    };
    let fids: BTreeSet<String> = (0..3).map(assign).collect();
    assert_eq!(fids.len(), 3);

    let fid = fids.first().unwrap();
    let lookup = lookup_url(&nginx.url, fid);
    assert!(fetch(&lookup, &admin).headers.contains_key("authorization"));
    get(&lookup).error(403, "untrusted");
    for (path, status) in [(&**fid, 307), ("cluster/status", 200), ("no/route", 404)] {
        let answer = get(&format!("{}/{path}", nginx.url));
        assert_eq!(answer.status, status, "{path}");
        assert_eq!(answer.header("cache-control").unwrap(), "no-store", "{path}");
    }
}

#[test]
fn a_cache_does_not_keep_the_change_feed() {
    let token = NamedTempFile::new().unwrap();
    fs::write(&token, "the-token-of-the-change-feed").unwrap();
    let flag = format!("--changes-token-file={}", token.path().display());
    let server = Server::builder().flag(flag).start();
    let Some(nginx) = Nginx::caching(&server.volume_url()) else { return };
    let url = format!("{}/changes", nginx.url);
    let feed = fetch(&url, &[("authorization", "Bearer the-token-of-the-change-feed")]);
    assert_eq!(feed.status, 200, "{}", feed.text());
    assert_eq!(get(&url).status, 401);
}
