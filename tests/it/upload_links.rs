//! An upload link stores one file within its limits, and permits nothing else.

use std::{collections::BTreeSet, sync::Barrier, thread, time::Duration};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD as BASE64};
use dulse_client::{Client, LinkOptions};
use dulse_shared::clock::Clock;
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use reqwest::Method;
use ring::hmac;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use crate::{
    harness::{Role, Server, ServerBuilder, eventually},
    http::{PEER, attempt, get, raw, runtime, send},
    needles::body,
    rust_client::links::link_for_a_photo,
    site::{LIMIT, Site},
};

const KEY: &str = "the write key";
const PNG: (&str, &str) = ("Content-Type", "image/png");

struct Key(NamedTempFile);

impl Key {
    fn new() -> Self {
        let file = NamedTempFile::new().unwrap();
        std::fs::write(&file, KEY).unwrap();
        Self(file)
    }

    fn on(&self, server: ServerBuilder) -> ServerBuilder {
        server.flag(format!("--jwt-signing-key-file={}", self.0.path().display()))
    }
}

/// A link's fid and URL.
fn link(master: &Server, query: &str) -> (String, String) {
    let url = format!("{}/dir/assign?{query}", master.master_url());
    let assigned =
        eventually("a link", LIMIT, || Some(get(&url)).filter(|it| it.status != 503)).json();
    let text =
        |name: &str| assigned[name].as_str().unwrap_or_else(|| panic!("{assigned}")).to_owned();
    (text("fid"), text("uploadUrl"))
}

/// Signs claims as a site's own code would.
fn sign(claims: &Value) -> String {
    sign_with(KEY, claims)
}

pub(crate) fn sign_with(key: &str, claims: &Value) -> String {
    let signed =
        format!("{}.{}", BASE64.encode(r#"{"alg":"HS256"}"#), BASE64.encode(claims.to_string()));
    let signature =
        hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes()), signed.as_bytes());
    format!("{signed}.{}", BASE64.encode(signature))
}

fn form(kind: &str, content: &[u8]) -> Vec<u8> {
    let head = format!(
        "--b\r\nContent-Disposition: form-data; name=file; filename=a.png\r\nContent-Type: {kind}\r\n\r\n"
    );
    [head.as_bytes(), content, b"\r\n--b--\r\n"].concat()
}

#[test]
fn a_link_takes_one_upload_within_its_limits() {
    let key = Key::new();
    let server = key.on(Server::builder()).start();
    let (fid, url) = link(&server, "maxSize=1000&type=image/*&expires=1h");
    let put =
        |url: &str, headers: &[(&str, &str)], len| send(Method::PUT, url, headers, body(1, len));
    let post = |kind, len| {
        send(
            Method::POST,
            &url,
            &[("Content-Type", "multipart/form-data; boundary=b")],
            form(kind, &body(1, len)),
        )
    };

    assert!(put(&url, &[PNG], 1001).error(413, "too_large").contains("link"));
    post("image/png", 1001).error(413, "too_large");
    post("text/html", 10).error(400, "bad_request");
    for headers in [
        &[][..],
        &[("Content-Type", "image/png, text/html")],
        &[PNG, ("Seaweed-Cache-Control", "public")],
        &[PNG, ("Content-Encoding", "gzip")],
    ] {
        assert!(put(&url, headers, 10).error(400, "bad_request").contains("link"), "{headers:?}");
    }
    for parameter in ["ttl=1m", "cm=true"] {
        put(&format!("{url}&{parameter}"), &[PNG], 10).error(400, "bad_request");
    }
    put(&url.replace(&fid, &format!("{fid}_1")), &[PNG], 10).error(401, "unauthorized");
    // The body has no end, so the refusal cannot have waited for it.
    let target = url.strip_prefix(&server.volume_url()).unwrap();
    let head = format!(
        "PUT {target} HTTP/1.1\r\nHost: a\r\nConnection: close\r\nContent-Type: image/png\r\nTransfer-Encoding: chunked\r\n\r\n7d0\r\n"
    );
    assert!(
        raw(&server.volume_url(), [head.into_bytes(), vec![0; 2000]]).starts_with("HTTP/1.1 413")
    );

    assert_eq!([post("image/png", 1000).status, post("image/png", 1000).status], [201, 204]);
    put(&url, &[PNG], 999).error(409, "conflict");
    send(Method::DELETE, &url, &[], Vec::new()).error(401, "unauthorized");
    let site = Site::of(&server, &server);
    assert_eq!(site.read(&fid), Some(body(1, 1000)));
    site.expect(0, &format!("delete {fid}"));
    post("image/png", 1000).error(409, "conflict");
}

#[test]
fn a_link_with_a_type_drops_a_name_of_another_type() {
    let key = Key::new();
    let server = key.on(Server::builder()).start();
    // Uploads with this end of the path and this disposition, and returns that of a download.
    let served = |query: &str, end: &str, disposition: &str, is_form: bool| {
        let (fid, url) = link(&server, query);
        let url = url.replace(&fid, &format!("{}{end}", fid.replace(',', "/")));
        let disposition = format!("form-data; {disposition}");
        let upload = || {
            if !is_form {
                let headers = [("Content-Type", "image/x"), ("Content-Disposition", &disposition)];
                return send(Method::PUT, &url, &headers, b"MZ".to_vec());
            }
            let form = format!(
                "--b\r\nContent-Disposition: {disposition}\r\nContent-Type: image/x\r\n\r\nMZ\r\n--b--\r\n"
            );
            let headers = [("Content-Type", "multipart/form-data; boundary=b")];
            send(Method::POST, &url, &headers, form.into())
        };
        assert_eq!([upload().status, upload().status], [201, 204], "{url} {disposition}");
        get(&format!("{}/{fid}", server.volume_url())).header("content-disposition")
    };

    for (end, disposition) in [("/update.exe", ""), (".exe", ""), ("", "name=update.exe")] {
        assert_eq!(served("type=image/*", end, disposition, false), None, "{end}{disposition}");
    }
    for is_form in [false, true] {
        let named = |query, name| served(query, "", &format!("name=file; {name}"), is_form);
        for name in [
            "filename=update.exe",
            "filename=a.png.exe",
            "filename=\"update.exe.\"",
            "filename=a.png; filename*=utf-8''update%2Eexe",
            "filename=\"=?utf-8?B?dXBkYXRlLmV4ZQ==?=\"",
        ] {
            assert_eq!(named("type=image/*", name), None, "{name}");
        }
        assert_eq!(named("type=image/*", "filename=a.JPG").unwrap(), "inline; filename=a.JPG");
        assert_eq!(named("expires=1m", "filename=a.exe").unwrap(), "inline; filename=a.exe");
    }
}

#[test]
fn a_link_that_cannot_be_honoured_is_refused() {
    let key = Key::new();
    let server = key.on(Server::builder()).start();
    let assign =
        |server: &Server, query: &str| get(&format!("{}/dir/assign?{query}", server.master_url()));
    for query in [
        "expires=25h",
        "expires=0",
        "maxSize=251GiB",
        "maxSize=1GB&ttl=1d",
        "maxSize=",
        "type=png",
        "expires=1m&count=2",
        "type=a/b&cm=true",
    ] {
        assign(&server, query).error(400, "bad_request");
    }
    assert!(assign(&server, "").json().get("uploadUrl").is_none());
    let keyless = Server::builder().start();
    assert!(
        assign(&keyless, "maxSize=1MB")
            .error(400, "bad_request")
            .contains("--jwt-signing-key-file")
    );

    let (fid, _) = link(&server, "expires=1m");
    let now = Clock::System.wall_secs();
    let put = |claims| {
        send(
            Method::PUT,
            &format!("{}/{fid}?jwt={}", server.volume_url(), sign(&claims)),
            &[PNG],
            body(1, 10),
        )
        .status
    };
    assert_eq!(put(json!({"upload": fid, "exp": now - 1})), 401);
    assert_eq!(put(json!({"upload": fid, "exp": now + 25 * 3600})), 401);
    assert_eq!(put(json!({"upload": fid, "fid": fid, "maxSize": "5", "exp": now + 60})), 401);
    assert_eq!(put(json!({"upload": fid, "maxSize": 5, "exp": now + 60})), 413);
    assert_eq!(
        put(json!({"upload": fid, "maxSize": 10, "type": "image/png", "exp": now + 60})),
        201
    );
}

#[test]
fn the_library_makes_links_and_stores_metadata() {
    let key = Key::new();
    let server = key.on(Server::builder()).start();
    let client = Client::new(&[server.master_address()]).unwrap();
    let types = vec!["image/svg+xml".to_owned()];
    let options = LinkOptions {
        max_bytes: Some(10),
        types,
        expires: Duration::from_secs(60),
        ..LinkOptions::default()
    };
    let link = runtime().block_on(client.upload_link(&options)).unwrap();
    let put = |kind, len| {
        send(Method::PUT, &link.upload_url, &[("Content-Type", kind)], body(1, len)).status
    };
    assert_eq!(
        [put("image/png", 10), put("image/svg+xml", 11), put("image/svg+xml", 10)],
        [400, 413, 201]
    );

    let (fid, url) = runtime().block_on(link_for_a_photo(&client)).unwrap();
    assert!(url.contains(&fid.to_string()), "{url}");

    let metadata = [("owner".to_owned(), "Zoë".to_owned())].into();
    let options = dulse_client::UploadOptions { metadata, ..Default::default() };
    // The second is stored in chunks.
    for len in [10, 33 << 20] {
        let stored = runtime().block_on(client.upload(&vec![0; len].into(), &options)).unwrap();
        assert_eq!(runtime().block_on(client.head(stored.fid)).unwrap().metadata, options.metadata);
        assert_eq!(
            runtime().block_on(client.read(stored.fid)).unwrap().info().metadata,
            options.metadata
        );
    }
}

/// Sends many requests with one link at once. Returns the contents whose upload was acknowledged.
fn race(prefixes: &[String], target: &str, seed: u64) -> BTreeSet<Vec<u8>> {
    const RACERS: u64 = 10;
    let start = Barrier::new(RACERS as usize);
    let request = |racer: u64| {
        let rng = &mut StdRng::seed_from_u64(seed * 100 + racer);
        let content = body(racer, [50, 100_000, 100_001][rng.random_range(0..3)]);
        let kind = ["image/png", "image/png", "text/html"][rng.random_range(0..3)];
        let url = format!("{}{target}", prefixes.choose(rng).unwrap());
        start.wait();
        if rng.random_bool(0.2) {
            let deleted = attempt(Method::DELETE, &url, &[PEER], Vec::new());
            assert!(deleted.as_ref().is_ok_and(|it| it.status == 401), "{url}: {deleted:?}");
            return None;
        }
        let stored =
            attempt(Method::PUT, &url, &[("Content-Type", kind), PEER], content.clone()).ok()?;
        assert!(stored.status >= 400 || (kind == "image/png" && content.len() <= 100_000), "{url}");
        (stored.status < 300).then_some(content)
    };
    thread::scope(|scope| {
        let racers: Vec<_> = (0..RACERS).map(|racer| scope.spawn(move || request(racer))).collect();
        racers.into_iter().filter_map(|racer| racer.join().unwrap()).collect()
    })
}

#[test]
#[ignore = "scenario"]
fn scenario_requests_that_race_on_one_link_store_at_most_one_content() {
    let key = Key::new();
    let master =
        key.on(Server::builder().role(Role::Master)).flag("--default-replication=001").start();
    let servers = [(); 3].map(|()| key.on(master.volume_server()).start());
    let site = &Site::of(&master, &servers[0]);
    let trusted = |server: &Server| format!("http://{}/trusted", server.volume_cluster_address());
    let prefixes: Vec<_> =
        servers.iter().flat_map(|server| [server.volume_url(), trusted(server)]).collect();
    let mut stored = 0;
    for seed in 0..30 {
        let (fid, url) = link(&master, "maxSize=100000&type=image/*");
        let target = &url[url.find(&format!("/{fid}")).unwrap()..];
        let volume = fid.split_once(',').unwrap().0;
        let acknowledged = thread::scope(|scope| {
            if seed % 3 == 0 {
                // One of these moves a replica, which begins new epochs.
                let [from, to] = [seed as usize / 3, seed as usize / 3 + 1]
                    .map(|n| servers[n % 3].volume_address());
                scope.spawn(move || {
                    site.command(&["volume", "move", volume, "--from", &from, "--to", &to])
                });
            }
            (0..3)
                .flat_map(|round| race(&prefixes, target, seed * 10 + round))
                .collect::<BTreeSet<_>>()
        });
        assert!(acknowledged.len() <= 1, "seed {seed}");
        if let Some(content) = acknowledged.first() {
            assert!(site.read(&fid).as_ref() == Some(content), "seed {seed}");
            stored += 1;
        }
    }
    assert!(stored > 20, "{stored}");
}
