//! Ranges of large needles: their block checksums, and what corruption costs.

use std::{fs, io::Read, os::unix::fs::FileExt};

use flate2::{Compression, read::GzEncoder};
use reqwest::Method;

use crate::{
    compression::browsers::{BROWSER, decoded},
    harness::{Role, Server},
    http::{self, Answer, send},
    needles::{Assigned, assign, body, text},
};

const LEN: usize = (3 << 20) + 5;
/// The offset of the first needle's data, after the superblock and the record's head.
const DATA_START: usize = 8 + 20;

/// Flips a bit in the file of the fid's volume.
fn flip(server: &Server, fid: &str, offset: usize) {
    let path = server.dir().join(format!("{}.dat", fid.split_once(',').unwrap().0));
    let file = fs::OpenOptions::new().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset as u64).unwrap();
    file.write_all_at(&[byte[0] ^ (1 << (offset % 8))], offset as u64).unwrap();
}

/// Reads a range. `None` if the response is cut short.
fn range(url: &str, start: usize, end: usize) -> Option<Answer> {
    let range = format!("bytes={start}-{}", end - 1);
    http::attempt(Method::GET, url, &[("range", &range)], Vec::new()).ok()
}

#[test]
fn a_range_needs_only_its_own_blocks_and_verifies_them_every_time() {
    let server = Server::builder().start();
    let data = body(1, LEN);
    let target = assign(&server);
    assert_eq!(send(Method::PUT, &target.url, &[], data.clone()).status, 201);
    flip(&server, &target.fid, DATA_START + 2_000_000);
    for (start, end) in [(0, 1), (32_767, 1_900_000), (2_100_000, LEN)] {
        let part = range(&target.url, start, end).unwrap();
        assert!(part.status == 206 && part.body == data[start..end], "{start}: {}", part.status);
    }
    range(&target.url, 2_000_000, 2_000_001).unwrap().error(500, "corrupt");
}

#[test]
fn block_checksums_are_invisible_to_clients() {
    let server = Server::builder().start();
    let data = body(1, 8 << 20);
    let target = assign(&server);
    let headers = [("seaweed-color", "red")];
    assert_eq!(send(Method::PUT, &target.url, &headers, data.clone()).status, 201);
    assert_eq!(send(Method::PUT, &target.url, &headers, data).status, 204);
    let part = range(&target.url, 0, 1).unwrap();
    assert_eq!(part.header("color").as_deref(), Some("red"));
    assert!(!format!("{:?}", part.headers).contains("blocks"));
}

/// Uploads to two replicas, and corrupts a byte of the data in one. Returns the servers, and the URL
/// of that replica.
fn corrupt_replica(
    query: &str,
    headers: &[(&str, &str)],
    data: &[u8],
    at: usize,
) -> ([Server; 3], String) {
    let master = Server::builder().role(Role::Master).flag("--default-replication=001").start();
    let [corrupt, intact] = [(); 2].map(|()| master.volume_server().start());
    let Assigned { fid, url } = assign(&master);
    assert_eq!(send(Method::PUT, &format!("{url}{query}"), headers, data.to_vec()).status, 201);
    let urls = [&corrupt, &intact].map(|server| format!("{}/{fid}", server.volume_url()));
    for url in &urls {
        assert_eq!(http::get(&format!("{url}?cm=false")).status, 200);
    }
    flip(&corrupt, &fid, DATA_START + at);
    ([master, corrupt, intact], urls[0].clone())
}

#[test]
fn a_download_continues_from_another_replica_where_its_own_is_corrupt() {
    let data = body(1, LEN);
    let (_servers, url) = corrupt_replica("", &[], &data, 2_000_000);
    assert!(http::get(&url).body == data);
}

#[test]
fn the_download_of_a_compressed_file_continues_from_another_replica() {
    // It is stored in more than a megabyte, so the first blocks are sent before the corrupt one is read.
    let data = text(1, 12 << 20);
    let (_servers, url) = corrupt_replica("", &[], &data, 1_500_000);
    assert!(http::get(&url).body == data);
    let (_servers, url) = corrupt_replica("", &[("content-type", "text/plain")], &data, 1_500_000);
    let zipped = send(Method::GET, &url, &BROWSER, Vec::new());
    assert!(zipped.body.len() < data.len() && decoded(&zipped) == data);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_corrupt_gzip_file_is_decompressed_from_another_replica_even_if_its_magic_number_is_hit()
 {
    let data = body(1, LEN);
    let mut zipped = Vec::new();
    GzEncoder::new(&data[..], Compression::none()).read_to_end(&mut zipped).unwrap();
    for at in [0, 2_000_000] {
        let (_servers, url) = corrupt_replica("", &[("content-encoding", "gzip")], &zipped, at);
        let part = range(&url, 1 << 20, (1 << 20) + 100).unwrap();
        assert!(
            part.status == 206 && part.body == data[1 << 20..][..100],
            "byte {at}: {}",
            part.status
        );
    }
}

#[test]
fn a_long_corrupt_manifest_is_read_from_another_replica() {
    let mut manifest = br#"{"chunks":[]}"#.to_vec();
    manifest.resize(1 << 20, b' ');
    let (_servers, url) = corrupt_replica("?cm=true", &[], &manifest, 500_000);
    let answer = http::get(&url);
    assert_eq!((answer.status, answer.text()), (200, String::new()));
}
