//! The headers of public files, for caches and for the pages of other origins.

use reqwest::Method;

use super::{assert_304_repeats, cached, fetch, picture, vary_lines};
use crate::{
    compression::browsers::{BROWSER, decoded},
    harness::{Role, Server},
    http::{get, send},
    needles::{assign, body, text},
    nginx::Nginx,
    s3_protocol::store::Pairs,
    site::Site,
};

const OPENS: (&str, &str) = ("accept", "text/html,*/*");

fn store(server: &Server, query: &str, headers: Pairs, data: Vec<u8>) -> String {
    let file = assign(server);
    assert_eq!(send(Method::PUT, &format!("{}?{query}", file.url), headers, data).status, 201);
    file.fid
}

#[test]
fn a_304_repeats_what_the_file_says_to_caches() {
    let server = Server::builder().start();
    let Some(nginx) = Nginx::start(&server.volume_url(), "") else { return };
    let headers = [
        ("content-type", "text/plain"),
        ("seaweed-cache-control", "max-age=60"),
        ("seaweed-expires", "Fri, 01 Jan 2100 00:00:00 GMT"),
    ];
    let manifest = Site::of(&server, &server).store_chunks("", &body(1, 250)).0;
    for fid in [
        store(&server, "", &headers, b"short".to_vec()),
        store(&server, "", &headers, text(1, 300_000)),
        store(&server, "", &headers, body(1, 2 << 20)),
        store(&server, "cm=true", &headers, manifest),
    ] {
        for query in ["", "?response-cache-control=no-cache"] {
            let url = format!("{}/{fid}{query}", nginx.url);
            for client in [&[][..], &[BROWSER[0], BROWSER[1], OPENS]] {
                assert_304_repeats(|more| fetch(&url, &[client, more].concat()));
            }
        }
    }
}

#[test]
fn a_cache_gives_each_client_its_own_form_of_a_text_whoever_came_first() {
    let server = Server::builder().start();
    let Some(nginx) = Nginx::caching(&server.volume_url()) else { return };
    let data = text(1, 300_000);
    let clients: [(Pairs, &str, Option<&str>); 4] = [
        (&[], "text/plain", None),
        (&[OPENS], "text/plain; charset=utf-8", None),
        (&BROWSER, "text/plain", Some("gzip")),
        (&[BROWSER[0], BROWSER[1], OPENS], "text/plain; charset=utf-8", Some("gzip")),
    ];
    for (first, ..) in clients {
        let fid = store(&server, "", &[("content-type", "text/plain")], data.clone());
        let url = format!("{}/{fid}", nginx.url);
        cached(|| fetch(&url, first));
        for (client, content_type, encoding) in clients {
            let answer = fetch(&url, client);
            let order = format!("{client:?} after {first:?}");
            assert_eq!(answer.header("content-type").unwrap(), content_type, "{order}");
            assert_eq!(answer.header("content-encoding").as_deref(), encoding, "{order}");
            assert!(decoded(&answer) == data, "{order}");
        }
    }
}

#[test]
fn vary_is_one_line_that_depends_on_the_type_alone() {
    let server = Server::builder().start();
    for (content_type, expected) in [
        ("text/plain", &["Accept-Encoding, Accept"][..]),
        ("text/plain; Charset=latin1", &["Accept-Encoding"]),
        ("Application/JSON", &["Accept-Encoding"]),
        ("image/png", &[]),
    ] {
        let fid = store(&server, "", &[("content-type", content_type)], text(1, 9_000));
        let url = format!("{}/{fid}", server.volume_url());
        for (method, headers) in [
            (Method::GET, &[][..]),
            (Method::HEAD, &[]),
            (Method::GET, &[("range", "bytes=1-2")]),
            (Method::GET, &[BROWSER[0], BROWSER[1], OPENS]),
        ] {
            let answer = send(method, &url, headers, Vec::new());
            assert_eq!(vary_lines(&answer), expected, "{content_type} {headers:?}");
        }
    }
}

#[test]
fn a_thumbnail_is_sent_again_after_a_proxy_has_changed_its_size() {
    let server = Server::builder().start();
    let fid = store(&server, "", &[], picture());
    let mut etags = vec![get(&format!("{}/{fid}", server.volume_url())).header("etag").unwrap()];
    for parameters in ["width=8", "width=9", "width=9&format=jpeg"] {
        let directives = format!("set $args {parameters};");
        let Some(nginx) = Nginx::start(&server.volume_url(), &directives) else { return };
        let url = format!("{}/{fid}", nginx.url);
        let thumbnail = fetch(&url, &[("if-none-match", &etags.join(", "))]);
        assert_eq!(thumbnail.status, 200, "{parameters}");
        let etag = thumbnail.header("etag").unwrap();
        assert_eq!(fetch(&url, &[("if-none-match", &etag)]).status, 304, "{parameters}");
        etags.push(etag);
    }
}

#[test]
fn a_forwarded_revalidation_needs_no_master() {
    let mut master = Server::builder().role(Role::Master).start();
    let holder = master.volume_server().start();
    let fid = Site::of(&master, &holder).store("", "", b"content");
    let other = master.volume_server().start();
    let url = format!("{}/{fid}", other.volume_url());
    let etag = get(&url).header("etag").unwrap();
    master.kill9();
    for (header, status) in [
        (("if-none-match", &*etag), 304),
        (("if-match", "\"0\""), 412),
        (("range", "bytes=99-"), 416),
    ] {
        assert_eq!(fetch(&url, &[header]).status, status);
    }
}

#[test]
fn pages_of_other_origins_can_read_files_and_nothing_else() {
    let server = Server::builder().start();
    let fid = store(&server, "", &[], b"content".to_vec());
    let cors_headers = |method, path: &str| {
        let url = format!("{}/{path}", server.volume_url());
        let answer = send(method, &url, &[("origin", "https://other.example")], Vec::new());
        answer.headers.keys().filter(|name| name.as_str().starts_with("access-control-")).count()
    };
    for path in
        ["status", "metrics", "", "ui/status.json", "ui/history.json", "healthz", "changes", "none"]
    {
        for method in [Method::GET, Method::OPTIONS] {
            assert_eq!(cors_headers(method, path), 0, "/{path}");
        }
    }
    let with_name = format!("{}/a.txt", fid.replace(',', "/"));
    for path in [&fid, &format!("/{fid}"), &with_name, "4711,01637037d6"] {
        assert_eq!(cors_headers(Method::GET, path), 3, "/{path}");
        assert_eq!(cors_headers(Method::OPTIONS, path), 5, "/{path}");
    }
}
