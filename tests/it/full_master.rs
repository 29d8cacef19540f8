//! A master whose disk is full serves requests that need no write, refuses the others with the
//! reason, and resumes once space is freed.

use std::{
    fs::{self, File},
    io,
    path::PathBuf,
    process::Command,
    time::Duration,
};

use dulse_catalog::{Catalog, Commit, CommitOutcome};
use dulse_cli_roles::s3_catalog::S3Catalog;
use dulse_client::Client;
use reqwest::Method;
use rustix::process::{Pid, Resource, getrlimit, prlimit};
use tokio::runtime::Runtime;

use crate::{
    harness::{Role, Server, ServerBuilder, eventually},
    http::get,
    masters::{Addresses, ready},
    needles::{Needles, try_assign},
    prerequisites::skip,
    s3_client::Caller,
};

const LIMIT: Duration = Duration::from_secs(60);

fn limitable_master() -> ServerBuilder {
    // Ignore `SIGXFSZ`: a write beyond the size limit would kill the process, which a full disk
    // never does.
    Server::builder().role(Role::Master).run_by(&["sh", "-c", "trap '' XFSZ; exec \"$@\"", "sh"])
}

/// Limits the process's file size, to simulate a full disk. `None` lifts the limit.
fn limit_files(server: &Server, bytes: Option<u64>) {
    let pid = Pid::from_raw(i32::try_from(server.pid()).unwrap());
    let limit = rustix::process::Rlimit { current: bytes, ..getrlimit(Resource::Fsize) };
    prlimit(pid, Resource::Fsize, limit).unwrap();
}

fn health(server: &Server) -> String {
    get(&format!("{}/cluster/health", server.master_url())).text()
}

fn says_full(server: &Server, master: &Server) -> bool {
    let health = health(server);
    health.contains("the disk is full")
        && health.contains(&format!("on master {}", master.master_address()))
}

/// Assigns in new collections until the master refuses because of its disk.
fn assign_until_full(master: &Server, prefix: &str) {
    let mut collections = 0..;
    let refused = eventually("something has to be written", LIMIT, || {
        let collection = format!("collection={prefix}{}", collections.next()?);
        try_assign(master, &collection)
            .err()
            .filter(|answer| answer.text().contains("disk is full"))
    });
    refused.error(503, "no_leader");
}

#[test]
fn a_master_whose_disk_is_full_answers_lookups_and_resumes_without_a_restart() {
    let mut master = limitable_master().start();
    let _volume = master.volume_server().start();
    let mut needles = Needles::default();
    let fid = needles.put(&master, b"kept").fid;
    limit_files(&master, Some(16 << 10));
    assign_until_full(&master, "first");
    let id = fid.split_once(',').unwrap().0;
    let lookup = get(&format!("{}/dir/lookup?volumeId={id}", master.master_url()));
    assert_eq!(lookup.status, 200, "{}", lookup.text());
    needles.assert_kept(&master);
    eventually("the cause", LIMIT, || {
        (says_full(&master, &master) && health(&master).contains("unavailable")).then_some(())
    });

    limit_files(&master, None);
    eventually("an assign", LIMIT, || try_assign(&master, "").ok());
    needles.put(&master, b"and more");

    // It also stops while it waits.
    limit_files(&master, Some(16 << 10));
    assign_until_full(&master, "second");
    assert!(master.terminate().success());
    master.restart();
    eventually("an assign", LIMIT, || try_assign(&master, "").ok());
    needles.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_catalog_that_could_not_grow_keeps_every_acknowledged_commit() {
    const FILE_LIMIT: u64 = 6 << 20;
    let mut master = limitable_master().flag("--raft-snapshot-entries=10").start();
    let catalog: S3Catalog = Client::new(&[master.master_address()]).unwrap().into();
    let runtime = Runtime::new().unwrap();
    let value = "x".repeat(30_000);
    let mut numbers = 0..;
    let mut acknowledged = Vec::new();
    let mut commit = || {
        let key = format!("key-{}", numbers.next().unwrap());
        let rows = vec![(key.clone(), Some(value.as_str().into()))];
        let outcome =
            runtime.block_on(Catalog::commit(&catalog, &Commit { rows, ..Commit::default() }));
        (outcome == Ok(CommitOutcome::Committed)).then(|| acknowledged.push(key))
    };
    limit_files(&master, Some(FILE_LIMIT));
    eventually("a full disk", LIMIT, || {
        commit();
        says_full(&master, &master).then_some(())
    });
    let log_bytes = fs::metadata(master.dir().join("raft.redb")).unwrap().len();
    assert!(
        log_bytes < FILE_LIMIT / 2,
        "it is the catalog that waits, not {log_bytes} bytes of log"
    );

    limit_files(&master, None);
    for _ in 0..30 {
        eventually("a commit", LIMIT, &mut commit);
    }
    master.kill9();
    master.restart();
    for key in acknowledged {
        let rows = runtime.block_on(Catalog::get(&catalog, std::slice::from_ref(&key))).unwrap();
        assert!(rows[0].as_ref().is_some_and(|row| *row.value == *value), "{key}");
    }
}

/// A small file system for one server's master.
struct MasterDisk(PathBuf);

impl MasterDisk {
    /// Mounts a tmpfs at `path`. `None` without the permission to mount.
    fn mount(path: PathBuf) -> Option<Self> {
        fs::create_dir_all(&path).unwrap();
        let mount = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=16m", "tmpfs"])
            .arg(&path)
            .output();
        mount.is_ok_and(|output| output.status.success()).then(|| Self(path))
    }

    fn fill(&self) {
        let mut file = File::create(self.0.join("filler")).unwrap();
        let error = io::copy(&mut io::repeat(1), &mut file).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }

    fn free(&self) {
        fs::remove_file(self.0.join("filler")).unwrap();
    }
}

impl Drop for MasterDisk {
    fn drop(&mut self) {
        drop(Command::new("umount").arg("--lazy").arg(&self.0).status());
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_uploads_of_objects_resume_after_another_program_filled_the_disks_of_two_masters() {
    let root = tempfile::tempdir().unwrap();
    let dirs = [0, 1, 2].map(|n| root.path().join(n.to_string()));
    let disks = dirs.iter().map(|dir| MasterDisk::mount(dir.join("master")));
    let Some(disks) = disks.collect::<Option<Vec<_>>>() else {
        return skip("root, to mount");
    };
    let addresses = Addresses::choose();
    let start = |n: usize| addresses.both_builder(n).dir(&dirs[n]).spawn();
    let mut servers = ready((0..3).map(start).collect());
    let leader = addresses.leader(&[0, 1, 2]);
    let second = (leader + 1) % 3;
    let third = (leader + 2) % 3;
    let callers: Vec<Caller> = servers.iter().map(Caller::of).collect();
    let succeeds = |n: usize, target: &str| {
        callers[n].send(Method::PUT, target, &[], Vec::new()).status == 200
    };
    eventually("a bucket", LIMIT, || succeeds(third, "/bucket").then_some(()));
    let mut numbers = 0..;
    let mut acknowledged = Vec::new();
    let mut put = |n: usize| {
        let target = format!("/bucket/{}{}", "k".repeat(900), numbers.next().unwrap());
        let answer = callers[n].send(Method::PUT, &target, &[], target.clone().into_bytes());
        (answer.status == 200).then(|| acknowledged.push(target))
    };

    disks[leader].fill();
    eventually("one full disk", LIMIT, || {
        put(third);
        [second, third].iter().any(|n| says_full(&servers[*n], &servers[leader])).then_some(())
    });
    eventually("an upload through the full server", LIMIT, || put(leader));
    disks[second].fill();
    eventually("two full disks", LIMIT, || {
        let is_refused = put(third).is_none();
        let names = |n: usize| says_full(&servers[third], &servers[n]);
        (is_refused && names(leader) && names(second)).then_some(())
    });

    disks[leader].free();
    disks[second].free();
    for (n, server) in servers.iter().enumerate() {
        eventually("an upload", LIMIT, || put(n));
        eventually("no finding", LIMIT, || {
            (!health(server).contains("disk is full")).then_some(())
        });
    }
    // The two that were full now have the only catalogs, and read them from their disks.
    servers.iter_mut().for_each(|server| server.kill9());
    fs::remove_file(disks[third].0.join("raft.redb")).unwrap();
    servers.iter_mut().for_each(|server| server.spawn());
    for server in &mut servers {
        server.await_ready();
    }
    for target in acknowledged {
        eventually("an object", LIMIT, || {
            (callers[leader].get(&target).text() == target).then_some(())
        });
    }
}
