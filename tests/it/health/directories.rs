//! Copied and restored directories never hide an acknowledged file.

use std::{collections::BTreeSet, fs};

use reqwest::Method;

use super::{
    LIMIT,
    machines::{Machines, remove_volume, roll_back, volume_of},
    stale_replicas::upload_beside,
};
use crate::{
    harness::eventually,
    http::{get, send},
    live_dir::copy_dir,
};

#[test]
#[ignore = "scenario"]
fn scenario_a_copy_of_a_directory_never_takes_the_place_of_its_original() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut original = machines.volume_server(1, 1).start();
    let mut files = machines.upload(0, 3);
    assert!(original.terminate().success());
    copy_dir(&machines.dir(1), &machines.dir(2));
    original.restart();
    let mut copy = machines.volume_server(2, 2).spawn();
    files.extend(machines.upload(0, 3));

    // The copy has the address to itself meanwhile.
    original.kill9();
    machines.await_finding(0, "SERVER_COPY", "accept-copy");
    let at_copy = |path: &str| machines.status(&format!("http://{}/{path}", machines.volume(2)));
    eventually("the copy knows", LIMIT, || (at_copy(&files[5].0) == Some(503)).then_some(()));
    assert_eq!(at_copy("readyz"), Some(503));
    original.restart();
    machines.await_readable(&files);

    let finding = machines.await_finding(0, "SERVER_COPY", "first run `mv ");
    assert!(finding["sentence"].to_string().contains(&machines.volume(1)), "{finding}");
    copy.kill9();
    machines.apply_remedy(&finding);
    copy.restart();
    machines.await_healthy(2);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_copy_that_knows_only_a_follower_is_named() {
    let machines = Machines::new();
    let [mut follower, _second, mut original] = machines.cluster();
    assert!(original.terminate().success());
    copy_dir(&machines.dir(2), &machines.dir(3));
    fs::remove_dir_all(machines.dir(3).join("master")).unwrap();
    original.restart();
    machines.await_healthy(3);
    assert!(follower.terminate().success());
    follower.restart();
    machines.await_healthy(3);
    let _copy = machines.volume_server(3, 3).spawn();
    machines.await_finding(1, "SERVER_COPY", &machines.volume(3));
}

#[test]
fn a_rolled_back_directory_serves_only_once_its_loss_is_accepted() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let kept = machines.upload(0, 3);
    // While it runs, so that only its stop tells the two apart.
    copy_dir(&machines.dir(1), &machines.dir(2));
    machines.upload(0, 3);
    assert!(server.terminate().success());
    copy_dir(&machines.dir(1), &machines.dir(3));
    roll_back(&machines.dir(1), &machines.dir(2));
    server.spawn();

    machines.await_finding(0, "VOLUME_STALE", "accept-copy");
    let accept = ["cluster", "accept-copy", &machines.volume(1)];
    let (is_accepted, loss) = machines.command(&accept);
    let volume = kept[0].0.split(',').next().unwrap();
    assert!(!is_accepted && loss.contains("is lost") && loss.contains(volume), "{loss}");
    machines.succeed(&[&accept[..], &["--yes"]].concat());
    server.await_ready();
    machines.await_readable(&kept);

    assert!(server.terminate().success());
    let _given_up = machines.volume_server(3, 3).spawn();
    machines.await_finding(0, "SERVER_COPY", &machines.volume(3));
}

#[test]
fn only_the_newest_of_two_copies_is_offered_as_the_replacement() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut original = machines.volume_server(1, 1).start();
    for copy in [2, 3] {
        machines.upload(0, 1);
        assert!(original.terminate().success());
        copy_dir(&machines.dir(1), &machines.dir(copy));
        original.restart();
    }
    original.kill9();
    let _copies = [2, 3].map(|n| machines.volume_server(n, n).spawn());

    let older = machines.await_finding(0, "SERVER_COPY", "runs on a newer one");
    assert!(!older.to_string().contains(&format!("accept-copy {}", machines.volume(2))), "{older}");
    machines.await_finding(0, "SERVER_COPY", &format!("accept-copy {}", machines.volume(3)));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_master_from_a_backup_offers_to_take_over_the_volumes_that_it_lacks() {
    let machines = Machines::new();
    let mut master = machines.only_master().start();
    let _server = machines.volume_server(1, 1).start();
    assert!(master.terminate().success());
    copy_dir(&machines.dir(0), &machines.dir(2));
    master.restart();
    let files = machines.upload(0, 1);
    assert!(master.terminate().success());
    roll_back(&machines.dir(0), &machines.dir(2));
    master.restart();

    machines.apply_remedy(&machines.await_finding(0, "CONTRADICTION", &machines.volume(1)));
    machines.await_readable(&files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_that_a_restored_master_lacks_tolerates_no_failure() {
    let machines = Machines::new();
    let mut master = machines.only_master().flag("--default-replication=001").start();
    let _servers = [1, 2].map(|n| machines.volume_server(n, n).start());
    let known = machines.upload(0, 1);
    assert!(master.terminate().success());
    copy_dir(&machines.dir(0), &machines.dir(3));
    master.restart();
    machines.await_healthy(2);
    let url = format!("{}/submit?replication=000", machines.url(0));
    assert_eq!(
        send(Method::POST, &url, &[("content-type", "text/plain")], b"unknown".to_vec()).status,
        201
    );
    assert!(master.terminate().success());
    roll_back(&machines.dir(0), &machines.dir(3));
    master.restart();

    machines.await_finding(0, "CONTRADICTION", "which this cluster does not have");
    machines.await_readable(&known);
    let health = eventually("both servers have reported", LIMIT, || {
        machines.health(0).filter(|health| health["tolerance"]["of"]["servers"] == 2)
    });
    assert_eq!(health["tolerance"]["servers"], 0, "{health}");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_rolled_back_replica_is_repaired_without_an_operator() {
    let machines = Machines::new();
    let _first = machines.alone(0).flag("--default-replication=001").start();
    let mut second = machines.volume_server(1, 1).start();
    let mut files = machines.upload(0, 3);
    assert!(second.terminate().success());
    copy_dir(&machines.dir(1), &machines.dir(2));
    second.restart();
    machines.await_healthy(2);
    files.extend(machines.upload(0, 3));
    assert!(second.terminate().success());
    roll_back(&machines.dir(1), &machines.dir(2));
    second.restart();
    machines.await_healthy(2);
    for file in &files {
        assert!(machines.places_of(file).is_superset(&[0, 1].into()), "{file:?}");
    }
}

/// The volumes that the master knows, after it has created one more.
fn grow(machines: &Machines) -> BTreeSet<u64> {
    eventually("a new volume", LIMIT, || {
        (get(&format!("{}/vol/grow?count=1", machines.url(0))).status == 200).then_some(())
    });
    let status = get(&format!("{}/ui/status.json", machines.url(0))).json();
    status["volumes"].as_array().unwrap().iter().map(|it| it["id"].as_u64().unwrap()).collect()
}

#[test]
fn a_restored_server_reuses_no_volume_id_of_a_server_that_joined_later() {
    let machines = Machines::new();
    let mut first = machines.alone(0).start();
    let copied = grow(&machines);
    assert!(first.terminate().success());
    copy_dir(&machines.dir(0), &machines.dir(2));
    first.restart();
    let mut second = machines.volume_server(1, 0).start();
    let forgotten = &grow(&machines) - &copied;
    assert_eq!(forgotten, [2].into(), "a restart skips no ids");
    second.kill9();
    first.kill9();

    roll_back(&machines.dir(0), &machines.dir(2));
    first.restart();
    assert!(grow(&machines).is_disjoint(&forgotten));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_running_copy_that_restored_masters_refuse_is_never_moved_away_with_its_writes() {
    let machines = Machines::new();
    let mut master = machines.only_master().start();
    let mut older = machines.volume_server(1, 1).start();
    machines.upload(0, 1);
    assert!(older.terminate().success() && master.terminate().success());
    copy_dir(&machines.dir(0), &machines.dir(3));
    copy_dir(&machines.dir(1), &machines.dir(2));
    master.restart();
    let _newer = machines.volume_server(2, 2).start();
    let files = machines.upload(0, 1);
    master.kill9();
    roll_back(&machines.dir(0), &machines.dir(3));
    master.restart();
    older.restart();

    // The directory in service then has more writes, and later ones.
    machines.upload(0, 8);
    let volume = format!("data of volume {} that", volume_of(&files[0]));
    let finding = machines.await_finding(0, "SERVER_COPY", &volume);
    assert_eq!(finding["commands"], serde_json::json!([]));
}

#[test]
#[ignore = "scenario"]
fn scenario_the_last_writes_of_a_killed_server_are_kept_when_its_directory_becomes_a_new_server() {
    let machines = Machines::new();
    let mut master = machines.only_master().start();
    let mut original = machines.volume_server(1, 1).start();
    assert!(master.terminate().success());
    copy_dir(&machines.dir(0), &machines.dir(3));
    master.restart();
    machines.upload(0, 1);
    assert!(original.terminate().success());
    copy_dir(&machines.dir(1), &machines.dir(2));
    original.restart();
    machines.upload(0, 2);
    original.kill9();
    master.kill9();
    roll_back(&machines.dir(0), &machines.dir(3));
    master.restart();
    copy_dir(&machines.dir(1), &machines.dir(4));
    roll_back(&machines.dir(1), &machines.dir(2));
    original.restart();
    machines.apply_remedy(&machines.await_finding(0, "CONTRADICTION", &machines.volume(1)));

    fs::remove_file(machines.dir(4).join("dulse.json")).unwrap();
    let _newer = machines.volume_server(4, 4).start();
    machines.await_finding(0, "REPLICA_SET_ASIDE", "3 files");
}

#[test]
#[ignore = "scenario"]
fn scenario_both_replicas_keep_the_writes_that_a_restored_cluster_lacks_under_new_identities() {
    let machines = Machines::new();
    let master = machines.only_master().flag("--default-replication=001").start();
    let mut all =
        [master, machines.volume_server(1, 1).start(), machines.volume_server(2, 2).start()];
    let first = machines.upload(0, 1);
    let backups = tempfile::tempdir().unwrap();
    let backup = |n: usize| backups.path().join(n.to_string());
    all.iter_mut().rev().for_each(|server| assert!(server.terminate().success()));
    (0..3).for_each(|n| copy_dir(&machines.dir(n), &backup(n)));
    all.iter_mut().for_each(|server| server.restart());
    machines.await_healthy(2);
    // A follower learns of a commit with the next write.
    for _ in 0..2 {
        upload_beside(&machines, &first[0]);
    }
    all.iter_mut().for_each(|server| server.kill9());
    (1..3).for_each(|n| copy_dir(&machines.dir(n), &machines.dir(n + 2)));
    (0..3).for_each(|n| roll_back(&machines.dir(n), &backup(n)));
    all.iter_mut().for_each(|server| server.restart());
    // The restored masters pass the epochs that they lost.
    for _ in 0..2 {
        machines.await_healthy(2);
        assert!(all[1].terminate().success());
        all[1].restart();
    }
    machines.await_healthy(2);

    let _newer = [3, 4].map(|n| {
        fs::remove_file(machines.dir(n).join("dulse.json")).unwrap();
        machines.volume_server(n, n).start()
    });
    for n in [3, 4] {
        machines.await_finding(
            0,
            "REPLICA_SET_ASIDE",
            &format!("{}/{}.", machines.volume(n), volume_of(&first[0])),
        );
    }
}

#[test]
fn a_copy_is_not_moved_away_with_the_only_files_of_a_volume_even_without_their_sidecar() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let files = machines.upload(0, 1);
    assert!(server.terminate().success());
    copy_dir(&machines.dir(1), &machines.dir(2));
    let volume = volume_of(&files[0]);
    remove_volume(volume, &machines.dir(1));
    fs::remove_file(machines.dir(2).join(format!("{volume}.dulse"))).unwrap();
    server.restart();
    let _copy = machines.volume_server(2, 2).spawn();
    machines.await_finding(0, "SERVER_COPY", &format!("has its volume {volume}"));
}

#[test]
#[ignore = "scenario"]
fn scenario_restored_masters_do_not_deny_a_volume_of_a_server_that_they_refuse() {
    let machines = Machines::new();
    let mut master = machines.only_master().start();
    assert!(machines.volume_server(1, 1).start().terminate().success());
    assert!(master.terminate().success());
    copy_dir(&machines.dir(0), &machines.dir(3));
    copy_dir(&machines.dir(1), &machines.dir(2));
    master.restart();
    let _moved = machines.volume_server(2, 2).start();
    let files = machines.upload(0, 1);
    master.kill9();
    roll_back(&machines.dir(0), &machines.dir(3));
    master.restart();
    machines.await_finding(0, "SERVER_COPY", "accept-copy");
    assert_eq!(get(&format!("{}/{}", machines.url(0), files[0].0)).status, 503);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_copy_with_writes_that_restored_masters_lack_is_named_and_can_take_over() {
    let machines = Machines::new();
    let mut master = machines.only_master().start();
    let mut older = machines.volume_server(1, 1).start();
    let mut files = machines.upload(0, 1);
    assert!(older.terminate().success() && master.terminate().success());
    copy_dir(&machines.dir(0), &machines.dir(3));
    copy_dir(&machines.dir(1), &machines.dir(2));
    master.restart();
    let mut newer = machines.volume_server(2, 2).start();
    grow(&machines);
    files.extend(machines.upload(0, 3));
    for _ in 0..3 {
        assert!(newer.terminate().success());
        newer.restart();
    }
    assert!(newer.terminate().success() && master.terminate().success());

    // The restored master meets the directory of its own time first.
    roll_back(&machines.dir(0), &machines.dir(3));
    master.restart();
    older.restart();
    newer.spawn();
    let accept = format!("accept-copy {}", machines.volume(2));
    let finding = machines.await_finding(0, "SERVER_COPY", "that the cluster lacks");
    assert_eq!(finding["commands"], serde_json::json!([]), "nothing may move it away");
    machines.await_readable(&files[..1]);

    // The newer one does not win by being alone.
    older.kill9();
    master.kill9();
    master.restart();
    machines.await_finding(0, "SERVER_COPY", &format!("{accept}` if it is permanently lost"));
    let accept = ["cluster", "accept-copy", &machines.volume(2), "--yes"];
    eventually("the older one has left", LIMIT, || machines.command(&accept).0.then_some(()));
    machines.apply_remedy(&machines.await_finding(0, "CONTRADICTION", &machines.volume(2)));
    machines.await_readable(&files);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_server_of_a_rehearsed_restore_does_not_displace_the_one_in_service() {
    let production = Machines::new();
    let rehearsal = Machines::new();
    let mut master = production.only_master().start();
    let mut server = production.volume_server(1, 1).start();
    let mut files = production.upload(0, 2);
    assert!(server.terminate().success() && master.terminate().success());
    [0, 1].into_iter().for_each(|n| copy_dir(&production.dir(n), &rehearsal.dir(n)));
    {
        let _master = rehearsal.only_master().start();
        // Just after a start, an upload could otherwise create a second volume.
        let mut copy = rehearsal.volume_server(1, 1).flag("--max-volumes=1").start();
        for _ in 0..3 {
            rehearsal.upload(0, 4);
            assert!(copy.terminate().success());
            copy.restart();
        }
    }
    master.restart();
    server.restart();
    files.extend(production.upload(0, 2));

    copy_dir(&rehearsal.dir(1), &production.dir(2));
    let mut copy = production.volume_server(2, 2).spawn();
    production.await_finding(0, "SERVER_COPY", "rehearsal");
    assert!(server.terminate().success());
    production.await_finding(0, "SERVER_COPY", "start that one instead");
    // A master that has restarted hears the copy first.
    master.kill9();
    master.restart();
    production.await_finding(0, "SERVER_COPY", "start that one instead");
    server.restart();
    production.await_readable(&files);

    // Under a new identity it is accepted as a server, but its volume is only kept.
    copy_dir(&rehearsal.dir(1), &production.dir(3));
    fs::remove_file(production.dir(3).join("dulse.json")).unwrap();
    let _renamed = production.volume_server(3, 3).start();
    eventually("production passes the rehearsal's epoch", LIMIT, || {
        assert!(server.terminate().success());
        server.restart();
        production.await_readable(&files);
        production.health(0)?["findings"].to_string().contains("REPLICA_SET_ASIDE").then_some(())
    });
    production.await_finding(0, "REPLICA_SET_ASIDE", "(14 files");

    // Its log is longer and has the same epochs, but another run wrote them.
    copy.kill9();
    assert!(server.terminate().success());
    roll_back(&production.dir(1), &production.dir(2));
    server.spawn();
    production.await_finding(0, "VOLUME_STALE", "accept-copy");
}
