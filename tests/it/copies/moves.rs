//! A move copies its volume while the volume takes writes, and no request fails when it ends.

use std::{
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use dulse_shared::wire::ChangeCopies;
use reqwest::Method;
use rustix::process::Signal;

use crate::{
    harness::{Role, Server, dulse, eventually, run},
    health::{await_finding, health},
    http::{get, send},
    masters::{Addresses, ready},
    needles::{Needles, body, grow, text},
};

const LIMIT: Duration = Duration::from_secs(90);
/// A repair rate so low that a copy stalls after its first pieces for the rest of the test.
const STALLED_RATE: &str = "1KB";
const FILE_BYTES: usize = 256 << 10;

/// A cluster whose files are all in volume 1.
struct Site {
    masters: Vec<Server>,
    servers: Vec<Server>,
    needles: Needles,
    fids: Vec<String>,
}

impl Site {
    /// Stores `files` on as many servers as `replication` needs, and then adds `spares`.
    fn new(replication: &str, rate: &str, files: u64, spares: usize) -> Self {
        let flag = format!("--default-replication={replication}");
        let master = Server::builder().role(Role::Master).flag(flag).start();
        Self::with_masters(vec![master], replication, rate, files, spares)
    }

    fn with_masters(
        masters: Vec<Server>,
        replication: &str,
        rate: &str,
        files: u64,
        spares: usize,
    ) -> Self {
        let addresses: Vec<_> = masters.iter().map(Server::master_address).collect();
        let start = |_| {
            let server = Server::builder().role(Role::Volume).flag("--max-volumes=1");
            let server = server.flag(format!("--master={}", addresses.join(",")));
            server.flag(format!("--repair-rate={rate}")).start()
        };
        let replicas = if replication == "000" { 1 } else { 2 };
        let mut servers: Vec<_> = (0..replicas).map(start).collect();
        grow(&masters[0], 1);
        let mut needles = Needles::default();
        let fids = (0..files).map(|n| needles.put(&masters[0], &body(n, FILE_BYTES)).fid).collect();
        servers.extend((0..spares).map(start));
        Self { masters, servers, needles, fids }
    }

    fn master(&self) -> &Server {
        &self.masters[0]
    }

    fn address(&self, server: usize) -> String {
        self.servers[server].volume_url().trim_start_matches("http://").to_owned()
    }

    fn url(&self, server: usize, fid: &str) -> String {
        format!("{}/{fid}", self.servers[server].volume_url())
    }

    /// The servers that a lookup lists for the volume, with the primary first.
    fn holders(&self) -> Vec<usize> {
        let urls = super::copies(self.master(), &self.fids[0]);
        let server =
            |url: &String| (0..self.servers.len()).find(|n| self.url(*n, &self.fids[0]) == *url);
        urls.iter().filter_map(server).collect()
    }

    fn epoch(&self) -> u64 {
        let status = get(&format!("{}/ui/status.json", self.master().master_url())).json();
        status["volumes"][0]["epoch"].as_u64().unwrap()
    }

    /// Starts or cancels a drain, without waiting for its end.
    fn set_drain(&self, server: usize, stays: bool) {
        let url = format!("http://{}/admin/copies", self.master().master_cluster_address());
        let request = ChangeCopies::Drain { server: self.address(server), stays };
        let headers = [("content-type", "application/json"), crate::http::PEER];
        let answer = send(Method::POST, &url, &headers, serde_json::to_vec(&request).unwrap());
        assert_eq!(answer.status, 200, "{}", answer.text());
    }

    /// Runs a command that must succeed, and returns its output.
    fn command(&self, args: &[&str]) -> String {
        let output = run(dulse().args(args).env("DULSE_MASTER", self.master().master_address()));
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Moves the primary's replica to the server that has none, and waits until the old one is gone.
    fn move_primary(&self) {
        let holders = self.holders();
        let to = (0..self.servers.len()).find(|server| !holders.contains(server)).unwrap();
        let from = holders[0];
        self.command(&[
            "volume",
            "move",
            "1",
            "--from",
            &self.address(from),
            "--to",
            &self.address(to),
        ]);
        assert!(self.holders().contains(&to) && !self.holders().contains(&from));
        assert!(!self.servers[from].dir().join("1.dat").exists());
    }

    fn staged_file(&self, server: usize) -> PathBuf {
        self.servers[server].dir().join(".dulse-staged/1.dat")
    }

    /// Waits until a server has begun a staged copy, and returns that server.
    fn await_staged_copy(&self) -> usize {
        let has_begun =
            |server: &usize| self.staged_file(*server).metadata().is_ok_and(|file| file.len() > 0);
        eventually("a staged copy", LIMIT, || (0..self.servers.len()).find(has_begun))
    }

    fn await_move_from(&self, server: usize) {
        eventually("the move", LIMIT, || (!self.holders().contains(&server)).then_some(()));
    }

    fn delete(&mut self, server: usize, file: usize) {
        let answer = send(Method::DELETE, &self.url(server, &self.fids[file]), &[], Vec::new());
        assert_eq!(answer.status, 202, "{}", answer.text());
        self.needles.note_deleted(&self.fids[file]);
    }

    fn overwrite(&mut self, server: usize, file: usize, content: &[u8]) {
        let answer = send(Method::PUT, &self.url(server, &self.fids[file]), &[], content.to_vec());
        assert_eq!(answer.status, 201, "{}", answer.text());
        self.needles.note(&self.fids[file], content);
    }
}

#[test]
fn a_volume_takes_writes_while_it_is_copied_and_a_cancellation_changes_no_epoch() {
    let mut site = Site::new("000", STALLED_RATE, 6, 1);
    let epoch = site.epoch();
    site.set_drain(0, false);
    assert_eq!(site.await_staged_copy(), 1);
    site.delete(0, 1);
    site.overwrite(1, 2, b"overwritten during the copy");
    assert_eq!(site.holders(), [0]);
    let listed = get(&format!("{}/status", site.servers[1].volume_url())).json();
    assert_eq!(listed["Volumes"].as_array().map_or(0, Vec::len), 0, "{listed}");
    // The copy takes the target's only slot, which must not look like a lack of capacity.
    let health = eventually("the slot is reported as taken", LIMIT, || {
        let health = health(site.master());
        let servers = health["servers"].as_array()?;
        servers.iter().all(|server| server["free_slots"] == 0).then(|| health.to_string())
    });
    assert!(!health.contains("DRAIN_BLOCKED"), "{health}");

    site.set_drain(0, true);
    eventually("the copy is deleted", LIMIT, || (!site.staged_file(1).exists()).then_some(()));
    assert_eq!(site.epoch(), epoch);
    site.needles.assert_kept(site.master());
}

/// Overwrites, reads and deletes one fid through `url`, until `is_done` is set.
fn exercise(url: &str, is_done: &AtomicBool) {
    for round in 0_u64.. {
        let content = body(round, if round % 8 == 7 { 1_200_000 } else { 1_000 });
        let answer = send(Method::PUT, url, &[], content.clone());
        assert_eq!(answer.status, 201, "{}", answer.text());
        let answer = get(url);
        assert!(answer.body == content, "{}: {:.200}", answer.status, answer.text());
        let answer = send(Method::DELETE, url, &[], Vec::new());
        assert_eq!(answer.status, 202, "{}", answer.text());
        assert_eq!(get(url).status, 404);
        if is_done.load(Ordering::Relaxed) {
            return;
        }
    }
}

/// Sets its flag when it is dropped, so that a failed test stops its clients.
struct Done<'a>(&'a AtomicBool);

impl Drop for Done<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_no_request_to_any_server_fails_while_the_primary_moves() {
    for replication in ["000", "001"] {
        let site = Site::new(replication, "100MB", 7, 1);
        let is_done = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let _done = Done(&is_done);
            for (client, fid) in site.fids[1..].iter().enumerate() {
                let url = site.url(client % site.servers.len(), fid);
                let is_done = &is_done;
                scope.spawn(move || exercise(&url, is_done));
            }
            (0..3).for_each(|_| site.move_primary());
        });
        assert!(get(&site.url(0, &site.fids[0])).body == body(0, FILE_BYTES));
    }
}

/// An upload whose last byte is held back.
struct BegunUpload {
    stream: TcpStream,
    last: u8,
}

impl BegunUpload {
    /// Sends all but the last byte, once the server has begun to read the body.
    fn new(address: &str, request_line: &str, headers: &str, content: &[u8]) -> Self {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.set_read_timeout(Some(LIMIT)).unwrap();
        let head = format!(
            "{request_line} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nExpect: 100-continue\r\n\
             Content-Length: {}\r\n{headers}\r\n",
            content.len()
        );
        stream.write_all(head.as_bytes()).unwrap();
        let mut interim = [0; 25];
        stream.read_exact(&mut interim).unwrap();
        assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
        let (last, rest) = content.split_last().unwrap();
        stream.write_all(rest).unwrap();
        Self { stream, last: *last }
    }

    fn finish(mut self) {
        self.stream.write_all(&[self.last]).unwrap();
        let mut response = String::new();
        self.stream.read_to_string(&mut response).unwrap();
        assert!(response.starts_with("HTTP/1.1 201"), "{response}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_an_upload_that_outlasts_a_move_is_stored_by_the_new_primary() {
    let site = Site::new("001", "100MB", 2, 1);
    let primary = site.holders()[0];
    let address = site.address(primary);
    let [raw, form] = [&site.fids[0], &site.fids[1]];
    let large = body(1, 3 << 20);
    let headers = "Content-Type: text/x-raw\r\nSeaweed-Owner: tests\r\n";
    let first = BegunUpload::new(&address, &format!("PUT /{raw}"), headers, &large);
    let parts = "--b\r\nContent-Disposition: form-data; name=\"note\"\r\n\r\nignored\r\n\
                 --b\r\nContent-Disposition: form-data; name=\"file\"; filename=\"cat.png\"\r\n\r\n\
                 picture\r\n--b--\r\n";
    let headers = "Content-Type: multipart/form-data; boundary=b\r\n";
    let second = BegunUpload::new(&address, &format!("POST /{form}"), headers, parts.as_bytes());

    site.move_primary();
    first.finish();
    second.finish();
    let answer = get(&site.url(primary, raw));
    assert!(answer.body == large);
    assert_eq!(answer.header("content-type").as_deref(), Some("text/x-raw"));
    assert_eq!(answer.header("owner").as_deref(), Some("tests"));
    let answer = get(&site.url(primary, form));
    assert_eq!(answer.text(), "picture");
    assert_eq!(answer.header("content-type").as_deref(), Some("image/png"));
    assert!(answer.header("content-disposition").unwrap().contains("cat.png"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_file_that_is_being_compressed_when_the_primary_moves_is_stored_as_uploaded() {
    let site = Site::new("001", "100MB", 3, 1);
    let has_moved = AtomicBool::new(false);
    // Compression takes most of an upload's time, so the change of epoch meets one in that stage.
    let overwrite = |file: usize| {
        let versions = [1, 2].map(|seed| text(seed, 6 << 20));
        let url = site.url(file, &site.fids[file]);
        for data in versions.iter().cycle().take_while(|_| !has_moved.load(Ordering::Relaxed)) {
            let stored = send(Method::PUT, &url, &[], data.clone());
            assert_eq!(stored.status, 201, "{}", stored.text());
            assert_eq!(stored.json()["size"], data.len());
            let read = send(Method::GET, &url, &[("range", "bytes=-100")], Vec::new());
            assert_eq!(read.body, data[data.len() - 100..]);
        }
    };
    std::thread::scope(|scope| {
        (0..3).for_each(|file| drop(scope.spawn(move || overwrite(file))));
        let moved = scope.spawn(|| (0..2).for_each(|_| site.move_primary())).join();
        has_moved.store(true, Ordering::Relaxed);
        moved.unwrap();
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_a_copy_begins_again_after_a_vacuum_and_keeps_a_corrupt_record_visible() {
    let mut site = Site::new("000", "512KB", 12, 1);
    site.set_drain(0, false);
    site.await_staged_copy();
    site.servers[1].signal(Signal::STOP);
    (0..6).for_each(|file| site.delete(0, file));
    site.command(&["volume", "vacuum", "--volume", "1", "--garbage-threshold", "0"]);
    let dat = site.servers[0].dir().join("1.dat");
    let file = std::fs::OpenOptions::new().write(true).open(dat).unwrap();
    file.write_all_at(b"corrupt", 10_000).unwrap();
    site.servers[1].signal(Signal::CONT);

    site.await_move_from(0);
    await_finding(site.master(), "VOLUME_CORRUPT");
    let status = |file: usize| get(&site.url(1, &site.fids[file])).status;
    assert!((0..6).all(|file| status(file) == 404));
    assert!(status(6) >= 500);
    for file in 7..12 {
        assert!(get(&site.url(1, &site.fids[file])).body == body(file as u64, FILE_BYTES));
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_the_death_of_a_target_changes_no_epoch_and_its_restart_deletes_the_copy() {
    let mut site = Site::new("000", STALLED_RATE, 6, 2);
    let epoch = site.epoch();
    site.set_drain(0, false);
    let first = site.await_staged_copy();
    site.servers[first].kill9();
    let second = 3 - first;
    eventually("another target", LIMIT, || site.staged_file(second).exists().then_some(()));
    site.delete(0, 1);
    let operators = site.servers[first].dir().join("staged");
    std::fs::create_dir(&operators).unwrap();
    std::fs::write(operators.join("7.dat"), "waiting to be imported").unwrap();
    site.servers[first].restart();
    assert!(operators.join("7.dat").exists());
    assert!(!site.staged_file(first).exists());
    assert_eq!(site.epoch(), epoch);
    site.needles.assert_kept(site.master());
}

#[test]
#[ignore = "scenario"]
fn scenario_a_copy_that_fails_blocks_the_drain_and_leaves_the_volume_open() {
    let mut site = Site::new("000", "100MB", 2, 1);
    let epoch = site.epoch();
    std::fs::write(site.servers[1].dir().join(".dulse-staged"), "not a directory").unwrap();
    site.set_drain(0, false);
    await_finding(site.master(), "DRAIN_BLOCKED");
    site.delete(0, 1);
    assert_eq!(site.epoch(), epoch);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_drain_fails_and_names_a_file_that_has_no_intact_copy() {
    for replication in ["000", "001"] {
        let site = Site::new(replication, "100MB", 3, 1);
        let holders = site.holders();
        for holder in &holders {
            crate::scrubs::damage(&site.servers[*holder], &body(1, FILE_BYTES));
        }
        let drained = site.address(holders[0]);
        let master = site.master().master_address();
        let output = run(dulse().args(["cluster", "drain", &drained]).env("DULSE_MASTER", master));
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        let output = String::from_utf8(output.stderr).unwrap();
        let name = format!("{}????????", &site.fids[1][..site.fids[1].len() - 8]);
        assert!(output.contains("Keep its disk") && output.contains(&name), "{output}");
        eventually("the status names the file", LIMIT, || {
            let health = get(&format!("{}/cluster/health", site.master().master_url())).text();
            (health.contains(&name) && health.contains("ddrescue")).then_some(())
        });
        assert!(site.servers[holders[0]].dir().join("1.dat").exists());
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_drain_waits_while_its_server_has_the_only_intact_records() {
    let mut site = Site::new("001", "1MB", 6, 1);
    let [primary, follower] = site.holders()[..] else { panic!("two replicas") };
    let dat =
        std::fs::OpenOptions::new().write(true).open(site.servers[primary].dir().join("1.dat"));
    let dat = dat.unwrap();
    for file in 0..6 {
        dat.write_all_at(b"corrupt", (file * FILE_BYTES + 10_000) as u64).unwrap();
    }
    site.command(&["cluster", "drain", &site.address(follower)]);
    site.servers[follower].kill9();
    for (file, fid) in (0..).zip(&site.fids) {
        assert!(get(&site.url(2, fid)).body == body(file, FILE_BYTES), "{fid}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_new_leader_continues_the_copy_of_a_drain() {
    let addresses = Addresses::choose();
    let masters = ready((0..3).map(|n| addresses.master(n)).collect());
    let mut site = Site::with_masters(masters, "000", "256KB", 10, 3);
    site.set_drain(0, false);
    let target = site.await_staged_copy();
    let mut leader = site.masters.remove(addresses.leader(&[0, 1, 2]));
    leader.kill9();
    site.overwrite(0, 0, b"overwritten without a leader");

    eventually("the move", LIMIT, || (site.holders() == [target]).then_some(()));
    let others = (1..4).filter(|server| *server != target);
    assert!(
        others.into_iter().all(|server| !site.servers[server].dir().join(".dulse-staged").exists())
    );
    site.needles.assert_kept(site.master());
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_that_loses_a_replica_during_a_move_is_read_only_until_it_returns() {
    let mut site = Site::new("001", STALLED_RATE, 6, 1);
    let [primary, follower] = site.holders()[..] else { panic!("two replicas") };
    site.set_drain(primary, false);
    site.await_staged_copy();
    super::lose(&site.masters[0], &mut site.servers[follower]);
    let url = site.url(primary, &site.fids[0]);
    eventually("a refusal", LIMIT, || {
        let answer = send(Method::PUT, &url, &[], b"refused".to_vec());
        answer.text().contains("volume_read_only").then_some(())
    });

    site.servers[follower].restart();
    let url = site.url(primary, &site.fids[1]);
    eventually("the volume takes writes again before its copy ends", LIMIT, || {
        (send(Method::DELETE, &url, &[], Vec::new()).status == 202).then_some(())
    });
    assert!(!site.servers[2].dir().join("1.dat").exists());
}
