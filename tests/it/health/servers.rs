//! Every volume server that has joined is accounted for, and counts only if the masters can call it.

use super::machines::{Machines, host};

#[test]
#[ignore = "scenario"]
fn scenario_a_server_that_advertises_an_unreachable_address_is_named_and_gets_no_uploads() {
    let machines = Machines::new();
    let _first = machines.alone(0).start();
    // Nothing listens there.
    let advertised = host(4);
    let second = machines.volume_server(1, 1).flag(format!("--advertise={advertised}")).spawn();
    machines.await_finding(0, "SERVER_UNREACHABLE", &advertised);
    let (has_two, _) = machines.command(&["cluster", "wait", "--servers=2", "--timeout=1s"]);
    assert!(!has_two && !second.stdout().contains("ready"), "{}", second.stdout());
    machines.await_readable(&machines.upload(0, 10));
}

#[test]
fn a_lost_server_is_missed_after_all_masters_restart_until_it_is_forgotten() {
    let machines = Machines::new();
    let mut first = machines.alone(0).start();
    let mut second = machines.volume_server(1, 1).start();
    first.kill9();
    second.kill9();
    first.restart();
    let finding = machines.await_finding(0, "SERVER_GONE", &machines.volume(1));
    assert_eq!(machines.health(0).unwrap()["servers"][1]["state"], "gone");

    machines.apply_remedy(&finding);
    assert!(first.terminate().success());
    first.restart();
    machines.await_healthy(1);
}

#[test]
fn a_stopped_server_is_missed_unless_it_was_drained() {
    let machines = Machines::new();
    let _first = machines.alone(0).start();
    let mut second = machines.volume_server(1, 1).start();
    assert!(second.terminate().success());
    machines.await_finding(0, "SERVER_GONE", &machines.volume(1));

    second.restart();
    machines.succeed(&["cluster", "drain", &machines.volume(1)]);
    assert!(second.terminate().success());
    machines.await_healthy(1);
}

#[test]
fn two_lost_servers_at_one_address_are_forgotten_together() {
    let machines = Machines::new();
    let _first = machines.alone(0).start();
    for _ in 0..2 {
        assert!(machines.volume_server(1, 1).start().terminate().success());
        std::fs::remove_dir_all(machines.dir(1)).unwrap();
    }
    machines.succeed(&["cluster", "forget", &machines.volume(1)]);
    machines.await_healthy(1);
}
