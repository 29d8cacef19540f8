//! Compression beside many clients, and in copies.

use std::thread;

use reqwest::Method;

use super::stored_bytes;
use crate::{
    harness::Server,
    http::{get, send},
    needles::{assign, text},
    s3_client::Caller,
};

#[test]
#[ignore = "scenario"]
fn scenario_text_from_many_clients_at_once_is_compressed() {
    const CLIENTS: usize = 24;
    let server = Server::builder().start();
    let data = text(1, 4 << 20);
    let urls: Vec<String> = (0..CLIENTS).map(|_| assign(&server).url).collect();
    thread::scope(|scope| {
        for url in &urls {
            scope.spawn(|| assert_eq!(send(Method::PUT, url, &[], data.clone()).status, 201));
        }
    });
    let stored = stored_bytes(&server);
    assert!(stored < CLIENTS * data.len() / 2, "{stored}");
    assert!(get(&urls[0]).body == data);
}

#[test]
fn a_copy_takes_over_the_stored_bytes_and_outlives_its_source() {
    let dir = tempfile::tempdir().unwrap();
    let mut server = Server::builder().dir(dir.path()).start();
    let data = text(1, 3 << 20);
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    let etag = caller.put("/bucket/source", data.clone()).header("etag");
    assert!(server.terminate().success());

    // A copy that was decompressed on the way would now be stored plain.
    let server = Server::builder().dir(dir.path()).flag("--compression=off").start();
    let caller = Caller::of(&server);
    let source = [("x-amz-copy-source", "/bucket/source")];
    assert_eq!(caller.send(Method::PUT, "/bucket/copy", &source, Vec::new()).status, 200);
    assert!((1..data.len() / 2).contains(&stored_bytes(&server)));
    assert_eq!(caller.send(Method::DELETE, "/bucket/source", &[], Vec::new()).status, 204);
    let copy = caller.get("/bucket/copy");
    assert!(copy.body == data && copy.header("etag") == etag);
}
