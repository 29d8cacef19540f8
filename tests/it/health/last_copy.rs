//! Commands and findings are based on the replicas that exist, wherever they are found.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    process::Stdio,
    thread,
};

use reqwest::Method;
use rustix::process::{Signal, geteuid};

use super::{
    LIMIT,
    machines::{
        Machines, VOLUME_FILES, copy_volume, remove_volume, roll_back, sentence, volume_of,
    },
    stale_replicas::upload_beside,
};
use crate::{
    harness::{Server, ServerBuilder, dulse, eventually},
    http::{get, send},
    live_dir::copy_dir,
    masters::try_submit,
};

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
    let volume = volume_of(&files[0]);
    let mut servers = [first, machines.volume_server(2, 2).start()];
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

type Files = Vec<(String, String)>;

/// Runs a command that copies the only volume of place 1 to place 2, and interrupts it early.
fn begin_slow_copy(machines: &Machines, words: &[&str]) -> ([Server; 3], Files) {
    let master = machines.only_master().start();
    let source = machines.volume_server(1, 1).flag("--max-volumes=1");
    let source = source.flag("--repair-rate=500kB").start();
    let mut files = machines.upload(0, 1);
    for letter in 'a'..='t' {
        let body = letter.to_string().repeat(700_000);
        files.push((try_submit(&machines.url(0), &body).unwrap(), body));
    }
    let target = machines.volume_server(2, 2).start();
    let mut command = dulse();
    command.args(words).env("DULSE_MASTER", machines.master(0)).stdout(Stdio::null());
    command.env("DULSE_CLUSTER_SECRET_FILE", machines.dir(0).with_file_name("secret"));
    let mut running = command.spawn().unwrap();
    eventually("a part arrives", LIMIT, || {
        (fs::metadata(machines.dir(2).join(".dulse-staged/1.dat")).ok()?.len() > 2_500_000)
            .then_some(())
    });
    running.kill().unwrap();
    running.wait().unwrap();
    ([master, source, target], files)
}

#[track_caller]
fn await_single_replica(machines: &Machines, files: &Files) {
    eventually("one replica", LIMIT, || (machines.places_of(&files[0]).len() == 1).then_some(()));
    machines.await_healthy(2);
    machines.await_readable(files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_drain_that_is_cancelled_during_a_copy_leaves_nothing_behind() {
    let machines = Machines::new();
    let drain = ["cluster", "drain", &machines.volume(1)];
    let (_servers, files) = begin_slow_copy(&machines, &drain);
    machines.succeed(&[&drain[..], &["--cancel"]].concat());
    await_single_replica(&machines, &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_move_whose_target_has_paused_can_be_repeated() {
    let machines = Machines::new();
    let command = ["volume", "move", "1", "--to", &machines.volume(2)];
    let ([master, mut source, target], files) = begin_slow_copy(&machines, &command);
    target.signal(Signal::STOP);
    eventually("the move is given up", LIMIT, || {
        master.stderr().contains("the replica move of volume 1 has ended").then_some(())
    });
    target.signal(Signal::CONT);
    await_single_replica(&machines, &files);
    // Without the low rate.
    assert!(source.terminate().success());
    let _source = machines.volume_server(1, 1).start();
    machines.await_healthy(2);
    machines.succeed(&command);
    await_single_replica(&machines, &files);
    assert_eq!(machines.places_of(&files[0]), [2].into());
}

#[test]
#[ignore = "scenario"]
fn scenario_files_that_were_copied_by_hand_are_discarded_only_if_the_volume_has_all_their_writes() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let mut files = machines.upload(0, 1);
    let volume = volume_of(&files[0]).to_owned();
    assert!(server.terminate().success());
    copy_volume(&volume, &VOLUME_FILES, &machines.dir(1), &machines.dir(2));
    server.restart();
    files.push(upload_beside(&machines, &files[0]));
    let _older = machines.volume_server(2, 2).start();
    await_single_replica(&machines, &files);

    // The other history goes on under a copy of the master, in the same epoch.
    let rehearsal = Machines::new();
    [0, 1].into_iter().for_each(|n| copy_dir(&machines.dir(n), &rehearsal.dir(n)));
    let mut copies = [rehearsal.only_master().start(), rehearsal.volume_server(1, 1).start()];
    upload_beside(&rehearsal, &files[0]);
    assert!(copies[1].terminate().success() && server.terminate().success());
    server.restart();
    files.extend([(); 2].map(|()| upload_beside(&machines, &files[0])));
    copy_volume(&volume, &VOLUME_FILES, &rehearsal.dir(1), &machines.dir(3));
    let _other = machines.volume_server(3, 3).start();
    machines.await_finding(0, "REPLICA_SET_ASIDE", "(3 files");
    machines.await_readable(&files);
}

/// Makes a server subject to file permissions, even if root starts it.
fn bound_by_modes(server: ServerBuilder) -> ServerBuilder {
    if geteuid().is_root() {
        server.run_by(&["setpriv", "--bounding-set=-dac_override", "--inh-caps=-dac_override"])
    } else {
        server
    }
}

fn set_mode(machines: &Machines, file: &str, mode: u32) {
    fs::set_permissions(machines.dir(1).join(file), Permissions::from_mode(mode)).unwrap();
}

#[test]
fn the_only_replica_is_served_read_only_if_its_file_cannot_be_written() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut server = bound_by_modes(machines.volume_server(1, 1)).flag("--max-volumes=1").start();
    let files = machines.upload(0, 3);
    // A crash leaves records after the checkpoint, and preallocated space.
    server.kill9();
    let dat = fs::read(machines.dir(1).join("1.dat")).unwrap();
    set_mode(&machines, "1.dat", 0o444);
    server.restart();
    machines.await_readable(&files);
    machines.await_finding(0, "VOLUME_FAILED", "1.dat cannot be opened for writing");
    assert!(!machines.health(0).unwrap()["findings"].to_string().contains("volume delete"));
    let url = format!("http://{}/{}", machines.volume(1), files[0].0);
    send(Method::DELETE, &url, &[], Vec::new()).error(503, "volume_read_only");
    assert!(server.terminate().success());
    assert!(fs::read(machines.dir(1).join("1.dat")).unwrap() == dat);

    set_mode(&machines, "1.dat", 0o644);
    server.restart();
    machines.await_healthy(1);
    machines.await_readable(&[files, machines.upload(0, 1)].concat());
}

#[test]
#[ignore = "scenario"]
fn scenario_a_replica_that_cannot_be_written_joins_no_epoch_and_is_not_called_missing() {
    let machines = Machines::new();
    let _master = machines.only_master().flag("--default-replication=001").start();
    let mut server = bound_by_modes(machines.volume_server(1, 1)).start();
    let mut partner = machines.volume_server(2, 2).start();
    let files = machines.upload(0, 1);
    server.kill9();
    partner.kill9();
    set_mode(&machines, &format!("{}.dat", volume_of(&files[0])), 0o444);
    server.restart();
    machines.await_finding(0, "VOLUME_NOT_SERVED", "cannot be opened for writing");
    assert!(!machines.health(0).unwrap()["findings"].to_string().contains("volume delete"));
    assert_eq!(get(&format!("http://{}/{}", machines.volume(1), files[0].0)).status, 503);
    partner.restart();
    machines.await_readable(&files);
}
