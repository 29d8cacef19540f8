//! Copied and restored directories never hide an acknowledged file.

use std::{collections::BTreeSet, fs, path::Path};

use super::{
    LIMIT,
    machines::{Machines, copy_dir, roll_back},
};
use crate::{harness::eventually, http::get};

#[test]
fn a_copy_of_a_directory_never_takes_the_place_of_its_original() {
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

    let finding = machines.await_finding(0, "SERVER_COPY", "mv ");
    assert!(finding["sentence"].to_string().contains(&machines.volume(1)), "{finding}");
    copy.kill9();
    machines.apply_remedy(&finding);
    copy.restart();
    machines.await_healthy(2);
}

#[test]
fn a_copy_that_knows_only_a_follower_is_named() {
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

    machines.await_finding(0, "SERVER_COPY", "accept-copy");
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
fn a_master_from_a_backup_offers_to_take_over_the_volumes_that_it_lacks() {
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
fn a_rolled_back_replica_is_repaired_without_an_operator() {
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

fn copy_volume(volume: &str, from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for suffix in ["dat", "idx", "vif", "dulse"] {
        let name = format!("{volume}.{suffix}");
        fs::copy(from.join(&name), to.join(&name)).unwrap();
    }
}

#[test]
fn older_files_of_a_single_replica_serve_only_once_their_loss_is_accepted() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut server = machines.volume_server(1, 1).start();
    let kept = machines.upload(0, 1);
    let volume = kept[0].0.split(',').next().unwrap();
    let (dir, older, newer) = (machines.dir(1), machines.dir(2), machines.dir(3));
    copy_volume(volume, &dir, &older);
    let later = machines.upload(0, 4);
    assert!(later[0].0.starts_with(&format!("{volume},")));
    assert!(server.terminate().success());
    copy_volume(volume, &dir, &newer);

    // A start on a damaged volume does not make its older files pass.
    let dat = fs::File::options().write(true).open(dir.join(format!("{volume}.dat"))).unwrap();
    dat.set_len(dat.metadata().unwrap().len() / 2).unwrap();
    server.spawn();
    machines.await_finding(0, "VOLUME_DAMAGED", volume);
    assert!(server.terminate().success());

    let message = format!("files of volume {volume} are older");
    copy_volume(volume, &older, &dir);
    server.spawn();
    machines.await_finding(0, "SERVER_COPY", &message);
    assert!(server.terminate().success());
    copy_volume(volume, &newer, &dir);
    server.restart();
    machines.await_readable(&later);

    assert!(server.terminate().success());
    copy_volume(volume, &older, &dir);
    server.spawn();
    machines.await_finding(0, "SERVER_COPY", &message);
    let accept = ["cluster", "accept-copy", &machines.volume(1), "--yes"];
    eventually("the acceptance", LIMIT, || machines.command(&accept).0.then_some(()));
    server.await_ready();
    assert!(server.terminate().success());
    server.restart();
    machines.await_readable(&kept);

    // The files that were given up are longer, but lack what was written since.
    assert!(machines.upload(0, 1)[0].0.starts_with(&format!("{volume},")));
    assert!(server.terminate().success());
    copy_volume(volume, &newer, &dir);
    server.spawn();
    machines.await_finding(0, "SERVER_COPY", &message);
}

#[test]
fn a_last_copy_that_was_moved_by_hand_is_not_deleted_with_its_lost_server() {
    let machines = Machines::new();
    let _master = machines.only_master().start();
    let mut lost = machines.volume_server(1, 1).start();
    let files = machines.upload(0, 1);
    let volume = files[0].0.split(',').next().unwrap();
    assert!(lost.terminate().success());
    copy_volume(volume, &machines.dir(1), &machines.dir(2));
    let _other = machines.volume_server(2, 2).start();
    machines.await_finding(0, "CONTRADICTION", &machines.volume(2));

    let address = machines.volume(1);
    for words in [["cluster", "forget", &address, "--yes"], ["volume", "delete", volume, "--yes"]] {
        let (has_succeeded, text) = machines.command(&words);
        assert!(!has_succeeded && text.contains(&machines.volume(2)), "{text}");
    }
    assert!(machines.places_of(&files[0]).contains(&2));
}

#[test]
fn a_restored_server_denies_no_file_that_a_running_copy_of_it_has() {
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
    machines.await_finding(0, "SERVER_COPY", &format!("masters lack: run `dulse cluster {accept}"));
    let at_older = format!("http://{}/{}", machines.volume(1), files[3].0);
    eventually("a refusal", LIMIT, || (machines.status(&at_older) == Some(503)).then_some(()));

    // Nor does the newer one win by being alone.
    older.kill9();
    master.kill9();
    master.restart();
    machines.await_finding(0, "SERVER_COPY", &format!("{accept}` if it is permanently lost"));
    let accept = ["cluster", "accept-copy", &machines.volume(2), "--yes"];
    eventually("the older one has left", LIMIT, || machines.command(&accept).0.then_some(()));
    machines.apply_remedy(&machines.await_finding(0, "CONTRADICTION", &machines.volume(2)));
    machines.await_readable(&files);
}
