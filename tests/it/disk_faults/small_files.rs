//! Bad sectors under the small files that a start reads. The server starts, or its advice works.

use std::fs;

use serde_json::Value;

use crate::{
    harness::{Server, eventually, free_port},
    health::await_finding,
    needles::Needles,
    several_disks::{Disks, LIMIT, Stored, admin, assert_refused, await_whole},
    strace::{MEDIUM_ERRORS, can_trace, with_unreadable},
};

#[test]
#[ignore = "scenario"]
fn scenario_the_advice_for_an_unreadable_identity_file_brings_the_files_back() {
    if !can_trace() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let port = free_port();
    let builder = || Server::builder().dir(dir.path()).port("volume-port", port);
    let mut server = builder().start();
    let mut needles = Needles::default();
    needles.put(&server, b"kept");
    assert!(server.terminate().success());
    let identity = dir.path().join("dulse.json");
    for error in MEDIUM_ERRORS {
        assert_refused(with_unreadable(builder(), &identity, error), "or move it away");
    }

    fs::rename(&identity, dir.path().join("unreadable")).unwrap();
    server.restart();
    let advice = await_finding(&server, "REPLICA_UNASSIGNED");
    assert!(advice.contains("accept-copy"), "{advice}");
    let words = ["cluster", "accept-copy", &server.volume_address(), "--yes"];
    eventually("the files are accepted", LIMIT, || {
        admin(&server, &words).status.success().then_some(())
    });
    needles.assert_kept(&server);
    needles.put(&server, b"new");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_disk_whose_roster_is_unreadable_stays_in_service() {
    if !can_trace() {
        return;
    }
    let disks = Disks::choose();
    let mut server = disks.server(&[1, 2, 3]).start();
    await_whole(&server, 3);
    assert!(server.terminate().success());
    let roster = disks.dir(2).join("disks.json");
    let server = with_unreadable(disks.server(&[1, 2, 3]), &roster, "ENODATA").start();
    await_whole(&server, 3);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_advice_for_a_lost_identity_file_among_several_disks_keeps_the_only_copies() {
    let disks = Disks::choose();
    let builder = || disks.server(&[1, 2, 3]).flag("--default-replication=000");
    let mut server = builder().start();
    await_whole(&server, 3);
    let stored = Stored::on(&server);
    assert!(server.terminate().success());
    let identity = disks.dir(2).join("dulse.json");
    fs::remove_file(&identity).unwrap();
    let mut server = builder().start();
    let advice = await_finding(&server, "DISK_FAILED");
    assert!(advice.contains("restore it") && !advice.contains("empty it"), "{advice}");
    assert!(server.terminate().success());

    let other = |name| -> Value {
        serde_json::from_slice(&fs::read(disks.dir(1).join(name)).unwrap()).unwrap()
    };
    let mut restored = other("dulse.json");
    restored["server"] = other("disks.json")["disks"][disks.dir(2).to_str().unwrap()].clone();
    fs::write(&identity, restored.to_string()).unwrap();
    let server = builder().start();
    await_whole(&server, 3);
    stored.assert_kept(&server);
}
