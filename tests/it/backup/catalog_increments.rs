//! A repeated backup copies only the catalog's changes, and still notices every needle that it lacks.

use std::{fs, path::Path, time::Duration};

use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    backup::commands::{
        administer, assert_failure, assert_intact, at, back_up, back_up_without_generations,
        call_master, command, copy_of, fails, flip, store_cat, succeeds, verify, volume_with,
    },
    harness::{Role, Server, eventually, run},
    s3_client::Caller,
};

const FULL_COPY: &str = "the whole S3 catalog is copied again";

/// Starts and backs up a server whose catalog is large enough for its increments to stay separate.
fn backed_up() -> (Server, Caller, TempDir) {
    let server = Server::builder().flag("--s3-gc-grace=1s").start();
    let root = store_cat(&server, b"first cat");
    for number in 0..20 {
        root.put(&format!("/photos/{}{number}", "long".repeat(200)), "other".into());
    }
    root.put("/photos/dog", "woof".into());
    let dir = back_up_without_generations(&server);
    (server, root, dir)
}

fn copies_everything(server: &Server, dir: &Path) -> bool {
    let output = run(command(server, "backup create").arg(dir));
    assert!(output.status.success(), "{output:?}");
    assert_intact(dir);
    String::from_utf8_lossy(&output.stderr).contains(FULL_COPY)
}

#[test]
fn increments_restore_and_leave_the_base_alone() {
    let (server, root, dir) = backed_up();
    let read = |name| fs::read(dir.path().join(name)).unwrap();
    let base = read("catalog.jsonl");
    root.put("/photos/cat", "second cat".into());
    assert!(!copies_everything(&server, dir.path()));
    assert_eq!(root.send(Method::DELETE, "/photos/dog", &[], Vec::new()).status, 204);
    assert!(!copies_everything(&server, dir.path()));
    let manifest: Value = serde_json::from_slice(&read("backup.json")).unwrap();
    assert!(read("catalog.jsonl") == base && manifest["format"] == 7);
    assert_eq!(manifest["backup"]["catalog"]["references"], 21);

    let restored = Server::builder().start();
    succeeds(&restored, "backup restore-cluster", dir.path());
    assert_eq!(at(&restored, &root).get("/photos/cat").text(), "second cat");
    assert_eq!(at(&restored, &root).get("/photos/dog").status, 404);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_loss_of_a_needle_whose_row_is_unchanged_does_not_reach_the_backup() {
    let (server, _, dir) = backed_up();
    let index = fs::read_to_string(dir.path().join("references.jsonl")).unwrap();
    let (needle, cookies): (String, String) =
        serde_json::from_str(index.lines().next().unwrap()).unwrap();
    let [cookie] = serde_json::from_str::<[u32; 1]>(&cookies).unwrap();
    let (volume, key) = needle.split_once(',').unwrap();
    let fid = format!("{},{key}{cookie:08x}", u32::from_str_radix(volume, 16).unwrap());
    // As if a wrong catalog had released it.
    let entry = format!("x{:015}\0wrong", 1);
    let garbage = json!({"needles": [fid]}).to_string();
    call_master(
        &server,
        "/leader/catalog/commit",
        &json!({"expect": [], "rows": [[entry, garbage]]}),
    );
    eventually("its deletion", Duration::from_secs(60), || {
        call_master(&server, "/leader/catalog/rows", &json!([entry]))[0].is_null().then_some(())
    });
    for words in [
        "backup create".to_owned(),
        format!("backup create --accept {}", volume_with(dir.path(), b"first cat")),
    ] {
        fails(&server, &words, dir.path(), "1 of 22 needles");
        assert_intact(dir.path());
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_copy_that_cannot_be_continued_is_replaced() {
    let (server, root, dir) = backed_up();
    let older = copy_of(dir.path());
    root.put("/photos/hedgehog", "snuffle".into());
    assert!(!copies_everything(&server, dir.path()));
    flip(&(dir.path().join("catalog.1.jsonl"), 3));
    assert_failure(verify(dir.path()), "catalog.1.jsonl: checksum mismatch");
    assert!(copies_everything(&server, dir.path()));
    assert!(!copies_everything(&server, dir.path()));
    administer(&server, "s3 rebuild");
    assert!(copies_everything(&server, dir.path()));
    assert!(!dir.path().join("catalog.1.jsonl").exists());
    assert!(copies_everything(&server, older.path()));
}

#[test]
#[ignore = "scenario"]
fn scenario_the_log_does_not_grow_in_a_cluster_without_a_gateway() {
    let master = Server::builder().role(Role::Master).start();
    let dir = back_up(&master);
    let scan = json!({"from": "#changes/", "to": "#changes0", "limit": 100});
    let records_after_a_run = || {
        succeeds(&master, "backup create", dir.path());
        call_master(&master, "/leader/catalog/scan", &scan)["items"].as_array().unwrap().len()
    };
    let counts = [(); 3].map(|()| records_after_a_run());
    assert_eq!(counts[1], counts[2], "{counts:?}");
}
