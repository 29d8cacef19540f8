//! The start of a standalone S3 gateway.

use std::time::Duration;

use reqwest::Method;

use crate::{
    harness::{Server, eventually, free_port, process},
    s3_client::Caller,
};

const LIMIT: Duration = Duration::from_secs(30);

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_gateway_waits_for_a_master_with_its_own_cluster_port() {
    let mut server = Server::builder().start();
    let mut caller = Caller::of(&server);
    let port = free_port();
    caller.put("/photos", Vec::new());
    caller.host = format!("127.0.0.1:{port}");
    let master = format!("--master={}", server.master_address());
    assert!(server.terminate().success());
    let args = vec!["s3".to_owned(), master, format!("--s3-port={port}")];
    let mut gateway = process(tempfile::tempdir().unwrap(), args, Vec::new());
    gateway.spawn();
    eventually("a warning", LIMIT, || {
        gateway.stderr().contains("waiting for a master").then_some(())
    });
    server.restart();
    gateway.await_ready();
    eventually("an upload", LIMIT, || {
        (caller.send(Method::PUT, "/photos/a", &[], vec![7; 100_000]).status == 200).then_some(())
    });
    assert!(caller.get("/photos/a").body == [7; 100_000]);
}
