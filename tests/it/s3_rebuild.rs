//! A lost or outdated catalog loses no object: its needles wait in quarantine for a rebuild.

use std::{fs, ops::Range, process::Command, thread, time::Duration};

use reqwest::Method;

use crate::{
    harness::{Server, eventually, run},
    http::get,
    needles::any_content,
    s3_client::{Caller, s3},
};

const LIMIT: Duration = Duration::from_secs(60);

/// Starts a server with 20 objects, only some of which have reached the catalog's file.
fn start() -> (Server, Caller) {
    let server = Server::builder()
        .env("DULSE_S3_GC_GRACE", "1s")
        .env("DULSE_RAFT_SNAPSHOT_ENTRIES", "20")
        .start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    put(&caller, 0..20);
    (server, caller)
}

fn put(caller: &Caller, keys: Range<u64>) {
    keys.for_each(|key| drop(caller.put(&format!("/bucket/{key}"), any_content(key, 5_000))));
}

#[track_caller]
fn succeeds(server: &Server, command: &[&str]) -> String {
    let (is_success, output) = s3(server, command);
    assert!(is_success, "{command:?}: {output}");
    output
}

/// Asserts that the objects are intact after several grace periods of the garbage collector.
fn assert_present(server: &Server, keys: Range<u64>) {
    thread::sleep(Duration::from_secs(3));
    let caller = Caller::of(server);
    for key in keys {
        assert_eq!(caller.get(&format!("/bucket/{key}")).body, any_content(key, 5_000), "{key}");
    }
    succeeds(server, &["check"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_every_object_returns_after_the_catalog_file_is_removed() {
    let (mut server, caller) = start();
    put(&caller, 20..100);
    caller.send(Method::PUT, "/bucket/once-public", &[("x-amz-acl", "public-read")], Vec::new());
    caller.send(Method::PUT, "/bucket/once-public?acl", &[("x-amz-acl", "private")], Vec::new());
    server.terminate();
    fs::remove_file(server.dir().join("master/catalog.redb")).unwrap();
    server.restart();
    let refused = caller.get("/bucket/0").text();
    assert!(refused.contains("dulse s3 rebuild"), "{refused}");

    assert!(succeeds(&server, &["rebuild"]).contains("review them before the next backup"));
    assert_present(&server, 0..100);
    assert_eq!(get(&format!("{}/bucket/once-public", server.s3_url())).status, 403);
}

#[test]
fn every_object_returns_after_an_old_master_directory_is_put_back() {
    let (mut server, caller) = start();
    // The first batch of a run lasts for these few uploads, however long they take.
    server.terminate();
    server.restart();
    caller.put("/bucket/changed", b"old".to_vec());
    let master = server.dir().join("master");
    let scratch = tempfile::tempdir().unwrap();
    // Frozen, not stopped, so that the copy has the batches that later uploads use.
    server.signal(rustix::process::Signal::STOP);
    assert!(run(Command::new("cp").arg("-r").arg(&master).arg(scratch.path())).status.success());
    server.signal(rustix::process::Signal::CONT);
    put(&caller, 20..25);
    caller.put("/bucket/changed", b"new".to_vec());
    crate::s3_garbage::await_deleted(&server, 1);
    server.terminate();
    fs::remove_dir_all(&master).unwrap();
    fs::rename(scratch.path().join("master"), &master).unwrap();
    server.restart();

    eventually("the newer needles are in quarantine", LIMIT, || {
        (s3(&server, &["purge"]).1.matches("quarantined: ").count() == 6).then_some(())
    });
    let (is_success, rebuilt) = s3(&server, &["rebuild"]);
    assert!(!is_success && rebuilt.contains("lack their data"), "{rebuilt}");
    assert!(
        rebuilt.contains("5 objects were restored") && rebuilt.contains("bucket/changed"),
        "{rebuilt}"
    );
    assert!(!s3(&server, &["purge", "--yes"]).0, "the only copy is in quarantine");
    succeeds(&server, &["rebuild", "--replace"]);
    succeeds(&server, &["purge", "--yes"]);
    assert_present(&server, 0..25);
    assert_eq!(caller.get("/bucket/changed").body, b"new");
    assert!(succeeds(&server, &["purge"]).contains("the quarantine is empty"));
}
