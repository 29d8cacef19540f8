//! Garbage collection in a running server: what it deletes, and what it waits for.

use std::{
    io::{Read, Write},
    net::TcpStream,
    time::Duration,
};

use reqwest::Method;

use crate::{
    harness::{Server, eventually},
    http::get,
    s3_client::Caller,
};

const LIMIT: Duration = Duration::from_secs(60);
/// The size of three needles, which exceeds the socket buffers.
const OBJECT_BYTES: usize = 17 << 20;

pub fn await_deleted(server: &Server, at_least: u64) -> u64 {
    eventually("needles are collected", LIMIT, || {
        let metrics = get(&format!("{}/metrics", server.master_url())).text();
        let count = metrics
            .lines()
            .find_map(|line| line.strip_prefix("dulse_s3_gc_deleted_needles_total "));
        count?.parse().ok().filter(|count| *count >= at_least)
    })
}

#[test]
fn a_download_completes_although_its_object_was_overwritten_a_grace_period_ago() {
    let server = Server::builder().env("DULSE_S3_GC_GRACE", "3s").start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    caller.send(
        Method::PUT,
        "/bucket/a",
        &[("x-amz-acl", "public-read")],
        vec![0xff; OBJECT_BYTES],
    );
    let mut download = TcpStream::connect(&caller.host).unwrap();
    download.write_all(b"GET /bucket/a HTTP/1.1\r\nHost: s3\r\nConnection: close\r\n\r\n").unwrap();
    download.read_exact(&mut [0]).unwrap();

    // The collector deletes a needle that was released later, and skips the download's.
    caller.put("/bucket/a", b"second".to_vec());
    caller.put("/bucket/a", b"third".to_vec());
    assert_eq!(await_deleted(&server, 1), 1);
    let mut received = Vec::new();
    download.read_to_end(&mut received).unwrap();
    assert!(received.ends_with(&vec![0xff; OBJECT_BYTES]), "{} bytes", received.len());
    assert_eq!(await_deleted(&server, 4), 4);
}
