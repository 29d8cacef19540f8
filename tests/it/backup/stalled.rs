//! A destination that hangs shows in the status, and a short hang does not fail its run.

use std::fs;

use crate::{
    backup::commands::{Background, assert_intact, store_cat, succeeds},
    compat::release_stores::ask,
    copies::LIMIT,
    disk_identity::mount::{Frozen, Mount},
    harness::{Server, eventually},
    needles::{Needles, body},
    s3_garbage::await_deleted,
};

#[test]
#[ignore = "scenario"]
fn scenario_garbage_that_a_hung_backup_holds_is_reported_and_the_run_survives_a_short_hang() {
    let scratch = tempfile::tempdir().unwrap();
    let point = scratch.path().join("disk");
    let Some(_mount) = Mount::ext4(&point) else { return };
    let server = Server::builder().flag("--repair-rate=1MB").flag("--s3-gc-grace=1s").start();
    let dir = point.join("dulse");
    // A first run would copy the volume before it pauses garbage collection.
    succeeds(&server, "backup create", &dir);
    Needles::default().put(&server, &body(7, 6 << 20));
    let backup = Background::copying(&server, &dir);
    eventually("the large volume is being written", LIMIT, || {
        let mut files = fs::read_dir(dir.join("backup.next/.dulse-part-volume")).ok()?.flatten();
        files.find(|file| file.metadata().is_ok_and(|it| it.len() > 1_000))
    });
    let frozen = Frozen::at(&point);

    store_cat(&server, b"first cat").put("/photos/cat", "second cat".into());
    let health = eventually("the pause is reported", LIMIT, || {
        let health = ask(&server, "/cluster/health");
        let is_reported =
            health["notices"].as_array()?.iter().any(|it| it["code"] == "S3_GC_PAUSED");
        is_reported.then_some(health)
    });
    assert_eq!(health["s3"]["gc_backlog"], 1, "{health}");
    assert!(!health["findings"].to_string().contains("S3_GC_BACKLOG"), "{health}");

    drop(frozen);
    let output = backup.wait();
    assert!(output.status.success(), "{output:?}");
    assert_intact(&dir);
    await_deleted(&server, 1);
}
