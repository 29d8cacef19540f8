//! Commands and findings go by the replicas that exist, wherever they turn up.

use std::{fs, thread};

use rustix::process::Signal;

use super::{
    LIMIT,
    machines::{
        Machines, VOLUME_FILES, copy_dir, copy_volume, remove_volume, roll_back, sentence,
        volume_of,
    },
};
use crate::{harness::eventually, http::get, masters::try_submit};

fn forget(machines: &Machines, n: usize) -> String {
    machines.await_finding(0, "SERVER_GONE", &machines.volume(n));
    machines.succeed(&["cluster", "forget", &machines.volume(n), "--yes"])
}

#[test]
#[ignore = "scenario"]
fn scenario_the_replicas_of_a_forgotten_server_count_once_it_has_returned() {
    let machines = Machines::new();
    let _master = machines.only_master().flag("--default-replication=001").start();
    let [cut_off, mut other] = [1, 2].map(|n| machines.volume_server(n, n).start());
    let files = machines.upload(0, 3);
    cut_off.signal(Signal::STOP);
    forget(&machines, 1);
    cut_off.signal(Signal::CONT);
    machines.await_healthy(2);
    other.kill9();
    let outcome = forget(&machines, 2);
    assert!(outcome.contains("no volumes were lost"), "{outcome}");
    machines.await_readable(&files);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_lost_volumes_of_a_forgotten_server_can_be_taken_back_or_deleted() {
    let machines = Machines::new();
    let mut master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let files = machines.upload(0, 1);
    server.kill9();
    assert!(forget(&machines, 1).contains("lost volume"));
    master.kill9();
    master.restart();
    server.restart();
    machines.accept_copy("REPLICA_UNASSIGNED", 1);
    machines.await_readable(&files);
    machines.await_healthy(1);

    server.kill9();
    forget(&machines, 1);
    server.restart();
    machines.await_finding(0, "REPLICA_UNASSIGNED", "dulse volume delete");
    let (is_drained, refusal) = machines.command(&["cluster", "drain", &machines.volume(1)]);
    assert!(!is_drained && refusal.contains("last copy"), "{refusal}");
    machines.confirm(&format!("dulse volume delete {}", volume_of(&files[0])), "--yes");
    eventually("the deletion", LIMIT, || machines.places_of(&files[0]).is_empty().then_some(()));
}

#[test]
#[ignore = "scenario"]
fn scenario_files_that_were_moved_by_hand_are_served_from_their_new_place_after_one_command() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let first = machines.volume_server(1, 1).start();
    let files = machines.upload(0, 1);
    let (volume, mut servers) =
        (volume_of(&files[0]), [first, machines.volume_server(2, 2).start()]);
    for (from, to, suffixes) in [(1, 2, &VOLUME_FILES[..]), (2, 1, &VOLUME_FILES[..3])] {
        servers.iter_mut().for_each(|server| assert!(server.terminate().success()));
        copy_volume(volume, suffixes, &machines.dir(from), &machines.dir(to));
        remove_volume(volume, &machines.dir(from));
        servers.iter_mut().for_each(|server| server.restart());
        machines.accept_copy("REPLICA_UNASSIGNED", to);
        machines.await_readable(&files);
        machines.await_healthy(2);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_last_copy_that_was_moved_by_hand_is_not_deleted_with_its_lost_server() {
    for is_forgotten_first in [true, false] {
        let machines = Machines::new();
        let _master = machines.only_master().start();
        let mut lost = machines.volume_server(1, 1).start();
        let files = machines.upload(0, 1);
        let volume = volume_of(&files[0]);
        assert!(lost.terminate().success());
        copy_volume(volume, &VOLUME_FILES, &machines.dir(1), &machines.dir(2));
        if is_forgotten_first {
            forget(&machines, 1);
        }
        let _other = machines.volume_server(2, 2).start();
        if !is_forgotten_first {
            assert!(forget(&machines, 1).contains("keep its disks"));
            let (is_deleted, text) = machines.command(&["volume", "delete", volume, "--yes"]);
            assert!(!is_deleted && text.contains(&machines.volume(2)), "{text}");
        }
        machines.accept_copy("REPLICA_UNASSIGNED", 2);
        machines.await_readable(&files);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_restored_masters_describe_both_replicas_of_a_moved_volume_and_offer_the_newer() {
    let machines = Machines::new();
    let mut first = machines.alone(0).start();
    let mut files = machines.upload(0, 1);
    assert!(first.terminate().success());
    copy_dir(&machines.dir(0), &machines.dir(2));
    first.restart();
    let _second = machines.volume_server(1, 1).start();
    machines.succeed(&["volume", "move", volume_of(&files[0]), "--to", &machines.volume(1)]);
    let volume = volume_of(&files[0]).to_owned();
    files.push(eventually("an upload to it", LIMIT, || {
        machines.upload(0, 1).pop().filter(|it| volume_of(it) == volume)
    }));
    first.kill9();
    roll_back(&machines.dir(0), &machines.dir(2));
    first.restart();

    let finding = machines.await_finding(0, "REPLICA_UNASSIGNED", "it is newer");
    for part in
        [format!("{} (1 file", machines.volume(0)), format!("{} (2 files", machines.volume(1))]
    {
        assert!(sentence(&finding).contains(&part), "{finding}");
    }
    machines.confirm(finding["commands"][0].as_str().unwrap(), "--may-lose");
    machines.await_readable(&files);
    eventually("the older one goes", LIMIT, || {
        (!machines.places_of(&files[0]).contains(&0)).then_some(())
    });
    assert!(!machines.dir(0).join("set-aside").exists());
}

#[test]
fn the_volumes_of_a_disk_that_moved_to_another_machine_are_served_from_there() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let second_disk = format!("--dir={}", machines.dir(3).display());
    let mut server = machines.volume_server(1, 1).flag(second_disk).flag("--max-volumes=1").start();
    assert_eq!(get(&format!("{}/vol/grow?count=2", machines.url(0))).status, 200);
    let mut files = Vec::new();
    eventually("a file on the second disk", LIMIT, || {
        files.extend(machines.upload(0, 1));
        machines.places_of(files.last()?).contains(&3).then_some(())
    });
    assert!(server.terminate().success());
    fs::rename(machines.dir(3), machines.dir(2)).unwrap();
    let _rest = machines.volume_server(1, 1).start();
    let mut moved = machines.volume_server(2, 2).spawn();

    let finding = machines.await_finding(0, "SERVER_COPY", "as a new server");
    assert!(!machines.health(0).unwrap()["findings"].to_string().contains("volume delete"));
    moved.kill9();
    machines.apply_remedy(&finding);
    moved.restart();
    machines.accept_copy("REPLICA_UNASSIGNED", 2);
    machines.await_readable(&files);
    machines.await_healthy(2);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_drain_outlasts_a_pause_of_its_server() {
    let machines = Machines::new();
    let master = machines.only_master().flag("--default-replication=001");
    let _master = master.flag("--repair-delay=1s").start();
    let start = |n| machines.volume_server(n, n).flag("--repair-rate=1MB").start();
    let [leaving, _staying] = [1, 2].map(start);
    let body = "x".repeat(5_000_000);
    eventually("an upload", LIMIT, || try_submit(&machines.url(0), &body).ok());
    let last = machines.upload(0, 1).remove(0);
    let _added = start(3);
    thread::scope(|scope| {
        let drain = scope.spawn(|| machines.succeed(&["cluster", "drain", &machines.volume(1)]));
        leaving.signal(Signal::STOP);
        assert!(drain.join().unwrap().contains("can be shut down"));
    });
    assert!(machines.places_of(&last).is_superset(&[2, 3].into()));
}

#[test]
fn forgetting_the_partner_of_a_stale_replica_needs_confirmation() {
    let machines = Machines::new();
    let _master = machines.only_master().flag("--default-replication=001").start();
    let [mut restored, mut current] = [1, 2].map(|n| machines.volume_server(n, n).start());
    machines.upload(0, 1);
    copy_dir(&machines.dir(1), &machines.dir(3));
    machines.upload(0, 3);
    // The open epoch after a restart records the mark.
    assert!(restored.terminate().success());
    restored.restart();
    machines.await_healthy(2);
    assert!(restored.terminate().success() && current.terminate().success());
    roll_back(&machines.dir(1), &machines.dir(3));
    restored.restart();
    machines.await_finding(0, "VOLUME_STALE", "cannot be read");
    let (is_done, warning) = machines.command(&["cluster", "forget", &machines.volume(2)]);
    assert!(!is_done && warning.contains("only current replica"), "{warning}");
    assert!(forget(&machines, 2).contains("keep its disks"));
}
