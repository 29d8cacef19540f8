//! A master that lost its directory says so, and its remedy keeps the cluster's data.

use std::fs;

use super::{
    LIMIT,
    machines::{Machines, roll_back, sentence},
};
use crate::{harness::eventually, live_dir::copy_dir, masters::try_submit};

#[test]
#[ignore = "scenario"]
fn scenario_a_reinstalled_machine_that_founded_a_cluster_names_itself_as_the_stray() {
    let machines = Machines::new();
    let mut servers = machines.cluster();
    let files = machines.upload(0, 5);
    // The others would tell it at once.
    servers.iter_mut().for_each(|server| server.kill9());
    fs::remove_dir_all(machines.dir(2)).unwrap();
    let mut stray = machines.alone(2).start();
    machines.upload(2, 1);
    assert!(stray.terminate().success());
    servers.iter_mut().for_each(|server| server.spawn());

    let finding = machines.await_finding(2, "MASTER_STRAY", &machines.master(2));
    assert_eq!(machines.health(2).unwrap()["findings"].as_array().unwrap().len(), 1);
    assert_eq!(machines.status(&format!("{}/readyz", machines.url(2))), Some(503));
    let relayed = machines.await_finding(0, "MASTER_STRAY", &machines.master(2));
    assert_eq!(sentence(&relayed), sentence(&finding));

    servers[2].kill9();
    machines.apply_remedy(&finding);
    servers[2].restart();
    machines.apply_remedy(&machines.await_finding(0, "SERVER_GONE", "has replaced"));
    machines.await_healthy(3);
    machines.await_readable(&files);
    assert!(machines.dir(2).with_extension("aside").join("master").exists());
}

#[test]
#[ignore = "scenario"]
fn scenario_an_emptied_master_without_peers_learns_that_a_cluster_expects_it() {
    let machines = Machines::new();
    let [_first, _second, mut third] = machines.cluster();
    third.kill9();
    fs::remove_dir_all(machines.dir(2)).unwrap();
    let _third = machines.alone(2).spawn();
    machines.await_finding(2, "MASTER_STRAY", &machines.master(2));
    assert!(try_submit(&machines.url(2), "lost").is_err());
}

#[test]
#[ignore = "scenario"]
fn scenario_an_emptied_only_master_names_the_servers_to_recover_from() {
    let machines = Machines::new();
    let mut master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let files = machines.upload(0, 5);
    master.kill9();
    fs::remove_dir_all(machines.dir(0)).unwrap();
    master.restart();
    machines.await_finding(0, "MASTERS_LOST", "dulse cluster recover --from");
    assert_eq!(machines.status(&format!("{}/{}", machines.url(0), files[0].0)), Some(503));

    // A server that starts now waits for the recovery too.
    server.kill9();
    server.spawn();
    let finding = machines.await_finding(0, "MASTERS_LOST", &machines.volume(1));
    eventually("its refusal", LIMIT, || server.stderr().contains("cluster recover").then_some(()));
    machines.apply_remedy(&finding);
    machines.await_healthy(1);
    machines.await_readable(&files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_recovery_does_not_choose_between_a_directory_and_its_copy() {
    let machines = Machines::new();
    let mut master = machines.only_master().start();
    let mut original = machines.volume_server(2, 2).start();
    let mut files = machines.upload(0, 1);
    assert!(original.terminate().success());
    copy_dir(&machines.dir(2), &machines.dir(1));
    original.restart();
    files.extend(machines.upload(0, 3));
    master.kill9();
    fs::remove_dir_all(machines.dir(0)).unwrap();
    master.restart();
    let mut copy = machines.volume_server(1, 1).spawn();
    machines.await_finding(0, "MASTERS_LOST", &machines.volume(1));

    let command =
        machines.await_finding(0, "MASTERS_LOST", &machines.volume(2))["commands"][0].take();
    let words: Vec<&str> = command.as_str().unwrap().split(' ').skip(1).collect();
    let (is_recovered, refusal) = machines.command(&words);
    assert!(!is_recovered && refusal.contains("copies of one data directory"), "{refusal}");
    copy.kill9();
    let mut servers = words[3].split(',');
    let original = servers.find(|it| it.starts_with(&machines.volume(2))).unwrap();
    machines.succeed(&["cluster", "recover", "--from", original]);
    machines.await_readable(&files);
}

#[test]
fn an_upload_does_not_rule_out_the_recovery_of_an_emptied_master() {
    let machines = Machines::new();
    let mut master = machines.only_master().start();
    let _old = machines.volume_server(1, 1).start();
    machines.upload(0, 1);
    master.kill9();
    fs::remove_dir_all(machines.dir(0)).unwrap();
    master.restart();
    let _new = machines.volume_server(2, 1).start();
    machines.await_finding(0, "MASTERS_LOST", "dulse cluster recover --from");
    assert!(try_submit(&machines.url(0), "first of a second cluster").is_err());
    machines.await_finding(0, "MASTERS_LOST", "dulse cluster recover --from");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_master_without_a_leader_does_not_deny_a_volume_that_it_may_have_missed() {
    let machines = Machines::new();
    let mut servers = machines.cluster();
    machines.await_healthy(3);
    let lookup = format!("{}/dir/lookup?volumeId=900", machines.url(0));
    assert_eq!(machines.status(&lookup), Some(404));
    servers[1].kill9();
    servers[2].kill9();
    eventually("its doubt", LIMIT, || (machines.status(&lookup) == Some(503)).then_some(()));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_master_that_was_replaced_says_so_and_its_remedy_brings_it_back() {
    let machines = Machines::new();
    let old = tempfile::tempdir().unwrap();
    let mut servers = machines.cluster();
    let master = machines.dir(2).join("master");
    machines.await_healthy(3);
    servers[2].kill9();
    copy_dir(&master, &old.path().join("master"));
    fs::remove_dir_all(&master).unwrap();
    servers[2].restart();
    machines.await_healthy(3);
    servers[2].kill9();
    roll_back(&master, &old.path().join("master"));
    servers[2].spawn();

    let finding = machines.await_finding(2, "MASTER_REMOVED", &machines.master(2));
    assert_eq!(machines.health(2).unwrap()["findings"].as_array().unwrap().len(), 1);
    machines.await_finding(0, "MASTER_REMOVED", &machines.master(2));
    servers[2].kill9();
    machines.apply_remedy(&finding);
    servers[2].restart();
    machines.await_healthy(3);
}

#[test]
#[ignore = "scenario"]
fn scenario_masters_that_shift_onto_a_lost_ones_machine_leave_an_address_to_its_replacement() {
    let machines = Machines::new();
    let mut servers = machines.cluster();
    machines.await_healthy(3);
    servers.iter_mut().for_each(|server| server.kill9());
    fs::remove_dir_all(machines.dir(2).join("master")).unwrap();
    for from in [1, 0] {
        fs::rename(machines.dir(from).join("master"), machines.dir(from + 1).join("master"))
            .unwrap();
    }
    servers.iter_mut().for_each(|server| server.spawn());
    machines.await_healthy(3);
}
