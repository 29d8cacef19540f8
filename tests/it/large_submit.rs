//! `/submit` stores a file that is too large for one needle in chunks. The servers run in this process,
//! because the program's needles may have 256 MiB.

use std::{
    collections::BTreeMap,
    io::{Read, Write},
    net::TcpStream,
    sync::Arc,
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_master::{Master, MasterConfig, MasterOptions};
use dulse_shared::{
    clock::Clock,
    net::{listening::Listening, metrics::Metrics, tasks::Tasks},
};
use dulse_volume::{VolumeServer, VolumeServerConfig, disk::MountGuard};
use md5::{Digest, Md5};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use reqwest::Method;
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    golden_expiring::volume_config,
    harness::{dulse, eventually, run},
    http::{attempt, get, runtime, send},
    needles::body,
    site::Site,
};

pub(crate) const NEEDLE_BYTES: usize = 64 << 10;
const CHUNK_BYTES: usize = NEEDLE_BYTES / 8;
const LIMIT: Duration = Duration::from_secs(120);
const FORM: &str = "multipart/form-data; boundary=the-boundary";

pub(crate) struct Cluster {
    master: Master,
    tasks: Tasks,
    servers: Vec<(VolumeServer, Tasks)>,
    pub(crate) dir: TempDir,
}

impl Cluster {
    fn start(servers: usize, replication: &str) -> Self {
        Self::start_with(servers, replication, &Clock::System, &Listening::default())
    }

    pub(crate) fn start_with(
        servers: usize,
        replication: &str,
        clock: &Clock,
        listening: &Listening,
    ) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let tasks = Tasks::new();
        let config = MasterConfig {
            peers: Vec::new(),
            beside: None,
            dir: dir.path().join("master"),
            listening: listening.clone(),
            port: 0,
            cluster_port: 0,
            volume_size_limit_bytes: None,
            default_replication: replication.parse().unwrap(),
            repair_delay: Duration::from_secs(1),
            trusted_clients: Default::default(),
            options: MasterOptions::default(),
            max_needle_bytes: NEEDLE_BYTES as u64,
        };
        let master = Master::start(config, clock.clone(), Metrics::default(), &tasks);
        let master = runtime().block_on(master).unwrap();
        let start_server = |number: usize| {
            let tasks = Tasks::new();
            let path = dir.path().join(number.to_string());
            std::fs::create_dir(&path).unwrap();
            let config = VolumeServerConfig {
                max_needle_bytes: NEEDLE_BYTES as u64,
                listening: listening.clone(),
                ..volume_config(&path, &master)
            };
            let guard = Arc::new(MountGuard::default());
            let server =
                VolumeServer::start(guard, config, clock.clone(), Metrics::default(), &tasks);
            let server = runtime().block_on(server).unwrap();
            runtime().block_on(server.ready());
            (server, tasks)
        };
        let servers = (0..servers).map(start_server).collect();
        let cluster = Self { master, tasks, servers, dir };
        eventually("a fid is assigned", LIMIT, || {
            (get(&cluster.url("/dir/assign")).status == 200).then_some(())
        });
        cluster
    }

    /// The cluster as an application sees it, through each of its volume servers.
    pub(crate) fn sites(&self) -> Vec<Site> {
        let master =
            format!("{}.{}", self.master.public_address(), self.master.cluster_address().port());
        let site = |(server, _): &(VolumeServer, Tasks)| Site {
            master: master.clone(),
            master_url: self.url(""),
            volume_url: format!("http://{}", server.public_address()),
        };
        self.servers.iter().map(site).collect()
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.master.public_address())
    }

    fn stop_a_server(&mut self) {
        let (server, tasks) = self.servers.pop().unwrap();
        tasks.stop();
        runtime().block_on(async {
            tasks.drain(Duration::ZERO).await;
            server.stop().await;
        });
    }

    /// Waits until the volumes hold exactly this many needles.
    pub(crate) fn await_needles(&self, expected: usize) {
        eventually(&format!("{expected} needles remain"), LIMIT, || {
            let status = get(&self.url("/vol/status")).json();
            let servers =
                status["Volumes"]["DataCenters"]["DefaultDataCenter"]["DefaultRack"].as_object()?;
            let live = |it: &Value| {
                it["FileCount"].as_u64().unwrap() - it["DeleteCount"].as_u64().unwrap()
            };
            let volumes = servers.values().flat_map(|volumes| volumes.as_array().unwrap());
            let needles: BTreeMap<_, _> = volumes.map(|it| (it["Id"].as_u64(), live(it))).collect();
            (needles.values().sum::<u64>() == expected as u64).then_some(())
        });
    }

    /// Checks a file's bytes and metadata, and returns the number of its needles.
    fn verify(&self, response: &Value, content: &[u8]) -> usize {
        assert_eq!(response["size"], content.len(), "{response}");
        assert_eq!(response["fileName"], "fïlm.mp4", "{response}");
        let url = format!(
            "http://{}/{}",
            self.servers[0].0.public_address(),
            response["fid"].as_str().unwrap()
        );
        let read = eventually("the file is read", LIMIT, || {
            attempt(Method::GET, &url, &[], Vec::new()).ok().filter(|it| it.status != 503)
        });
        assert!(read.body == content, "{response}: {} bytes", read.body.len());
        let etag = format!("\"{}\"", response["eTag"].as_str().unwrap());
        for (name, value) in [
            ("content-type", "video/mp4"),
            ("seaweed-owner", "me"),
            ("last-modified", "Thu, 01 Jan 1970 00:01:17 GMT"),
            ("etag", &etag),
        ] {
            assert_eq!(read.headers[name], value, "{response}");
        }
        let manifest = serde_json::from_slice::<Value>(&get(&format!("{url}?cm=false")).body);
        1 + manifest.ok().and_then(|it| Some(it["chunks"].as_array()?.len())).unwrap_or(0)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.servers.iter().for_each(|(_, tasks)| tasks.stop());
        self.tasks.stop();
    }
}

fn part(disposition: &str, content: &[u8]) -> Vec<u8> {
    let head = format!("--the-boundary\r\nContent-Disposition: form-data; {disposition}\r\n\r\n");
    [head.as_bytes(), content, b"\r\n"].concat()
}

fn file_part(content: &[u8]) -> Vec<u8> {
    part("name=\"file\"; filename=\"fïlm.mp4\"", content)
}

fn form(parts: &[Vec<u8>]) -> Vec<u8> {
    [&parts.concat()[..], b"--the-boundary--\r\n"].concat()
}

/// The bytes of a request in one of the shapes that clients send.
fn request(rng: &mut StdRng, content: &[u8], has_length: bool) -> Vec<u8> {
    let mut head = "POST /submit?ts=77 HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
        Seaweed-Owner: me\r\n"
        .to_owned();
    let note = || part("name=\"note\"", b"a field");
    let body = match rng.random_range(0..3) {
        0 => form(&[file_part(content)]),
        1 => form(&[note(), file_part(content), note()]),
        _ => content.to_vec(),
    };
    head += &if body.len() == content.len() {
        "Content-Type: video/mp4\r\nContent-Disposition: attachment; filename=\"fïlm.mp4\"\r\n"
            .to_owned()
    } else {
        format!("Content-Type: {FORM}\r\n")
    };
    if rng.random() {
        head += &format!("Content-MD5: {}\r\n", BASE64.encode(Md5::digest(content)));
    }
    if has_length {
        return [format!("{head}Content-Length: {}\r\n\r\n", body.len()).as_bytes(), &body]
            .concat();
    }
    let mut request = format!("{head}Transfer-Encoding: chunked\r\n\r\n").into_bytes();
    for piece in body.chunks(rng.random_range(500..20_000)).chain([&[][..]]) {
        request.extend([format!("{:x}\r\n", piece.len()).as_bytes(), piece, b"\r\n"].concat());
    }
    request
}

fn response_of(mut connection: TcpStream) -> Value {
    let mut response = String::new();
    connection.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 201 "), "{response}");
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn run_history(seed: u64) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let mut cluster = Cluster::start(3, "001");
    let mut stored = Vec::new();
    let death = rng.random_range(8..16);
    for number in 0..16 {
        // An abandoned attempt to store a single needle may remain, so none meets the death.
        let is_large = number >= death;
        let boundaries =
            [NEEDLE_BYTES + CHUNK_BYTES, 3 * NEEDLE_BYTES, NEEDLE_BYTES - 150, NEEDLE_BYTES];
        let boundary = boundaries[..if is_large { 2 } else { 4 }].choose(rng).unwrap();
        let content = body(seed * 100 + number, boundary + rng.random_range(0..3) - 1);
        let has_length = is_large || rng.random();
        let request = request(rng, &content, has_length);
        let (first, rest) =
            request.split_at(rng.random_range(request.len() / 2..request.len() - 20));
        let mut connection = TcpStream::connect(cluster.master.public_address()).unwrap();
        connection.write_all(first).unwrap();
        if number == death {
            cluster.stop_a_server();
        }
        if rng.random_ratio(3, 4) {
            connection.write_all(rest).unwrap();
            stored.push((response_of(connection), content));
        }
    }
    let needles = stored.iter().map(|(response, content)| cluster.verify(response, content)).sum();
    assert!(needles > 3 * stored.len(), "seed {seed} has stored hardly any chunks");
    cluster.await_needles(needles);
}

#[test]
#[ignore = "scenario"]
fn scenario_acknowledged_files_read_whole_and_broken_uploads_leave_no_chunks() {
    (0..2).for_each(run_history);
}

#[test]
fn the_chunks_of_an_upload_that_broke_off_never_return_as_files() {
    let cluster = Cluster::start(1, "000");
    let request = request(&mut StdRng::seed_from_u64(1), &body(1, 2 * NEEDLE_BYTES), true);
    let mut connection = TcpStream::connect(cluster.master.public_address()).unwrap();
    connection.write_all(&request[..5 * CHUNK_BYTES / 2 + 500]).unwrap();
    cluster.await_needles(2);
    let master =
        format!("{}.{}", cluster.master.public_address(), cluster.master.cluster_address().port());
    let printed = |words: &[&str]| {
        let output = run(dulse().args(words).args(["--master", &master]));
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!(printed(&["ls"]), "");
    drop(connection);
    cluster.await_needles(0);
    assert_eq!(printed(&["ls", "--deleted"]), "");
    assert!(printed(&["undelete", "--since=1h"]).starts_with("0 restored"));
}

/// Sends the head of a large raw upload, and the first `sent_bytes` of its body.
fn begin_upload(cluster: &Cluster, query: &str, sent_bytes: usize) -> TcpStream {
    let head = format!(
        "POST /submit?{query} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
         Content-Type: video/mp4\r\nContent-Length: {}\r\n\r\n",
        2 * NEEDLE_BYTES
    );
    let mut connection = TcpStream::connect(cluster.master.public_address()).unwrap();
    connection.write_all(&[head.as_bytes(), &body(1, sent_bytes)].concat()).unwrap();
    connection
}

#[test]
#[ignore = "scenario"]
fn scenario_a_refusal_does_not_wait_for_the_end_of_the_first_chunk() {
    let cluster = Cluster::start(1, "000");
    let mut response = String::new();
    let mut connection = begin_upload(&cluster, "replication=002", CHUNK_BYTES / 2);
    connection.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 503 "), "{response}");
}

#[test]
fn an_upload_that_outlasts_its_ttl_is_told_so() {
    let clock = Clock::manual(Clock::System.wall_ns());
    let cluster = Cluster::start_with(1, "000", &clock, &Listening::default());
    let mut connection = begin_upload(&cluster, "ttl=1m", NEEDLE_BYTES);
    cluster.await_needles(NEEDLE_BYTES / CHUNK_BYTES - 1);
    clock.advance(Duration::from_secs(70));
    connection.write_all(&body(2, NEEDLE_BYTES)).unwrap();
    let mut response = String::new();
    connection.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
    assert!(response.contains("has outlasted its TTL of 1m"), "{response}");
}

#[test]
fn a_large_upload_that_proves_invalid_stores_nothing() {
    let cluster = Cluster::start(1, "000");
    let content = body(1, 2 * NEEDLE_BYTES);
    let file = || file_part(&content);
    let refusal = |header: (&str, &str), body: Vec<u8>, status, code| {
        let headers = [("content-type", FORM), header];
        send(Method::POST, &cluster.url("/submit"), &headers, body).error(status, code)
    };
    let plain = ("accept", "*/*");
    refusal(("content-md5", &BASE64.encode([0; 16])), form(&[file()]), 400, "md5_mismatch");
    refusal(plain, file(), 400, "bad_multipart");
    refusal(plain, form(&[file(), file_part(b"second")]), 400, "bad_multipart");
    refusal(plain, form(&[file(), part("name=\"ttl\"", b"3d")]), 400, "bad_request");
    let outranked = form(&[part("name=\"note\"", &content), file_part(b"small")]);
    assert!(refusal(plain, outranked, 400, "bad_multipart").contains("send the file first"));
    let gzip = part("name=\"file\"; filename=\"a\"\r\nContent-Encoding: gzip", &content);
    refusal(plain, form(&[gzip]), 413, "too_large");

    let headers = [("content-type", FORM), ("seaweed-owner", "me")];
    let stored = send(Method::POST, &cluster.url("/submit?ts=77"), &headers, form(&[file()]));
    let needles = cluster.verify(&stored.json(), &content);
    assert_eq!(needles, 17);
    cluster.await_needles(needles);
}
