//! A healthy cluster has the replicas that it reports, on as many machines, however its flags have
//! changed.

use std::collections::BTreeSet;

use super::{LIMIT, machines::Machines};
use crate::{harness::eventually, http::get};

/// Asserts that each file is on at least two machines. Place 3 is a second volume server on the
/// first machine.
#[track_caller]
fn assert_on_two_machines(machines: &Machines, files: &[(String, String)]) {
    for file in files {
        let hosts: BTreeSet<usize> = machines.places_of(file).into_iter().map(|n| n % 3).collect();
        assert!(hosts.len() >= 2, "{file:?} is only on {hosts:?}");
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_with_a_second_directory_grows_into_a_cluster_that_survives_any_machine() {
    let machines = Machines::new();
    let mut first = machines.alone(0).start();
    let _second = machines.volume_server(3, 0).start();
    let files = machines.upload(0, 10);
    assert!(first.terminate().success());

    let _first = machines.peer(0).start();
    machines.await_finding(0, "REPLICATION_PENDING", "001");
    // Long enough for a raise that does not wait for the other machines.
    std::thread::sleep(std::time::Duration::from_secs(3));
    let _others = [1, 2].map(|n| machines.peer(n).spawn());
    machines.await_healthy(4);
    assert_on_two_machines(&machines, &files);
    machines.await_readable(&files);
}

#[test]
#[ignore = "scenario"]
fn scenario_replicas_on_one_machine_move_apart_when_another_joins() {
    let machines = Machines::new();
    let _first = machines.alone(0).flag("--default-replication=001").start();
    let _second = machines.volume_server(3, 0).start();
    let files = machines.upload(0, 10);
    machines.await_healthy(2);
    let summary = machines.health(0).unwrap()["summary"].to_string();

    let _third = machines.volume_server(1, 1).start();
    machines.await_healthy(3);
    assert_on_two_machines(&machines, &files);
    assert!(summary.contains("lost with their machine"), "{summary}");
    machines.await_readable(&files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_master_that_lost_its_peers_flag_still_stores_two_replicas() {
    let machines = Machines::new();
    let [_first, mut second, _third] = machines.cluster();
    machines.upload(0, 1);
    assert!(second.terminate().success());
    let _second = machines.alone(1).start();
    assert_on_two_machines(&machines, &machines.upload(1, 10));
}

#[test]
#[ignore = "scenario"]
fn scenario_three_servers_shrink_to_one_and_no_stop_is_called_safe_on_the_way() {
    let machines = Machines::new();
    let [mut first, mut second, mut third] = machines.cluster();
    let mut files = machines.upload(0, 10);
    let await_stop_status = || {
        eventually("an answer on stopping", LIMIT, || {
            let answer = get(&format!("{}/cluster/safe-to-stop", machines.url(0)));
            (answer.status == 200).then(|| answer.json()["status"].clone())
        })
    };
    assert_eq!(await_stop_status(), "safe");
    machines.succeed(&["cluster", "drain", &machines.volume(2)]);
    assert_eq!(await_stop_status(), "not_redundant");

    let (is_drained, refusal) = machines.command(&["cluster", "drain", &machines.volume(1)]);
    assert!(!is_drained && refusal.contains("set-replication"), "{refusal}");
    let lower = ["cluster", "set-replication", "000", "--keep", &machines.volume(0)];
    let preview = eventually("a preview", LIMIT, || {
        Some(machines.command(&lower)).filter(|(_, text)| text.contains("--yes"))
    });
    assert!(!preview.0 && preview.1.contains("trash"), "{}", preview.1);
    assert_on_two_machines(&machines, &files);
    let confirmed = [&lower[..], &["--yes"]].concat();
    eventually("the lowering", LIMIT, || machines.command(&confirmed).0.then_some(()));
    files.extend(machines.upload(1, 5));
    machines.succeed(&["cluster", "drain", &machines.volume(1)]);
    for (n, server) in [(2, &mut third), (1, &mut second)] {
        let remove = ["cluster", "masters", "remove", &machines.master(n)];
        eventually("the removal", LIMIT, || machines.command(&remove).0.then_some(()));
        server.terminate();
    }
    assert!(first.terminate().success());

    let _first = machines.alone(0).start();
    machines.await_healthy(1);
    files.extend(machines.upload(0, 5));
    machines.await_readable(&files);
}
