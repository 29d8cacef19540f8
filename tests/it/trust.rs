//! Anyone may add a file, and read it by its link. Only a trusted client may change or delete it.
//!
//! `scripts/check browser-trust` has the cases that need a browser.

mod commands;
mod deleted_keys;
mod key_floor;
mod links;
mod owner;
mod routes;
mod status;
mod tokens;
mod uploads;

use std::{
    fs,
    io::{Read, Write},
    net::{Ipv4Addr, SocketAddr},
    os::unix::fs::{PermissionsExt, fchown},
    path::PathBuf,
    time::Duration,
};

use reqwest::{
    Url,
    header::{HeaderName, HeaderValue},
};
use rustix::process::geteuid;
use tempfile::TempDir;
use tokio::net::TcpSocket;

use crate::{
    harness::{Server, eventually},
    http::{Answer, get, runtime},
    prerequisites::skip,
};

const LIMIT: Duration = Duration::from_secs(60);
const NOBODY: u32 = 65_534;
const LISTED_ADDRESS: &str = "127.0.0.7";
const ADMIN_TOKEN: &str = "the-token-of-an-administrator";

/// Who sends a request.
#[derive(Clone, Copy, Debug)]
struct Client {
    address: Ipv4Addr,
    /// Whether the socket belongs to another user than the server's. That needs root.
    is_other_user: bool,
    headers: &'static [(&'static str, &'static str)],
}

const OWNER: Client = Client { address: Ipv4Addr::LOCALHOST, is_other_user: false, headers: &[] };
const OTHER_USER: Client = Client { is_other_user: true, ..OWNER };
const VISITOR: Client = Client { address: Ipv4Addr::new(127, 0, 0, 9), ..OTHER_USER };
const LISTED: Client = Client { address: Ipv4Addr::new(127, 0, 0, 7), ..OTHER_USER };
const PAGE: Client = Client {
    headers: &[("Origin", "https://other.example"), ("Sec-Fetch-Site", "cross-site")],
    ..OWNER
};
const PROXY: Client = Client { headers: &[("X-Forwarded-For", "127.0.0.7")], ..LISTED };
/// An untrusted client that needs no root.
const OWNERS_PROXY: Client = Client { headers: PROXY.headers, ..OWNER };

impl Client {
    fn send(self, method: &str, url: &str, body: &str) -> Answer {
        self.send_with(method, url, &[], body)
    }

    /// Sends a request over HTTP/1.0, so that the response has no chunks.
    fn send_with(self, method: &str, url: &str, headers: &[(&str, &str)], body: &str) -> Answer {
        let url = Url::parse(url).unwrap();
        let server: SocketAddr = url.authority().parse().unwrap();
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((self.address, 0).into()).unwrap();
        if self.is_other_user {
            fchown(&socket, Some(NOBODY), None).unwrap();
        }
        let mut stream = runtime().block_on(socket.connect(server)).unwrap().into_std().unwrap();
        stream.set_nonblocking(false).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();

        let target = format!("{}?{}", url.path(), url.query().unwrap_or_default());
        let mut request = format!("{method} {target} HTTP/1.0\r\nHost: {server}\r\n");
        for (name, value) in self.headers.iter().chain(headers) {
            request += &format!("{name}: {value}\r\n");
        }
        if !body.is_empty() && !request.contains("Content-Type") {
            request += "Content-Type: text/plain\r\n";
        }
        request += &format!("Content-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(request.as_bytes()).unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        parse_response(&String::from_utf8_lossy(&response))
    }

    /// Stores a file, and returns its `fileUrl`.
    #[track_caller]
    fn submit(self, server: &Server, query: &str, content: &str) -> String {
        let stored = self.send("POST", &format!("{}/submit?{query}", server.master_url()), content);
        assert_eq!(stored.status, 201, "{}", stored.text());
        format!("http://{}", stored.json()["fileUrl"].as_str().unwrap())
    }
}

fn parse_response(text: &str) -> Answer {
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    let fields = head.lines().filter_map(|line| line.split_once(": "));
    let header = |(name, value): (&str, &str)| {
        (name.parse::<HeaderName>().unwrap(), HeaderValue::from_bytes(value.as_bytes()).unwrap())
    };
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    Answer { status, headers: fields.map(header).collect(), body: body.into() }
}

fn fid_of(url: &str) -> &str {
    url.rsplit('/').next().unwrap()
}

/// Whether the test can act as another user. If not, it is skipped.
fn has_other_users() -> bool {
    if !geteuid().is_root() {
        skip("root, to act as another user");
    }
    geteuid().is_root()
}

/// Waits for a notice that has this code and contains `text`, and returns its sentence.
fn await_notice(server: &Server, code: &str, text: &str) -> String {
    eventually(&format!("{code} says {text}"), LIMIT, || {
        let health = get(&format!("{}/cluster/health", server.master_url())).json();
        let mut notices = health["notices"].as_array()?.iter().filter(|it| it["code"] == code);
        let sentence = notices.next()?["sentence"].as_str()?;
        sentence.contains(text).then(|| sentence.to_owned())
    })
}

/// A directory for files that servers and other users read.
struct Files(TempDir);

impl Files {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::set_permissions(dir.path(), fs::Permissions::from_mode(0o755)).unwrap();
        Self(dir)
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.0.path().join(name);
        fs::write(&path, content).unwrap();
        path
    }

    /// The flag `name`, with a file that has `content`.
    fn flag(&self, name: &str, content: &str) -> String {
        format!("--{name}={}", self.write(name, content).display())
    }
}
