//! A server that cannot run properly postpones no repair, and the status names it.

use std::{fs, thread::sleep, time::Duration};

use reqwest::Method;

use super::{
    LIMIT,
    machines::{Machines, sentence},
};
use crate::{harness::eventually, http::attempt};

#[test]
#[ignore = "scenario"]
fn scenario_a_server_goes_on_without_a_master_that_cannot_open_and_takes_it_back() {
    let machines = Machines::new();
    let mut servers = machines.cluster();
    let files = machines.upload(0, 10);
    assert!(servers[2].terminate().success());
    let database = machines.dir(2).join("master/raft.redb");
    fs::rename(&database, database.with_extension("aside")).unwrap();
    fs::create_dir(&database).unwrap();
    servers[2].restart();

    let finding = machines.await_finding(0, "DISK_FAILED", &machines.master(2));
    assert!(sentence(&finding).contains("raft.redb"), "{finding}");
    let startup = format!("{}/startupz", servers[2].volume_url());
    eventually("the start", LIMIT, || (machines.status(&startup) == Some(200)).then_some(()));
    for (fid, _) in &files {
        let url = format!("{}/{fid}", servers[2].volume_url());
        let overwrite = || attempt(Method::PUT, &url, &[], b"new".to_vec()).ok();
        eventually("an overwrite", LIMIT, || overwrite().filter(|answer| answer.status == 201));
    }

    fs::remove_dir(&database).unwrap();
    fs::rename(database.with_extension("aside"), &database).unwrap();
    machines.await_healthy(3);
    assert_eq!(servers[2].stdout().matches("\nready").count(), 1);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_replicas_of_a_flapping_server_are_replaced() {
    let machines = Machines::new();
    let master = machines.only_master().flag("--default-replication=001");
    let _master = master.flag("--repair-delay=5s").start();
    let mut servers = [1, 2].map(|n| machines.volume_server(n, n).start());
    let files = machines.upload(0, 5);
    let _spare = machines.volume_server(3, 3).start();
    eventually("the repair", 2 * LIMIT, || {
        servers[1].kill9();
        sleep(Duration::from_secs(1));
        servers[1].restart();
        let is_named = machines.command(&["status", "--check"]).1.contains("SERVER_FLAPPING");
        (is_named && files.iter().all(|file| machines.places_of(file).contains(&3))).then_some(())
    });
    machines.await_readable(&files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_master_that_waits_to_join_a_single_server_advises_no_recovery() {
    let machines = Machines::new();
    let mut first = machines.alone(0).start();
    let files = machines.upload(0, 1);
    let mut second = machines.peer(1).start();
    assert!(first.terminate().success() && second.terminate().success());
    // Its volume server now belongs to a cluster that its master does not know.
    for _ in 0..3 {
        second.spawn();
        eventually("the wait", LIMIT, || second.stderr().contains("waiting for").then_some(()));
        assert!(!second.stderr().contains("cannot initialize"), "{}", second.stderr());
        second.kill9();
    }
    let mut all = [1, 2, 0].map(|n| machines.peer(n).spawn());
    all.iter_mut().for_each(|server| server.await_ready());
    machines.await_healthy(3);
    machines.await_readable(&files);
    assert!(all.iter().all(|server| !server.stderr().contains("cannot initialize")));
}
