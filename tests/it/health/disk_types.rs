//! A volume's disk type never keeps it from having its replicas.

use std::collections::BTreeSet;

use reqwest::Method;

use super::{LIMIT, machines::Machines};
use crate::{
    harness::{Server, eventually},
    http::{attempt, get},
};

fn with_ssd(machines: &Machines, n: usize) -> Server {
    machines.volume_server(n, n).dir(format!("{}:ssd", machines.dir(n).display())).start()
}

fn upload_to_ssd(machines: &Machines) -> (String, String) {
    let body = format!("file {:016x}", rand::random::<u64>());
    let url = format!("{}/submit?disk=ssd", machines.url(0));
    let submit =
        || attempt(Method::POST, &url, &[("content-type", "a/b")], body.clone().into()).ok();
    let stored = eventually("an upload", LIMIT, || submit().filter(|answer| answer.status == 201));
    (stored.json()["fid"].as_str().unwrap().to_owned(), body)
}

fn disk_of(machines: &Machines, (fid, _): &(String, String)) -> String {
    let id: u64 = fid.split_once(',').unwrap().0.parse().unwrap();
    let status = get(&format!("{}/ui/status.json", machines.url(0))).json();
    let volume = status["volumes"].as_array().unwrap().iter().find(|volume| volume["id"] == id);
    volume.unwrap()["disk"].as_str().unwrap().to_owned()
}

#[test]
#[ignore = "scenario"]
fn scenario_the_replicas_of_a_forgotten_ssd_go_to_hard_disks() {
    let machines = Machines::new();
    let master = machines.only_master().flag("--default-replication=001");
    let _master = master.flag("--repair-delay=1s").start();
    let mut ssds = [1, 2].map(|n| with_ssd(&machines, n));
    let _hdds = [3, 4].map(|n| machines.volume_server(n, n).start());
    let file = upload_to_ssd(&machines);
    ssds[1].kill9();
    let finding = machines.await_finding(0, "VOLUME_UNDER_REPLICATED", "type ssd");
    machines.apply_remedy(&finding);
    machines.await_healthy(3);
    let places = machines.places_of(&file);
    assert!(places.contains(&1) && (places.contains(&3) || places.contains(&4)), "{places:?}");
    assert_eq!(disk_of(&machines, &file), "hdd");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_move_a_drain_and_a_restore_change_the_type_and_say_so() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let _ssd = with_ssd(&machines, 1);
    let _hdd = machines.volume_server(2, 2).start();
    let file = upload_to_ssd(&machines);
    let id = file.0.split_once(',').unwrap().0;
    let backup = machines.dir(4).join("backup").display().to_string();
    machines.succeed(&["backup", "create", &backup]);
    for (n, disk) in [(2, "hdd"), (1, "ssd")] {
        let said = machines.succeed(&["volume", "move", id, "--to", &machines.volume(n)]);
        assert!(said.contains(&format!("its disk type becomes {disk}")), "{said}");
        assert_eq!(disk_of(&machines, &file), disk);
    }

    let said = machines.succeed(&["cluster", "drain", &machines.volume(1)]);
    assert!(said.contains("changes to hdd, because no other server of type ssd"), "{said}");
    eventually("the move", LIMIT, || {
        (machines.places_of(&file) == BTreeSet::from([2])).then_some(())
    });
    machines.await_readable(std::slice::from_ref(&file));

    let new = Machines::new();
    let _master = new.only_master().start();
    let _hdd = new.volume_server(1, 1).start();
    let said = new.succeed(&["backup", "restore-cluster", &backup]);
    assert!(said.contains("onto a disk of type hdd, instead of ssd"), "{said}");
    new.await_readable(&[file]);
}

#[test]
#[ignore = "scenario"]
fn scenario_no_command_gives_a_volume_a_type_or_a_replication_that_lacks_servers() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let in_rack = |n, disk: &str, rack: &str| {
        let dir = format!("{}:{disk}", machines.dir(n).display());
        machines.volume_server(n, n).dir(dir).flag(format!("--rack={rack}")).start()
    };
    let _ssds = [1, 2].map(|n| in_rack(n, "ssd", "a"));
    machines.succeed(&["cluster", "set-replication", "001"]);
    let file = upload_to_ssd(&machines);
    let id = file.0.split_once(',').unwrap().0;
    let _first_hdd = in_rack(3, "hdd", "a");
    let (_, said) = machines.command(&[
        "volume",
        "move",
        id,
        "--from",
        &machines.volume(1),
        "--to",
        &machines.volume(3),
    ]);
    assert!(said.contains("its replication needs 2 servers of that type"), "{said}");

    let _second_hdd = in_rack(4, "hdd", "b");
    let said = machines.succeed(&["cluster", "set-replication", "010"]);
    assert!(said.contains("stays, because too few servers of disk type ssd"), "{said}");
    machines.await_healthy(4);
}

#[test]
fn a_refused_drain_gives_only_its_reason() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let _only = machines.volume_server(1, 1).start();
    machines.upload(0, 1);
    let (_, said) = machines.command(&["cluster", "drain", &machines.volume(1)]);
    assert!(said.starts_with(&format!("error: cannot drain {}: ", machines.volume(1))), "{said}");
}
