//! Damage to a backup is found, and a backup that lacks data does not replace one that has it.

use std::fs;

use crate::{
    backup::commands::{
        assert_failure, assert_intact, back_up, copy_of, fails, find, flip, store_cat, verify,
    },
    harness::Server,
    scrubs::damage,
};

#[test]
fn a_flipped_bit_or_a_missing_file_is_found_offline() {
    let server = Server::builder().start();
    store_cat(&server, b"the cat's bytes");
    let dir = back_up(&server);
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
    for name in ["catalog.jsonl", dat.file_name().unwrap().to_str().unwrap()] {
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
    let dir = back_up(&server);
    root.put("/photos/cat", "second cat".into());
    damage(&server, b"second cat");
    fails(&server, "cluster backup", dir.path(), "the previous backup is kept");
    assert_intact(dir.path());
    fails(&server, "cluster backup --allow-missing", dir.path(), "1 of 1 needles");
    assert_failure(verify(dir.path()), "1 of 1 needles");
}
