//! A backup run that does not finish leaves the previous backup restorable.

use std::{fs, path::Path};

use serde_json::json;

use crate::{
    backup::commands::{
        Background, assert_failure, assert_intact, at, await_file, back_up, call_master,
        copy_of_latest, store_cat, succeeds, verify,
    },
    harness::Server,
    needles::{Needles, body, try_assign},
    s3_client::Caller,
    test_database::{catalog_url, sql},
};

fn slow_server() -> Server {
    Server::builder().flag("--repair-rate=1MB").start()
}

/// Adds a volume that takes two seconds to copy.
fn add_ballast(server: &Server) {
    Needles::default().put(server, &body(7, 2 << 20));
}

fn cat_in(backup: &Path, root: &Caller) -> String {
    let copy = copy_of_latest(backup);
    let server = Server::builder().dir(copy.path()).start();
    assert_intact(backup);
    at(&server, root).get("/photos/cat").text()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_killed_run_leaves_the_previous_backup_and_the_next_run_reuses_what_it_copied() {
    let server = slow_server();
    let root = store_cat(&server, b"first cat");
    let dir = back_up(&server);
    root.put("/photos/cat", "second cat".into());
    // A new volume, which is staged before the ballast's.
    let staged = try_assign(&server, "collection=new").ok().unwrap();
    add_ballast(&server);
    let changed = super::volume_of(&staged.fid);
    let backup = Background::start(&server, "backup create", dir.path());
    await_file(&dir.path().join(format!("backup.next/{changed}.receipt")));
    drop(backup);
    assert_eq!(cat_in(dir.path(), &root), "first cat");
    let written = |stage: &str| {
        dir.path()
            .join(format!("{stage}/new_{changed}.dat"))
            .metadata()
            .unwrap()
            .modified()
            .unwrap()
    };
    let staged = written("backup.next");
    succeeds(&server, "backup create", dir.path());
    assert_eq!(written("."), staged);
    assert_eq!(cat_in(dir.path(), &root), "second cat");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_run_that_dies_after_publishing_is_completed_by_whoever_opens_the_directory() {
    let server = Server::builder().start();
    let root = store_cat(&server, b"first cat");
    let dir = back_up(&server);
    root.put("/photos/cat", "second cat".into());
    let staging = dir.path().join("backup.next");
    succeeds(&server, "backup create", &staging);
    fs::rename(staging.join("catalog.jsonl"), dir.path().join("catalog.jsonl")).unwrap();
    assert_eq!(cat_in(dir.path(), &root), "second cat");
}

#[test]
fn a_first_run_that_is_killed_does_not_pass_for_a_backup() {
    let server = slow_server();
    let dir = tempfile::tempdir().unwrap();
    add_ballast(&server);
    drop(Background::copying(&server, dir.path()));
    assert_failure(verify(dir.path()), "no finished backup");
    assert_failure(Server::builder().dir(dir.path()).run_to_exit(), "no finished backup");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_run_that_loses_its_hold_is_not_published() {
    let server = slow_server();
    let root = store_cat(&server, b"first cat");
    let dir = back_up(&server);
    root.put("/photos/cat", "second cat".into());
    add_ballast(&server);
    let backup = Background::copying(&server, dir.path());
    // As the collector does when a hold expires.
    if let Some(url) = catalog_url(&server) {
        sql(&url, "DELETE FROM dulse_rows WHERE key >= 'h' AND key < 'i'");
    } else {
        let holds = call_master(
            &server,
            "/leader/catalog/scan",
            &json!({"from": "h", "to": "i", "limit": 1}),
        );
        let removal = json!({"expect": [], "rows": [[holds["items"][0]["Row"][0], null]]});
        call_master(&server, "/leader/catalog/commit", &removal);
    }
    assert_failure(backup.wait(), "lost its hold");
    assert_eq!(cat_in(dir.path(), &root), "first cat");
}
