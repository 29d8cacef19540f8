//! Requests avoid a hung disk, or wait for it if there is no alternative.

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicBool, Ordering},
    thread,
    time::Duration,
};

use dulse_shared::clock::Clock;
use reqwest::Method;
use rustix::process::Signal;
use tempfile::TempDir;

use super::mount::{Frozen, Mount};
use crate::{
    deaths::uploads::{grow, submit_and_read},
    harness::{Role, Server, eventually},
    health::{await_finding, await_healthy, health},
    http::{get, send},
    masters::{Addresses, ready, submit},
    needles::{Needles, assign, body},
    s3_client::Caller,
    several_disks::LIMIT,
};

/// The documented time limit for a request that does not need the frozen disk.
const DETOUR_LIMIT: Duration = Duration::from_secs(10);
/// Bounds the data of a run.
const REQUEST_PAUSE: Duration = Duration::from_millis(500);
/// The size of an upload that is buffered, and of one that is streamed.
const SIZES: [usize; 2] = [2_000, 1_100_000];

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

/// Three servers, each on a disk of its own, with a bucket that has one object.
struct Trio {
    servers: Vec<Server>,
    callers: Vec<Caller>,
    addresses: Addresses,
    disks: Vec<Disk>,
}

impl Trio {
    fn start() -> Option<Self> {
        let disks = (0..3).map(|_| Disk::new()).collect::<Option<Vec<_>>>()?;
        let addresses = Addresses::choose();
        // A busy machine must not cause an election.
        let spawn = |n: usize| {
            addresses.both_builder(n).dir(&disks[n].dir).flag("--raft-election-timeout=1s").spawn()
        };
        let servers = ready((0..3).map(spawn).collect());
        await_healthy(&servers[0]);
        let root = Caller::of(&servers[0]);
        root.put("/bucket", Vec::new());
        root.put("/bucket/old", b"old".into());
        let at = |it: &Server| Caller { host: it.s3_url().replace("http://", ""), ..root.clone() };
        let callers = servers.iter().map(at).collect();
        Some(Self { servers, callers, addresses, disks })
    }

    #[track_caller]
    fn read_old(&self, n: usize) {
        let read = self.callers[n].get("/bucket/old");
        assert_eq!((read.status, read.text()), (200, "old".to_owned()));
    }

    /// Sends one request to server `n`. `kind` 0 is a read, 1 and 2 are S3 uploads, and 3 and 4 are
    /// uploads to `/submit`.
    fn request(&self, n: usize, kind: usize) {
        match kind {
            0 => self.read_old(n),
            1 | 2 => {
                drop(self.callers[n].put(&format!("/bucket/{n}-{kind}"), body(1, SIZES[kind - 1])))
            }
            _ => {
                let url = format!("{}/submit", self.addresses.url(n));
                let headers = [("content-type", "image/png")];
                let stored = send(Method::POST, &url, &headers, body(1, SIZES[kind - 3]));
                assert_eq!(stored.status, 201, "{}", stored.text());
            }
        }
    }
}

/// Stops a test's client threads on drop, so that they also stop after a failure.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// The findings, once they say that a disk hangs.
fn await_hang(server: &Server) -> String {
    eventually("the disk hangs", LIMIT, || {
        Some(health(server)["findings"].to_string()).filter(|it| it.contains("finished no write"))
    })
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

/// Freezes the disk of the server `offset` places after the leader, and keeps it frozen while clients use the others.
fn freeze_one_of_three(offset: usize) {
    let Some(trio) = Trio::start() else { return };
    let stalled = (trio.addresses.leader(&[0, 1, 2]) + offset) % 3;
    let others = [(stalled + 1) % 3, (stalled + 2) % 3];
    let clients = others.iter().flat_map(|n| (0..5).map(|kind| (*n, kind)));
    clients.clone().for_each(|(n, kind)| trio.request(n, kind));
    let is_done = AtomicBool::new(false);
    let frozen = thread::scope(|scope| {
        let _stop = Stop(&is_done);
        for (n, kind) in clients {
            let trio = &trio;
            let is_done = &is_done;
            scope.spawn(move || {
                while !is_done.load(Ordering::Relaxed) {
                    let began = Clock::System.boot();
                    trio.request(n, kind);
                    let latency = Clock::System.since(began);
                    assert!(latency < DETOUR_LIMIT, "kind {kind}: {latency:?}");
                    thread::sleep(REQUEST_PAUSE);
                }
            });
        }
        let frozen = Frozen::at(&trio.disks[stalled].dir);
        let leader = &trio.servers[trio.addresses.leader(&others)];
        assert_names(&await_hang(leader), &trio.disks[stalled].dir);
        // The clients outlast the failover.
        eventually("a volume goes on without the disk", LIMIT, || {
            leader.stderr().contains("is read-only: 1 replicas remain").then_some(())
        });
        frozen
    });
    assert_names(&await_readiness(&trio.addresses.url(stalled), 503), &trio.disks[stalled].dir);
    trio.request(stalled, 4);
    drop(frozen);
    await_readiness(&trio.addresses.url(stalled), 200);
    await_healthy(&trio.servers[others[0]]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_leader_whose_disk_hangs_resigns_and_no_request_to_the_others_fails_or_waits_long() {
    freeze_one_of_three(0);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_no_request_to_the_others_fails_or_waits_long_while_a_follower_s_disk_hangs() {
    freeze_one_of_three(1);
}

#[test]
#[ignore = "scenario"]
fn scenario_while_all_disks_hang_the_leader_stays_reads_go_on_and_uploads_wait() {
    let Some(trio) = Trio::start() else { return };
    let leader = trio.addresses.leader(&[0, 1, 2]);
    trio.request(leader, 3);
    thread::scope(|scope| {
        // The leader would rightly resign if only its own disk hung, so that freezes last and thaws first.
        let freeze = |offset: usize| Frozen::at(&trio.disks[(leader + offset) % 3].dir);
        let _followers = [1, 2].map(freeze);
        let _leader = freeze(0);
        scope.spawn(|| trio.request(leader, 1));
        scope.spawn(|| trio.request((leader + 1) % 3, 3));
        eventually("the disks hang", LIMIT, || {
            (0..3).for_each(|n| trio.read_old(n));
            let findings = health(&trio.servers[leader])["findings"].to_string();
            findings.contains("finished no write").then_some(())
        });
    });
    await_healthy(&trio.servers[leader]);
    assert!(!trio.servers[leader].stderr().contains("giving up leadership"));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_single_server_serves_reads_and_lets_uploads_wait_while_its_disk_hangs() {
    let Some(disk) = Disk::new() else { return };
    let server = Server::builder().dir(&disk.dir).start();
    let caller = Caller::of(&server);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket/old", b"old".into());
    let mut needles = Needles::default();
    needles.put(&server, b"stored before the disk hung");
    let url = server.master_url();
    thread::scope(|scope| {
        let _frozen = Frozen::at(&disk.dir);
        let upload = || {
            scope.spawn(|| submit_and_read(&url, 1));
            for size_bytes in SIZES {
                let caller = &caller;
                scope.spawn(move || caller.put("/bucket/new", body(1, size_bytes)));
            }
        };
        upload();
        let findings = await_hang(&server);
        upload();
        let codes = findings.matches("\"code\"").count();
        assert_eq!(findings.matches("DISK_STALLED").count(), codes, "{findings}");
        assert!(!findings.contains("replace"), "{findings}");
        assert_eq!(caller.get("/bucket/old").text(), "old");
        needles.assert_kept(&server);
    });
    await_healthy(&server);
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
fn scenario_a_volume_server_uses_its_other_disk_while_a_write_waits_for_the_hung_one() {
    let Some((disk, other)) = Disk::new().zip(Disk::new()) else { return };
    let master = Server::builder().role(Role::Master).start();
    let volume = master.volume_server().dir(&disk.dir);
    let volume = volume.flag(format!("--dir={}", other.dir.display())).start();
    let waiting = assign(&master);
    let used = if disk.dir.join("1.dat").exists() { &disk.dir } else { &other.dir };
    let written = thread::scope(|scope| {
        let frozen = Frozen::at(used);
        let writing = scope.spawn(|| send(Method::PUT, &waiting.url, &[], b"waits".into()));
        submit_and_read(&master.master_url(), 1);
        assert_names(&await_hang(&master), used);
        send(Method::DELETE, &waiting.url, &[], Vec::new()).error(503, "volume_unavailable");
        await_readiness(&volume.volume_url(), 200);
        drop(frozen);
        writing.join().unwrap()
    });
    assert_eq!(written.status, 201, "{}", written.text());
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
    submit(&master.master_url(), "on the other disk");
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
    let url = master.master_url();
    let data = body(1, 2 << 20);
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
