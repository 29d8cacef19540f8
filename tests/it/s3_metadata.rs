//! Replacing an object's metadata with a copy onto itself does not write its bytes again.

use std::{fs, path::Path};

use crate::{
    harness::Server,
    needles::body,
    s3_client::{Caller, PART_BYTES, element, s3},
    s3_encryption::SSE_C,
    s3_garbage::await_deleted,
    s3_protocol::store::{Pairs, Store, refused},
};

const SIZE: usize = 2 << 20;
const REPLACE: (&str, &str) = ("x-amz-metadata-directive", "REPLACE");

fn volume_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| volume_bytes(&entry.unwrap().path())).sum(),
        Err(_) if path.extension().is_some_and(|it| it == "dat") => path.metadata().unwrap().len(),
        Err(_) => 0,
    }
}

/// Copies an object onto itself, and returns whether the volumes grew by 1 MiB.
fn rewrites(store: &Store, path: &str, headers: Pairs) -> bool {
    let before = volume_bytes(store.server.dir());
    let headers = [headers, &[("x-amz-copy-source", path)]].concat();
    let result = store.ok(&format!("PUT {path}"), &headers, "").text();
    assert!(result.ends_with("</CopyObjectResult>"), "{result}");
    volume_bytes(store.server.dir()) >= before + (1 << 20)
}

#[test]
#[ignore = "scenario"]
fn scenario_replaced_metadata_costs_no_rewrite_and_survives_the_loss_of_the_catalog() {
    let builder = Server::builder().env("DULSE_S3_GC_GRACE", "1s");
    let mut store = Store::with(builder.env("DULSE_RAFT_SNAPSHOT_ENTRIES", "20"));
    let parts = [body(1, PART_BYTES), body(2, 100)];
    store.caller.put("/bucket/single", parts.concat());
    store.caller.put_parts("/bucket/parts", &parts);
    let objects = ["single", "parts"].map(|key| {
        let path = format!("/bucket/{key}");
        let listed = || store.text(&format!("/bucket?prefix={key}"));
        let before = listed();
        for mtime in 0..=30 {
            assert!(!rewrites(&store, &path, &[REPLACE, ("x-amz-meta-mtime", &mtime.to_string())]));
        }
        assert_eq!(element(&listed(), "ETag"), element(&before, "ETag"));
        let answer = store.caller.get(&path);
        (path, answer.headers)
    });
    let verify = |server: &Server| {
        for (path, headers) in &objects {
            let answer = Caller::of(server).get(path);
            assert!(answer.body == parts.concat());
            assert_eq!(answer.headers["x-amz-meta-mtime"], "30");
            for name in ["etag", "last-modified"] {
                assert_eq!(answer.headers[name], headers[name]);
            }
        }
        let (is_success, output) = s3(server, &["check"]);
        assert!(is_success, "{output}");
    };
    await_deleted(&store.server, 60);
    verify(&store.server);

    store.server.terminate();
    fs::remove_file(store.server.dir().join("master/catalog.redb")).unwrap();
    store.server.restart();
    let (is_success, output) = s3(&store.server, &["rebuild"]);
    assert!(is_success, "{output}");
    verify(&store.server);
}

#[test]
fn conditions_and_directives_apply_as_to_any_copy() {
    let store = Store::start();
    let upload = [("x-amz-acl", "public-read"), ("x-amz-tagging", "a=1"), ("x-amz-meta-old", "1")];
    let put = store.ok("PUT /bucket/a", &upload, &"x".repeat(SIZE));
    for condition in ["if-match", "x-amz-copy-source-if-match"] {
        let headers = [REPLACE, ("x-amz-copy-source", "bucket/a"), (condition, "\"other\"")];
        refused(store.signed("PUT /bucket/a", &headers, ""), 412, "PreconditionFailed");
    }
    let if_match = ("if-match", put.headers["etag"].to_str().unwrap());
    assert!(!rewrites(&store, "/bucket/a", &[REPLACE, if_match, ("content-type", "text/new")]));
    assert_eq!(store.unsigned("GET /bucket/a", &[], "").status, 403);
    assert_eq!(element(&store.text("/bucket/a?tagging"), "Key"), "a");

    let tags = [("x-amz-tagging-directive", "REPLACE"), ("x-amz-tagging", "b=2"), upload[0]];
    assert!(!rewrites(&store, "/bucket/a", &tags));
    assert_eq!(element(&store.text("/bucket/a?tagging"), "Key"), "b");
    let head = store.unsigned("HEAD /bucket/a", &[], "");
    assert_eq!(head.headers["content-type"], "text/new");
    assert_eq!(head.header("x-amz-meta-old"), None);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_new_checksum_encryption_or_version_rewrites_the_object() {
    let store = Store::start();
    for path in ["/bucket/a", "/bucket/b"] {
        store.caller.put(path, body(1, SIZE));
    }
    let checksum = [REPLACE, ("x-amz-checksum-algorithm", "SHA256")];
    assert!(rewrites(&store, "/bucket/a", &checksum));
    assert!(!rewrites(&store, "/bucket/a", &checksum));
    assert!(rewrites(&store, "/bucket/a", &[("x-amz-storage-class", "STANDARD")]));
    assert!(rewrites(&store, "/bucket/a", &[SSE_C, &[REPLACE]].concat()));
    store.enable_versioning();
    assert!(rewrites(&store, "/bucket/b", &[REPLACE]));
}
