//! Every role notices a disk that hangs. The disk stays frozen until the uploads are done, so none has waited for it.

use std::path::{Path, PathBuf};

use reqwest::Method;
use rustix::process::Signal;
use tempfile::TempDir;

use super::mount::{Frozen, Mount};
use crate::{
    deaths::uploads::{grow, submit_and_read},
    harness::{Role, Server, eventually},
    health::{await_finding, await_healthy, health},
    http::{get, send},
    masters::{Addresses, ready, try_submit},
    needles::{Needles, assign, body},
    several_disks::LIMIT,
};

struct Disk {
    dir: PathBuf,
    _mount: Mount,
    _scratch: TempDir,
}

impl Disk {
    fn new() -> Option<Self> {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("freezable");
        Some(Self { _mount: Mount::ext4(&dir)?, dir, _scratch: scratch })
    }
}

#[track_caller]
fn assert_names(message: &str, dir: &Path) {
    assert!(message.contains(dir.to_str().unwrap()), "{message}");
}

/// The body of `/readyz`, once it has this status.
fn await_readiness(url: &str, status: u16) -> String {
    let probe = || Some(get(&format!("{url}/readyz"))).filter(|it| it.status == status);
    eventually(&format!("/readyz is {status}"), LIMIT, probe).text()
}

/// The only volume has a replica on the disk, so every upload goes there first.
fn upload_beside_hung_member(primary: usize) {
    let Some(disk) = Disk::new() else { return };
    let master = Server::builder().role(Role::Master).flag("--default-replication=001");
    let master = master.flag("--repair-delay=1s").start();
    let members = [master.volume_server().dir(&disk.dir).start(), master.volume_server().start()];
    grow(&master, "", &members[primary]);
    let mut needles = Needles::default();
    let deleted = needles.put(&master, b"to be deleted").fid;
    needles.put(&master, b"stored before the disk hung");
    let _spare = master.volume_server().start();

    let frozen = Frozen::at(&disk.dir);
    submit_and_read(&master.master_url(), 2);
    assert_names(&await_finding(&master, "DISK_STALLED"), &disk.dir);
    assert_names(&await_readiness(&members[0].volume_url(), 503), &disk.dir);
    let url = format!("{}/{deleted}", members[1].volume_url());
    eventually("the replica is replaced", LIMIT, || {
        [202, 404].contains(&send(Method::DELETE, &url, &[], Vec::new()).status).then_some(())
    });
    needles.note_deleted(&deleted);
    needles.assert_kept(&master);
    let findings = health(&master)["findings"].to_string();
    assert!(!findings.contains("SERVER_GONE") && !findings.contains("VOLUME_FAILED"), "{findings}");

    drop(frozen);
    await_readiness(&members[0].volume_url(), 200);
    await_healthy(&master);
    needles.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_primary_whose_disk_hangs_is_named_and_replaced() {
    upload_beside_hung_member(0);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_secondary_whose_disk_hangs_is_named_and_replaced() {
    upload_beside_hung_member(1);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_leader_whose_disk_hangs_resigns_and_every_master_takes_uploads() {
    let Some(disks) = (0..3).map(|_| Disk::new()).collect::<Option<Vec<_>>>() else { return };
    let addresses = Addresses::choose();
    let servers =
        ready((0..3).map(|n| addresses.both_builder(n).dir(&disks[n].dir).spawn()).collect());
    submit_and_read(&addresses.url(0), 1);
    let leader = addresses.leader(&[0, 1, 2]);
    let others = [(leader + 1) % 3, (leader + 2) % 3];

    let frozen = Frozen::at(&disks[leader].dir);
    submit_and_read(&addresses.url(others[0]), 2);
    let successor = &servers[addresses.leader(&others)];
    assert_names(&await_finding(successor, "DISK_STALLED"), &disks[leader].dir);
    assert_names(&await_readiness(&addresses.url(leader), 503), &disks[leader].dir);
    let url = format!("{}/submit", addresses.url(leader));
    let relayed = send(Method::POST, &url, &[("content-type", "image/png")], vec![1; 2 << 20]);
    assert_eq!(relayed.status, 201, "{}", relayed.text());

    drop(frozen);
    await_readiness(&addresses.url(leader), 200);
    await_healthy(successor);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_only_master_keeps_leading_while_its_disk_hangs() {
    let Some(disk) = Disk::new() else { return };
    let master = Server::builder().role(Role::Master).dir(&disk.dir).start();
    let _volume = master.volume_server().start();
    submit_and_read(&master.master_url(), 1);
    let _frozen = Frozen::at(&disk.dir);
    assert_names(&await_finding(&master, "DISK_STALLED"), &disk.dir);
    assert_names(&await_readiness(&master.master_url(), 503), &disk.dir);
    submit_and_read(&master.master_url(), 1);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_server_ends_the_writes_to_a_hung_disk_and_uses_its_other_one() {
    let Some((disk, other)) = Disk::new().zip(Disk::new()) else { return };
    let master = Server::builder().role(Role::Master).start();
    let volume = master.volume_server().dir(&disk.dir);
    let volume = volume.flag(format!("--dir={}", other.dir.display())).start();
    let (waiting, refused) = (assign(&master), assign(&master));
    let used = if disk.dir.join("1.dat").exists() { &disk.dir } else { &other.dir };
    let _frozen = Frozen::at(used);
    send(Method::PUT, &waiting.url, &[], b"waits".into()).error(503, "write_unknown");
    send(Method::PUT, &refused.url, &[], b"does not".into()).error(503, "volume_unavailable");
    submit_and_read(&master.master_url(), 1);
    assert_names(&await_finding(&master, "DISK_STALLED"), used);
    await_readiness(&volume.volume_url(), 200);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_creation_that_hangs_does_not_stop_those_on_another_disk() {
    let Some((disk, other)) = Disk::new().zip(Disk::new()) else { return };
    // The emptier disk gets the first volume.
    std::fs::write(other.dir.join("ballast"), vec![1; 4 << 20]).unwrap();
    let master = Server::builder().role(Role::Master).start();
    let volume = master.volume_server().dir(&disk.dir);
    let _volume = volume.flag(format!("--dir={}", other.dir.display())).start();
    let _frozen = Frozen::at(&disk.dir);
    eventually("an upload", LIMIT, || try_submit(&master.master_url(), "on the other disk").ok());
}

/// The disk has less than the gigabyte that spools leave free.
#[test]
#[ignore = "scenario"]
fn scenario_a_master_without_space_for_a_spool_sends_a_large_upload_again() {
    let Some(disk) = Disk::new() else { return };
    let master = Server::builder().role(Role::Master).dir(&disk.dir).start();
    let volumes = [(); 2].map(|()| master.volume_server().start());
    // With a volume of another collection, the second server gets one of this only when that is needed.
    grow(&master, "photos", &volumes[0]);
    grow(&master, "", &volumes[1]);
    volumes[0].signal(Signal::STOP);
    let (url, data) = (master.master_url(), body(1, 2 << 20));
    let stored = send(
        Method::POST,
        &format!("{url}/submit?collection=photos"),
        &[("content-type", "image/png")],
        data.clone(),
    );
    assert_eq!(stored.status, 201, "{}", stored.text());
    let mut needles = Needles::default();
    needles.note(stored.json()["fid"].as_str().unwrap(), &data);
    needles.assert_kept(&master);
}
