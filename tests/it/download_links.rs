//! Private files beside public ones, and the links that lead to them.

use std::time::Duration;

use dulse_client::Client;
use dulse_shared::clock::Clock;
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

use crate::{
    harness::{Role, Server, ServerBuilder, eventually},
    health::await_finding,
    http::{Answer, get, runtime, send},
    site::LIMIT,
    upload_links::sign_with,
};

const READ_KEY: &str = "the read key";
const PICTURE: &[u8] = include_bytes!("../../docs/pictures/cluster.png");
const TUS: (&str, &str) = ("Tus-Resumable", "1.0.0");

/// A master and two volume servers, of which one lacks each volume.
struct Site {
    master: Server,
    servers: [Server; 2],
    keys: TempDir,
}

fn with_keys(keys: &TempDir, server: ServerBuilder, public: &str) -> ServerBuilder {
    let path = |name| keys.path().join(name).display().to_string();
    server
        .flag(format!("--jwt-signing-key-file={}", path("write")))
        .flag(format!("--jwt-read-signing-key-file={}", path("read")))
        .flag(format!("--public-collections={public}"))
}

impl Site {
    fn start() -> Self {
        let keys = tempfile::tempdir().unwrap();
        std::fs::write(keys.path().join("write"), "the write key").unwrap();
        std::fs::write(keys.path().join("read"), READ_KEY).unwrap();
        let master = Server::builder().role(Role::Master).flag("--default-replication=000");
        let master = with_keys(&keys, master, "avatars, /").start();
        let servers =
            [(); 2].map(|()| with_keys(&keys, master.volume_server(), "/,avatars").start());
        Self { master, servers, keys }
    }

    fn ask(&self, target: &str) -> Answer {
        let url = format!("{}{target}", self.master.master_url());
        eventually("the master responds", LIMIT, || Some(get(&url)).filter(|it| it.status != 503))
    }

    fn store(&self, query: &str, data: &[u8]) -> String {
        let assigned = self.ask(&format!("/dir/assign?{query}")).json();
        let [fid, url, token] = ["fid", "url", "auth"].map(|it| assigned[it].as_str().unwrap());
        let headers = [("Content-Disposition", "inline; filename=secret.png")];
        let stored = send(
            Method::PUT,
            &format!("http://{url}/{fid}?jwt={token}&{query}"),
            &headers,
            data.into(),
        );
        assert_eq!(stored.status, 201, "{}", stored.text());
        fid.to_owned()
    }

    /// The token of a download link.
    fn link(&self, fid: &str, query: &str) -> String {
        let link = self.ask(&format!("/dir/lookup?fileId={fid}&{query}"));
        assert_eq!(link.header("authorization"), None);
        link.json()["downloadUrl"].as_str().unwrap().split_once("?jwt=").unwrap().1.to_owned()
    }

    /// Sends a request to both servers, which must agree on its status.
    fn send(&self, method: &Method, target: &str, headers: &[(&str, &str)]) -> [Answer; 2] {
        let url = |server: &Server| format!("{}/{target}", server.volume_url());
        let answers =
            self.servers.each_ref().map(|it| send(method.clone(), &url(it), headers, Vec::new()));
        assert_eq!(answers[0].status, answers[1].status, "{method} {target}");
        answers
    }

    fn get(&self, target: &str) -> [Answer; 2] {
        self.send(&Method::GET, target, &[])
    }
}

#[test]
fn each_kind_of_token_permits_exactly_its_requests_through_any_server() {
    let site = Site::start();
    for (collection, is_public) in [("avatars", true), ("", true), ("Avatars", false)] {
        let fid = site.store(&format!("collection={collection}"), b"photo");
        let other = site.store(&format!("collection={collection}"), b"other");
        let exp = Clock::System.wall_secs() + 600;
        let read = |claims| sign_with(READ_KEY, &claims);
        let upload_link = sign_with("the write key", &json!({"upload": fid, "exp": exp}));
        // Each token, whether it reads a private file, and whether it speaks tus.
        for (token, reads, resumes) in [
            (String::new(), false, false),
            (site.link(&fid, "expires=1h"), true, false),
            (site.link(&other, "expires=1h"), false, false),
            (read(json!({"download": fid, "exp": exp})), true, false),
            (read(json!({"download": fid, "exp": exp - 601})), false, false),
            (read(json!({"download": fid, "exp": exp + 7 * 86_400})), false, false),
            (read(json!({"download": fid, "fid": fid, "exp": exp})), false, false),
            (read(json!({"fid": fid, "exp": exp})), true, false),
            (read(json!({"upload": fid, "exp": exp})), false, false),
            (upload_link, false, true),
        ] {
            let target = format!("{fid}?jwt={token}");
            let status = |method, headers| site.send(&method, &target, headers)[0].status;
            let read_status = if reads || is_public { 200 } else { 401 };
            assert_eq!(
                [status(Method::GET, &[]), status(Method::HEAD, &[])],
                [read_status; 2],
                "{target}"
            );
            assert_eq!(status(Method::HEAD, &[TUS]), if resumes { 200 } else { 401 }, "{target}");
            assert_eq!(status(Method::PUT, &[]), if resumes { 409 } else { 401 }, "{target}");
            assert_eq!(
                [status(Method::DELETE, &[]), status(Method::GET, &[TUS])],
                [401, 405],
                "{target}"
            );
        }
        let cache_control = (!is_public).then(|| "private".to_owned());
        assert!(site.get(&fid).iter().all(|it| it.header("cache-control") == cache_control));
        assert_eq!(site.get(&format!("{fid}_9"))[0].status, if is_public { 404 } else { 401 });
    }
}

#[test]
fn a_link_to_a_thumbnail_does_not_lead_to_its_original() {
    let site = Site::start();
    let fid = site.store("collection=photos", PICTURE);
    let token = site.link(&fid, "expires=100s&width=40");
    let [thumbnail, _] = site.get(&format!("{fid}?jwt={token}"));
    assert!(thumbnail.status == 200 && thumbnail.body.len() < PICTURE.len() / 4);
    let slashed = fid.replace(',', "/");
    for target in [
        format!(
            "{fid}?width=0&jwt={token}&width=5000&cm=false&dl=true&response-cache-control=public"
        ),
        format!("{slashed}/setup.exe?jwt={token}"),
    ] {
        for answer in site.get(&target) {
            assert!(
                answer.body == thumbnail.body && answer.header("content-disposition").is_none()
            );
        }
    }
    let etag = thumbnail.header("etag").unwrap();
    for (header, status) in [(("Range", "bytes=0-3"), 206), (("If-None-Match", &*etag), 304)] {
        for answer in site.send(&Method::GET, &format!("{fid}?jwt={token}"), &[header]) {
            let cache_control = answer.header("cache-control").unwrap();
            let secs: u64 =
                cache_control.strip_prefix("private, max-age=").unwrap().parse().unwrap();
            assert!(answer.status == status && secs <= 100, "{cache_control}");
        }
    }
    let exp = Clock::System.wall_secs() + 600;
    for query in ["widht=400", "width=", "width=0"] {
        site.ask(&format!("/dir/lookup?fileId={fid}&expires=1h&{query}")).error(400, "bad_request");
        let token = sign_with(READ_KEY, &json!({"download": fid, "query": query, "exp": exp}));
        site.get(&format!("{fid}?jwt={token}"))[0].error(400, "bad_request");
    }
    for query in ["width=40", "expires=8d", "expires="] {
        site.ask(&format!("/dir/lookup?fileId={fid}&{query}")).error(400, "bad_request");
    }
    let url = format!("{}/dir/lookup?fileId={fid}&expires=1h", site.master.master_url());
    send(Method::GET, &url, &[("X-Forwarded-For", "192.0.2.1")], Vec::new())
        .error(403, "untrusted");

    let client = Client::new(&[site.master.master_address()]).unwrap();
    let link =
        client.download_link(fid.parse().unwrap(), Duration::from_secs(60), &[("dl", "true")]);
    let download = get(&runtime().block_on(link).unwrap());
    assert!(
        download.body == PICTURE
            && download.header("content-disposition").unwrap().starts_with("attachment")
    );
}

#[test]
fn a_public_manifest_does_not_publish_a_private_chunk() {
    let site = Site::start();
    for (of_manifest, of_chunk, status) in
        [("", "", 200), ("", "photos", 403), ("photos", "photos", 200)]
    {
        let chunk = site.store(&format!("collection={of_chunk}"), b"secret");
        let list = json!({"chunks": [{"fid": chunk, "size": 6}]}).to_string();
        let fid = site.store(&format!("collection={of_manifest}&cm=true"), list.as_bytes());
        for answer in site.get(&format!("{fid}?jwt={}", site.link(&fid, "expires=1m"))) {
            assert_eq!((answer.status, answer.text().contains("secret")), (status, status == 200));
        }
    }
}

#[test]
fn a_different_list_is_reported_and_a_list_needs_a_key() {
    let site = Site::start();
    let _other = with_keys(&site.keys, site.master.volume_server(), "photos").start();
    assert!(await_finding(&site.master, "OTHER_ACCESS").contains("--public-collections"));
    let keyless = Server::builder().flag("--public-collections=avatars");
    for server in [keyless, with_keys(&site.keys, Server::builder(), "avatars,")] {
        assert_eq!(server.run_to_exit().status.code(), Some(2));
    }
}

#[test]
fn a_server_with_a_write_key_suggests_a_request_that_needs_no_token() {
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key, "the write key").unwrap();
    let flag = format!("--jwt-signing-key-file={}", key.path().display());
    let banner = Server::builder().flag(flag).start().stdout();
    let suggestion = banner.lines().find(|line| line.starts_with("try ")).unwrap();
    assert!(suggestion.ends_with("/cluster/health"), "{banner}");
}
