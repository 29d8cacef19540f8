//! `--s3-buckets`, `--s3-domain` and `--s3-access-log`.

use std::time::Duration;

use reqwest::Method;

use super::root_key::caller;
use crate::{
    harness::{Server, eventually},
    http::send,
    s3_client::{Caller, elements},
};

#[test]
fn buckets_exist_when_the_server_is_ready_and_keep_their_objects() {
    let builder = Server::builder().env("MINIO_ROOT_USER", "a").env("MINIO_ROOT_PASSWORD", "b");
    let mut server = builder.flag("--s3-only").flag("--s3-buckets=one, two,one,").start();
    let root = caller(&server, "a", "b");
    assert_eq!(elements(&root.get("/").text(), "Name"), ["one", "two"]);
    root.put("/two/key", b"kept".to_vec());
    assert!(server.terminate().success());
    server.restart();
    assert_eq!(root.get("/two/key").text(), "kept");
}

#[test]
fn a_domain_routes_to_its_bucket_and_requests_are_logged() {
    let builder = Server::builder().flag("--s3-domain=a.test, *.S3.Example");
    let server = builder.flag("--s3-buckets=one").flag("--s3-access-log=-").start();
    let public = [("x-amz-acl", "public-read")];
    Caller::of(&server).send(Method::PUT, "/one/a.txt", &public, b"found".to_vec());
    let url = format!("{}/a.txt", server.s3_url());
    assert_eq!(send(Method::GET, &url, &[("host", "one.s3.example")], Vec::new()).text(), "found");
    eventually("a log line", Duration::from_secs(20), || {
        server.stdout().contains("GetObject").then_some(())
    });
}

#[test]
fn invalid_values_are_refused_by_the_name_of_their_flag() {
    for (flag, value) in [
        ("--s3-buckets", "good,Not_Good"),
        ("--s3-domain", "http://a.test:9000"),
        ("--s3-domain", "127.0.0.1"),
        ("--s3-access-log", "/dev/null/log"),
    ] {
        let output = Server::builder().flag(format!("{flag}={value}")).run_to_exit();
        let text = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{text}");
        assert!(text.contains(flag) && !text.contains("unexpected"), "{text}");
    }
}
