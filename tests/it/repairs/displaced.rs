//! Volume files that are removed, moved or replaced under a running server are written back to
//! disk.

use std::{
    fs,
    path::{Path, PathBuf},
};

use reqwest::Method;

use super::{ask, health, stdout, volume_file};
use crate::{
    copies::{LIMIT, cluster, wait_until_whole},
    harness::{Role, Server, eventually},
    health::{await_finding, await_healthy},
    http::send,
    live_dir::{copy_dir, files_in, remove_dir, remove_file},
    needles::{Needles, body, try_assign},
};

const SUFFIXES: [&str; 4] = ["dat", "idx", "vif", "dulse"];

/// A master and a volume server with the only replica of one volume.
struct Single {
    master: Server,
    server: Server,
    needles: Needles,
    dat: PathBuf,
    /// The data of the latest needle.
    latest: Vec<u8>,
}

impl Single {
    fn start() -> Self {
        let master = Server::builder().role(Role::Master).start();
        let server = master.volume_server().flag("--max-volumes=1").start();
        let dat = volume_file(&server, "1");
        let needles = Needles::default();
        let mut single = Self { master, server, needles, dat, latest: Vec::new() };
        single.put();
        single
    }

    fn put(&mut self) {
        self.latest = body(self.needles.len() as u64, 5_000);
        let fid = put_eventually(&self.master, &self.latest);
        self.needles.note(&fid, &self.latest);
    }

    fn await_on_disk(&self, what: &str) {
        eventually(what, LIMIT, || is_on_disk(&self.dat, &self.latest).then_some(()));
    }

    /// Kills and restarts the server, and asserts that its disk had all needles.
    fn assert_survives_a_crash(&mut self) {
        self.server.kill9();
        self.server.restart();
        self.put();
        self.needles.assert_kept(&self.master);
    }
}

fn put_eventually(master: &Server, data: &[u8]) -> String {
    eventually("an upload", LIMIT, || {
        let assigned = try_assign(master, "").ok()?;
        let answer = send(Method::PUT, &assigned.url, &[], data.to_vec());
        (answer.status == 201).then_some(assigned.fid)
    })
}

fn await_in_health(master: &Server, text: &str) {
    eventually(text, LIMIT, || health(master).contains(text).then_some(()));
}

fn is_on_disk(dat: &Path, data: &[u8]) -> bool {
    let has_data = |bytes: Vec<u8>| bytes.windows(data.len()).any(|window| window == data);
    SUFFIXES.iter().all(|suffix| dat.with_extension(suffix).exists())
        && fs::read(dat).is_ok_and(has_data)
}

fn remove_volume(dat: &Path) {
    SUFFIXES.iter().for_each(|suffix| remove_file(&dat.with_extension(suffix)));
}

#[test]
#[ignore = "scenario"]
fn scenario_either_of_two_replicas_returns_after_its_files_were_removed() {
    let (master, mut servers) = cluster(2);
    let mut needles = Needles::default();
    let data = body(1, 5_000);
    let assigned = needles.put(&master, &data);
    let volume = assigned.fid.split(',').next().unwrap();
    for (n, server) in servers.iter().enumerate() {
        let dat = volume_file(server, volume);
        let data = body(2 + n as u64, 5_000);
        remove_volume(&dat);
        eventually("an overwrite", LIMIT, || {
            (send(Method::PUT, &assigned.url, &[], data.clone()).status < 300).then_some(())
        });
        needles.note(&assigned.fid, &data);
        eventually("the replica is on disk", LIMIT, || is_on_disk(&dat, &data).then_some(()));
        wait_until_whole(&master);
    }
    servers.iter_mut().for_each(|server| server.kill9());
    servers.iter_mut().for_each(|server| server.restart());
    wait_until_whole(&master);
    needles.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_replica_that_cannot_be_restored_is_reported_and_replaced_on_another_server() {
    let (master, mut servers) = cluster(2);
    let mut needles = Needles::default();
    let data = body(1, 5_000);
    let fid = needles.put(&master, &data).fid;
    let volume = fid.split(',').next().unwrap();
    let dat = volume_file(&servers[0], volume);
    // The copy cannot be created.
    fs::create_dir(dat.with_extension("cpd")).unwrap();
    remove_volume(&dat);
    await_in_health(&master, "keep the server running");

    servers.push(master.volume_server().start());
    let dat = volume_file(&servers[2], volume);
    eventually("another server has it", LIMIT, || is_on_disk(&dat, &data).then_some(()));
    await_healthy(&master);
    needles.assert_kept(&master);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_only_replica_takes_no_writes_until_it_is_restored_from_its_open_file() {
    let mut single = Single::start();
    let url = try_assign(&single.master, "").ok().unwrap().url;
    let obstacle = single.dat.with_extension("cpd");
    fs::create_dir(&obstacle).unwrap();
    remove_volume(&single.dat);
    let scrub = ask(&single.master, &["volume", "scrub"]);
    assert_eq!(scrub.status.code(), Some(1), "{}", stdout(&scrub));
    await_finding(&single.master, "VOLUME_DAMAGED");
    let refused = send(Method::PUT, &url, &[], b"not stored".to_vec());
    assert!(refused.text().contains("read-only"), "{} {}", refused.status, refused.text());
    single.needles.assert_kept(&single.master);

    fs::remove_dir(&obstacle).unwrap();
    single.await_on_disk("the replica is restored");
    eventually("that is reported", LIMIT, || {
        (!health(&single.master).contains("VOLUME_DAMAGED")).then_some(())
    });
    single.assert_survives_a_crash();
}

#[test]
#[ignore = "scenario"]
fn scenario_older_copies_of_a_volumes_files_do_not_take_their_place() {
    let mut single = Single::start();
    let paths = ["dat", "idx", "dulse"].map(|suffix| single.dat.with_extension(suffix));
    let older = paths.each_ref().map(|path| fs::read(path).unwrap());
    single.put();
    for (path, bytes) in paths.iter().zip(&older) {
        fs::write(path.with_extension("copy"), bytes).unwrap();
        fs::rename(path.with_extension("copy"), path).unwrap();
    }
    single.await_on_disk("the current files are back");
    let trash = files_in(&single.server.dir().join("trash"));
    assert!(trash.iter().any(|path| fs::read(path).unwrap() == older[0]), "{trash:?}");

    for path in &paths[1..] {
        single.put();
        fs::remove_file(path).unwrap();
        single.await_on_disk("a companion file is back");
    }
    single.assert_survives_a_crash();

    fs::write(&single.dat, &older[0][..8]).unwrap();
    await_in_health(&single.master, "truncated or overwrote");
}

#[test]
fn a_server_that_is_stopped_at_once_restores_removed_files_first() {
    let mut single = Single::start();
    files_in(single.server.dir()).iter().for_each(|path| remove_file(path));
    assert!(single.server.terminate().success());
    assert!(is_on_disk(&single.dat, &single.latest));
    single.server.restart();
    single.needles.assert_kept(&single.master);
}

#[test]
#[cfg_attr(target_os = "macos", ignore = "needs Linux's link count of directories")]
fn a_directory_that_is_emptied_or_removed_gets_its_data_back() {
    let mut single = Single::start();
    let dir = single.server.dir().to_owned();
    let identity = dir.join("dulse.json");

    files_in(&dir).iter().for_each(|path| remove_file(path));
    single.await_on_disk("the emptied directory has the volume");
    eventually("it has its identity", LIMIT, || identity.exists().then_some(()));
    single.put();

    remove_dir(&dir);
    await_finding(&single.master, "DIRECTORY_FAILED");
    single.await_on_disk("the removed directory has the volume");
    single.assert_survives_a_crash();
}

#[test]
fn a_directory_that_failed_is_still_the_original_when_it_is_back() {
    let mut single = Single::start();
    let dir = single.server.dir().to_owned();
    single.put();
    fs::rename(&dir, dir.with_extension("away")).unwrap();
    await_finding(&single.master, "DIRECTORY_FAILED");
    single.server.terminate();
    fs::rename(dir.with_extension("away"), &dir).unwrap();
    single.server.restart();
    single.needles.assert_kept(&single.master);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_copy_that_is_swapped_in_is_left_alone_and_is_stale_at_the_next_start() {
    let mut single = Single::start();
    let dir = single.server.dir().to_owned();
    eventually("the first run token", LIMIT, || dir.join("run.json").exists().then_some(()));
    let copy = dir.with_extension("copy");
    copy_dir(&dir, &copy);
    single.put();
    fs::rename(&dir, dir.with_extension("original")).unwrap();
    fs::rename(&copy, &dir).unwrap();
    await_finding(&single.master, "DIRECTORY_FAILED");
    let volume_files = || {
        let paths = files_in(&dir)
            .into_iter()
            .filter(|path| path.extension().is_some_and(|it| it == "dat"));
        paths.map(|path| fs::read(path).unwrap()).collect::<Vec<_>>()
    };
    let before = volume_files();
    single.server.terminate();
    assert!(!before.is_empty() && volume_files() == before);
    single.server.spawn();
    await_finding(&single.master, "VOLUME_STALE");
}
