//! A machine that `peers` does not list joins with the cluster's own command and file.

use std::{fs, path::Path};

use super::{LIMIT, newcomers::assert_soon_used};
use crate::{
    harness::{Role, Server, ServerBuilder, eventually},
    health::health,
    masters::{Addresses, ready},
    needles::Needles,
    s3_client::{Caller, s3},
    several_disks::{Disks, Stored, assert_refused, await_finding, await_whole},
    test_database::catalog_url,
};

const FOURTH: &str = "--ip=127.0.0.4";

/// A server with the file that lists `master` as the only peer.
fn with_file(master: &Server, scratch: &Path) -> ServerBuilder {
    let file = scratch.join("dulse.toml");
    fs::write(&file, format!("peers = '{}'", master.master_address())).unwrap();
    Server::builder().flag(format!("--config={}", file.display()))
}

#[test]
fn an_unlisted_server_stores_files_and_serves_s3_without_a_master() {
    let scratch = tempfile::tempdir().unwrap();
    let first = Server::builder().start();
    let mut fourth = with_file(&first, scratch.path()).flag(FOURTH);
    // The harness does not read the file, so it would give this server a database of its own.
    if let Some(url) = catalog_url(&first) {
        fourth = fourth.env("DULSE_CATALOG_URL", &url);
    }
    let mut fourth = fourth.start();
    assert!(fourth.stdout().contains("none, because --peers does not list this machine"));
    assert!(!fourth.dir().join("master").exists());
    assert_soon_used(&fourth, |_| drop(Needles::default().put(&first, b"by fid")));

    let at_first = Caller::of(&first);
    let (_, keys) = s3(&first, &["key", "list", "--json"]);
    let at_fourth = Caller::new(&fourth, &keys.lines().next().unwrap().parse().unwrap());
    at_fourth.put("/bucket", Vec::new());
    at_fourth.put("/bucket/key", vec![7; 100_000]);
    assert_eq!(at_first.get("/bucket/key").body, vec![7; 100_000]);
    eventually("its gateway's report", LIMIT, || {
        health(&first)["gateways"].to_string().contains(&at_fourth.host).then_some(())
    });

    assert!(fourth.terminate().success());
    fourth.restart();
    assert_eq!(at_fourth.get("/bucket/key").body, vec![7; 100_000]);
}

#[test]
fn an_unlisted_server_uses_all_its_directories() {
    let scratch = tempfile::tempdir().unwrap();
    let first = Server::builder().start();
    let second_dir = format!("--dir={}", scratch.path().join("second").display());
    let fourth = with_file(&first, scratch.path()).flag(FOURTH).flag(second_dir).start();
    assert_eq!(fourth.stdout().lines().filter(|line| line.starts_with("data ")).count(), 2);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_unlisted_server_replaces_a_disk_without_a_restart_and_can_gain_and_lose_a_master() {
    let addresses = Addresses::choose();
    let masters = ready((0..3).map(|n| addresses.both(n, &["--repair-delay=1s"])).collect());
    let disks = Disks::choose();
    let peers: Vec<String> = masters.iter().map(Server::master_address).collect();
    let fourth = |more: &str| {
        let server = disks.server(&[1, 2, 3]).flag(FOURTH);
        server.flag(format!("--peers={}{more}", peers.join(",")))
    };
    let mut running = fourth("").start();
    await_whole(&masters[0], 6);
    let stored = Stored::on(&masters[0]);

    disks.unmount(2);
    assert!(await_finding(&masters[0], "DISK_FAILED").contains("disk2"));
    disks.replace(2);
    await_whole(&masters[0], 6);
    stored.assert_kept(&masters[0]);
    assert!(running.terminate().success());

    let listed = format!(",{}", disks.master_address().replace("127.0.0.1", "127.0.0.4"));
    let mut running = fourth(&listed).start();
    assert!(running.terminate().success());
    assert_refused(fourth(""), "holds a master's state");
    disks.unmount(1);
    assert_refused(fourth(""), "a disk that is missing now");
    disks.mount(1, &disks.dir(1).with_extension("unmounted"));
    fs::rename(disks.dir(1).join("master"), disks.dir(1).join("master.aside")).unwrap();
    let _running = fourth("").start();
    await_whole(&masters[0], 6);
    stored.assert_kept(&masters[0]);
}

#[test]
fn a_volume_server_takes_its_masters_from_peers() {
    let scratch = tempfile::tempdir().unwrap();
    let first = Server::builder().start();
    let volume = with_file(&first, scratch.path()).role(Role::Volume).start();
    assert_soon_used(&volume, |_| drop(Needles::default().put(&first, b"by fid")));
}

#[test]
fn an_unlisted_server_gives_up_its_master_only_if_that_was_never_used() {
    let scratch = tempfile::tempdir().unwrap();
    let first = Server::builder().start();
    for is_used in [false, true] {
        let dir = scratch.path().join(is_used.to_string());
        let mut alone = Server::builder().dir(&dir).start();
        if is_used {
            Needles::default().put(&alone, b"of another cluster");
        }
        assert!(alone.terminate().success());
        let fourth = with_file(&first, scratch.path()).flag(FOURTH).dir(&dir);
        if is_used {
            let error = String::from_utf8(fourth.run_to_exit().stderr).unwrap();
            assert!(error.contains("holds a master's state"), "{error}");
        } else {
            fourth.start();
        }
        assert_eq!(dir.join("master").exists(), is_used);
    }
}

#[test]
fn an_unlisted_master_is_refused() {
    let first = Server::builder().start();
    let scratch = tempfile::tempdir().unwrap();
    let output = with_file(&first, scratch.path()).role(Role::Master).flag(FOURTH).run_to_exit();
    assert!(String::from_utf8(output.stderr).unwrap().contains("is not in --peers"));
}
