//! Backups of every format restore, and one of format 1 is continued in place.
//!
//! Each fixture holds the object `/photos/cat`, uploaded as `meow` with a public ACL and then made private.
//! Format 1 was written by dfcfa25. Format 3 ends with the unpublished records of a killed run. Format 4 has
//! a collection that was deleted. Format 5 has that change of the ACL in an increment. Format 6 is that change too, after
//! a generation with the public ACL and a collection that was then pruned, and one that was forgotten.
//! Format 7 has the compressed object `/photos/lines` too.

use std::{fs, path::Path};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    backup::commands::{
        administer, assert_failure, assert_intact, at, back_up, call_master, copy_of, fails,
        give_up_history, store_cat, succeeds, verify,
    },
    backup::generations::states,
    harness::Server,
    http::get,
    s3_client::Caller,
};

fn fixture(format: u32) -> TempDir {
    copy_of(
        &Path::new(env!("CARGO_MANIFEST_DIR"))
            .join(format!("tests/fixtures/backup-format-{format}")),
    )
}

fn edit_manifest(dir: &Path, edit: impl FnOnce(&mut Value)) {
    let path = dir.join("backup.json");
    let mut manifest = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    edit(&mut manifest);
    fs::write(path, manifest.to_string()).unwrap();
}

#[test]
fn a_backup_of_format_1_restores_and_is_continued() {
    let dir = fixture(1);
    let copy = fixture(1);
    assert_intact(dir.path());
    let in_place = Server::builder().dir(copy.path()).start();
    let uploaded = Server::builder().start();
    assert!(in_place.stderr().contains("no S3 catalog"));
    fails(&uploaded, "backup restore-cluster", dir.path(), "no S3 catalog");
    for server in [&in_place, &uploaded] {
        administer(server, "s3 rebuild");
        assert_eq!(Caller::of(server).get("/photos/cat").text(), "meow");
    }
    // This cluster stands in for the one that the fixture is a backup of.
    let cluster = call_master(&in_place, "/admin/inventory", &json!(null))["cluster"].take();
    edit_manifest(dir.path(), |manifest| manifest["cluster"] = cluster);
    succeeds(&in_place, "backup create --keep-last=2", dir.path());
    assert_intact(dir.path());
    assert_eq!(states(dir.path()), "1 incomplete, 2 complete");
    give_up_history(dir.path());
    let restored = Server::builder().dir(dir.path()).start();
    assert_eq!(at(&restored, &Caller::of(&in_place)).get("/photos/cat").text(), "meow");
}

#[test]
fn a_backup_of_format_2_restores_once() {
    restores_once(2);
}

#[test]
fn a_backup_of_format_3_restores_once() {
    restores_once(3);
}

#[test]
fn a_backup_of_format_4_restores_once() {
    restores_once(4);
    let dir = fixture(4);
    let server = Server::builder().start();
    assert!(
        succeeds(&server, "backup restore-cluster", dir.path()).contains("leaves out 1 volume")
    );
}

#[test]
fn a_backup_of_format_5_restores_once() {
    restores_once(5);
}

#[test]
fn a_backup_of_format_6_restores_once_and_has_its_older_generation() {
    restores_once(6);
    let dir = fixture(6);
    assert_eq!(states(dir.path()), "1 complete, 3 complete");
    let server = Server::builder().start();
    let restored = succeeds(&server, "backup restore-cluster --at=1", dir.path());
    assert!(restored.contains("with 2 volumes"), "{restored}");
    assert_eq!(get(&format!("{}/photos/cat", server.s3_url())).text(), "meow");
}

#[test]
fn a_backup_of_format_7_restores_once_with_its_compressed_object() {
    restores_once(7);
    let dir = fixture(7);
    let server = Server::builder().start();
    succeeds(&server, "restore s3://photos --from", dir.path());
    let lines = Caller::of(&server).get("/photos/lines");
    assert!(lines.body == b"eleven byte".repeat(100_000));
    assert_eq!(lines.header("content-encoding"), None);
}

#[test]
fn a_backup_of_format_2_gets_cursors_without_being_copied_again() {
    let server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    let dir = back_up(&server);
    edit_manifest(dir.path(), |manifest| {
        manifest["format"] = json!(2);
        manifest["backup"].as_object_mut().unwrap().remove("cursors").unwrap();
        manifest["backup"].as_object_mut().unwrap().remove("decisions").unwrap();
        manifest["crc32c"] = json!(crc32c::crc32c(manifest["backup"].to_string().as_bytes()));
    });
    let continued = succeeds(&server, "backup create --keep-last=3", dir.path());
    assert!(continued.contains(" 0 of them copied"), "{continued}");
    let dat = fs::File::open(dir.path().join("s3_1.dat")).unwrap();
    let before = dat.metadata().unwrap().len();
    root.put("/photos/dog", "woof".into());
    succeeds(&server, "backup create", dir.path());
    assert!(dat.metadata().unwrap().len() > before);
    assert_eq!(states(dir.path()), "1 complete, 2 complete, 3 complete");
    assert_intact(dir.path());
}

fn restores_once(format: u32) {
    assert_intact(fixture(format).path());
    let dir = fixture(format);
    if format == 6 {
        give_up_history(dir.path());
    }
    let mut server = Server::builder().dir(dir.path()).start();
    let root = Caller::of(&server);
    assert!(
        fs::read_to_string(dir.path().join("catalog.jsonl")).unwrap().contains(&root.secret_key)
    );
    assert_eq!(root.get("/photos/cat").text(), "meow");
    assert_eq!(get(&format!("{}/photos/cat", server.s3_url())).status, 403);
    root.put("/photos/cat", "newer".into());
    server.kill9();
    // As if the first start had died just before its last step.
    fs::rename(dir.path().join("backup.restored.json"), dir.path().join("backup.json")).unwrap();
    server.restart();
    assert_eq!(root.get("/photos/cat").text(), "newer");
}

#[test]
fn a_backup_of_a_higher_feature_level_or_format_is_refused() {
    let dir = fixture(2);
    edit_manifest(dir.path(), |manifest| {
        manifest["backup"]["settings"]["feature_level"] = json!(99);
        manifest["crc32c"] = json!(crc32c::crc32c(manifest["backup"].to_string().as_bytes()));
    });
    fails(
        &Server::builder().start(),
        "backup restore-cluster",
        dir.path(),
        "needs feature level 99",
    );
    edit_manifest(dir.path(), |manifest| manifest["format"] = json!(8));
    assert_failure(verify(dir.path()), "format 8 is unknown");
    assert_failure(Server::builder().dir(dir.path()).run_to_exit(), "format 8 is unknown");
}
