//! Damage to a backup is found, and a backup that lacks data does not replace one that has it.

use std::fs;

use reqwest::Method;

use crate::{
    backup::commands::{
        administer, assert_failure, assert_intact, back_up, back_up_without_generations, copy_of,
        fails, find, flip, store_cat, succeeds, verify, volume_with,
    },
    harness::Server,
    http::send,
    needles::{Needles, assign},
    scrubs::damage,
};

#[test]
fn a_flipped_bit_or_a_missing_file_is_found_offline() {
    let server = Server::builder().start();
    store_cat(&server, b"the cat's bytes");
    let dir = back_up_without_generations(&server);
    drop(server);
    let (dat, _) = find(dir.path(), b"the cat's bytes");
    for (place, message) in [
        (find(dir.path(), b"the cat's bytes"), "1 of 1 needles"),
        ((dat.clone(), 1), ".dat: checksum mismatch"),
        ((dat.with_extension("idx"), 3), ".idx: checksum mismatch"),
        (find(dir.path(), b"secret_key"), "catalog.jsonl: checksum mismatch"),
        (find(dir.path(), b"started_ms"), "backup.json: checksum mismatch"),
    ] {
        flip(&place);
        assert_failure(verify(dir.path()), message);
        flip(&place);
    }
    assert_intact(dir.path());
    for name in ["backup.json", "catalog.jsonl", dat.file_name().unwrap().to_str().unwrap()] {
        let copy = copy_of(dir.path());
        fs::remove_file(copy.path().join(name)).unwrap();
        assert_failure(verify(copy.path()), name);
        assert_failure(Server::builder().dir(copy.path()).run_to_exit(), name);
    }
}

#[test]
fn a_run_that_lacks_a_referenced_needle_is_published_only_on_request() {
    let server = Server::builder().start();
    let root = store_cat(&server, b"first cat");
    let dir = back_up_without_generations(&server);
    root.put("/photos/cat", "second cat".into());
    damage(&server, b"second cat");
    fails(&server, "backup create", dir.path(), "the previous backup is kept");
    assert_intact(dir.path());
    fails(&server, "backup create --may-lose", dir.path(), "1 of 1 needles");
    assert_failure(verify(dir.path()), "1 of 1 needles");
}

#[test]
fn corrupt_metadata_does_not_replace_its_intact_backup() {
    let server = Server::builder().start();
    let headers = [("seaweed-owner", "the only record of it")];
    assert_eq!(send(Method::PUT, &assign(&server).url, &headers, "data".into()).status, 201);
    let dir = back_up(&server);
    Needles::default().put(&server, b"changes the volume");
    damage(&server, headers[0].1.as_bytes());
    let output = succeeds(&server, "backup create --accept 1", dir.path());
    assert!(output.contains("the backup keeps its own copy"), "{output}");
    assert_eq!(volume_with(dir.path(), headers[0].1.as_bytes()).to_string(), "1");
}

#[test]
#[ignore = "scenario"]
fn scenario_the_last_copy_of_a_volume_is_not_dropped_for_a_missing_index() {
    let server = Server::builder().start();
    Needles::default().put(&server, b"only in the backup");
    let dir = back_up(&server);
    let volume = volume_with(dir.path(), b"only in the backup");
    administer(&server, &format!("volume delete {volume} --yes"));
    fs::remove_file(dir.path().join(format!("{volume}.idx"))).unwrap();
    fails(&server, "backup create", dir.path(), "to a safe place");
    fs::remove_file(dir.path().join(format!("{volume}.dat"))).unwrap();
    succeeds(&server, "backup create", dir.path());
}
