//! A large upload reaches the other replica while it arrives, and only once.

use std::{fs, io::Write, net::TcpStream};

use reqwest::Method;

use crate::{
    copies::{LIMIT, cluster, copies, wait_until_whole},
    harness::{Server, eventually},
    http::{get, raw, send},
    needles::{assign, body, text},
};

const LEN: usize = 4 << 20;

/// A fid on two servers, the primary first.
struct Pair {
    master: Server,
    servers: Vec<Server>,
    fid: String,
}

impl Pair {
    fn start() -> Self {
        let (master, mut servers) = cluster(2);
        let assigned = assign(&master);
        servers.sort_by_key(|it| !assigned.url.starts_with(&format!("{}/", it.volume_url())));
        Self { master, servers, fid: assigned.fid }
    }

    /// The bytes that the primary has written to files and sockets.
    fn written_by_primary(&self) -> usize {
        let counters = fs::read_to_string(format!("/proc/{}/io", self.servers[0].pid())).unwrap();
        counters.lines().find_map(|line| line.strip_prefix("wchar: ")).unwrap().parse().unwrap()
    }

    /// A PUT of random bytes, without the second half of its body.
    fn first_half(&self, seed: u64) -> Vec<u8> {
        let head = format!(
            "PUT /{} HTTP/1.1\r\nConnection: close\r\nContent-Length: {LEN}\r\n\r\n",
            self.fid
        );
        [head.into_bytes(), body(seed, LEN / 2)].concat()
    }

    fn await_half_sent(&self, before: usize) {
        eventually("the first half is sent ahead", LIMIT, || {
            (self.written_by_primary() >= before + LEN / 2).then_some(())
        });
    }

    /// Calls `meanwhile` once the first half has gone to the other replica.
    fn upload(&mut self, seed: u64, meanwhile: impl FnOnce(&mut Self)) {
        let url = self.servers[0].volume_url();
        let first = self.first_half(seed);
        let before = self.written_by_primary();
        let second = std::iter::once_with(|| {
            self.await_half_sent(before);
            meanwhile(self);
            body(seed, LEN).split_off(LEN / 2)
        });
        let response = raw(&url, [first].into_iter().chain(second));
        assert!(response.starts_with("HTTP/1.1 201"), "{response}");
        self.assert_stored(&body(seed, LEN));
    }

    fn assert_stored(&self, data: &[u8]) {
        let urls = copies(&self.master, &self.fid);
        assert_eq!(urls.len(), 2);
        assert!(urls.iter().all(|url| get(url).body == data));
    }
}

#[test]
fn the_data_is_sent_once_and_an_abandoned_upload_of_the_same_fid_leaves_nothing() {
    let mut pair = Pair::start();
    let before = pair.written_by_primary();
    let mut abandoned =
        TcpStream::connect(pair.servers[0].volume_url().replace("http://", "")).unwrap();
    abandoned.write_all(&pair.first_half(1)).unwrap();
    pair.await_half_sent(before);
    let before = pair.written_by_primary();
    pair.upload(2, |_| drop(abandoned));
    // To the replica, to the disk, and to the reader.
    assert_eq!((pair.written_by_primary() - before) / LEN, 3);
}

#[test]
fn a_replica_that_restarts_during_an_upload_gets_the_whole_record() {
    Pair::start().upload(3, |pair| {
        crate::copies::lose(&pair.master, &mut pair.servers[1]);
        pair.servers[1].restart();
        wait_until_whole(&pair.master);
    });
}

#[test]
fn a_large_field_before_the_file_of_a_form_does_not_take_its_place() {
    let pair = Pair::start();
    let part = |parameters: &str, seed| {
        let head = format!("--b\r\nContent-Disposition: form-data; {parameters}\r\n\r\n");
        [head.into_bytes(), body(seed, LEN), b"\r\n".to_vec()].concat()
    };
    let form = [part("name=note", 1), part("name=file; filename=f", 2), b"--b--\r\n".to_vec()];
    let url = format!("{}/{}", pair.servers[0].volume_url(), pair.fid);
    let headers = [("content-type", "multipart/form-data; boundary=b")];
    assert_eq!(send(Method::POST, &url, &headers, form.concat()).status, 201);
    pair.assert_stored(&body(2, LEN));
    assert!(!pair.servers[1].stderr().contains("invalid replicated records"));
}

#[test]
fn a_file_that_may_be_compressed_reaches_the_replica_only_in_its_stored_form() {
    let pair = Pair::start();
    let before = pair.written_by_primary();
    let url = format!("{}/{}", pair.servers[0].volume_url(), pair.fid);
    assert_eq!(send(Method::PUT, &url, &[], text(1, LEN)).status, 201);
    assert!(pair.written_by_primary() - before < LEN);
    pair.assert_stored(&text(1, LEN));
}
