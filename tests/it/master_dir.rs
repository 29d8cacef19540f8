//! `--master-dir` keeps the masters' state outside the data directories. A `Mount` stands for an SSD.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    disk_identity::mount::Mount,
    harness::{Server, ServerBuilder, dulse, eventually, run},
    s3_client::Caller,
    several_disks::{Disks, LIMIT, Stored, admin, assert_refused, await_finding, await_whole},
};

/// The mount point of an SSD, numbered from 1.
fn ssd(disks: &Disks, number: usize) -> PathBuf {
    disks.dir(0).with_file_name(format!("ssd{number}"))
}

fn state(disks: &Disks, number: usize) -> PathBuf {
    ssd(disks, number).join("dulse")
}

fn with_ssds(disks: &Disks, data: &[usize], ssds: &[usize]) -> ServerBuilder {
    let flag = |number: &usize| format!("--master-dir={}", state(disks, *number).display());
    ssds.iter().map(flag).fold(disks.server(data), ServerBuilder::flag)
}

/// Moves a directory of files, also to another file system.
fn move_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
    fs::remove_dir_all(from).unwrap();
}

fn asks_to_move(from: &Path, to: &Path) -> String {
    format!("the files in {} to {}", from.display(), to.display())
}

fn await_log(server: &Server, text: &str) {
    eventually(text, LIMIT, || server.stderr().contains(text).then_some(()));
}

fn recover_from(dir: &Path) -> String {
    let output = run(dulse().args(["cluster", "recover", "--dry-run", "--survivor"]).arg(dir));
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn the_flag_is_added_changed_and_dropped_by_the_steps_that_its_refusals_name() {
    let disks = Disks::choose();
    let mut server = disks.server(&[1]).start();
    let stored = Stored::on(&server);
    assert!(server.terminate().success());
    let usual = disks.dir(1).join("master");
    let [first, second] = [1, 2].map(|number| state(&disks, number));
    let steps: [(&Path, &Path, &[usize]); 3] =
        [(&usual, &first, &[1]), (&first, &second, &[2]), (&second, &usual, &[])];
    for (from, to, ssds) in steps {
        assert_refused(with_ssds(&disks, &[1], ssds), &asks_to_move(from, to));
        if ssds.is_empty() {
            fs::remove_file(&usual).unwrap();
        }
        move_dir(from, to);
        let mut server = with_ssds(&disks, &[1], ssds).start();
        stored.assert_kept(&server);
        assert!(server.terminate().success());
        assert!(!from.is_dir(), "nothing is created in {}", from.display());
        let text = recover_from(&disks.dir(1));
        assert!(text.contains("has the log up to"), "{text}");
    }
}

#[test]
fn the_setting_is_also_a_variable_and_a_key() {
    let disks = Disks::choose();
    let dir = state(&disks, 1);
    let mut server = disks.server(&[1]).env("DULSE_MASTER_DIR", dir.to_str().unwrap()).start();
    assert!(dir.join("raft.redb").exists());
    assert!(server.terminate().success());
    let file = ssd(&disks, 1).join("dulse.toml");
    fs::write(&file, format!("master-dir = '{}'", dir.display())).unwrap();
    let server = disks.server(&[1]).flag(format!("--config={}", file.display())).start();
    assert!(server.stdout().contains(dir.to_str().unwrap()), "{}", server.stdout());
}

#[test]
fn an_emptied_directory_founds_no_cluster_beside_the_volumes() {
    let disks = Disks::choose();
    let mut server = with_ssds(&disks, &[1], &[1]).start();
    let stored = Stored::on(&server);
    assert!(server.terminate().success());
    move_dir(&state(&disks, 1), &state(&disks, 2));
    server.spawn();
    await_log(&server, "cannot initialize the cluster");
    assert!(server.terminate().success());

    fs::remove_dir_all(state(&disks, 1)).unwrap();
    move_dir(&state(&disks, 2), &state(&disks, 1));
    server.restart();
    stored.assert_kept(&server);
}

#[test]
fn a_backup_is_restored_in_place_with_its_master_elsewhere() {
    let disks = Disks::choose();
    let mut server = with_ssds(&disks, &[2], &[1]).start();
    Stored::on(&server);
    let output = admin(&server, &["backup", "create", disks.dir(1).to_str().unwrap()]);
    assert!(output.status.success(), "{output:?}");
    assert!(server.terminate().success());
    assert_refused(with_ssds(&disks, &[1], &[1]), "the restore of a backup needs a new master");
    move_dir(&state(&disks, 1), &state(&disks, 2));

    let mut restored = with_ssds(&disks, &[1], &[1]).start();
    assert_eq!(Caller::of(&restored).get("/bucket/3").text(), "3");
    assert!(restored.terminate().success());
    assert_refused(disks.server(&[1]), "belongs to a server with --master-dir");
}

#[test]
fn an_unmounted_ssd_is_awaited() {
    let disks = Disks::choose();
    let Some(mount) = Mount::new(&ssd(&disks, 1)) else { return };
    let mut server = with_ssds(&disks, &[1], &[1]).start();
    let stored = Stored::on(&server);
    mount.detach();
    assert_eq!(server.wait_for_exit().code(), Some(1));
    server.spawn();
    await_log(&server, "waiting for the disk of");
    assert!(!state(&disks, 1).exists());
    mount.attach();
    server.await_ready();
    stored.assert_kept(&server);
}

/// Copies the files of `dir` to a new disk, and mounts that over them at `mount_point`.
fn copy_to_new_disk(mount_point: &Path, dir: &Path) -> Option<Mount> {
    let aside = mount_point.with_extension("copy");
    assert!(run(Command::new("cp").arg("-a").arg(dir).arg(&aside)).status.success());
    let mount = Mount::new(mount_point)?;
    assert!(run(Command::new("cp").arg("-aT").arg(&aside).arg(dir)).status.success());
    Some(mount)
}

#[test]
fn an_outdated_copy_beneath_an_unmounted_disk_is_not_used() {
    for is_master_dir in [true, false] {
        let disks = Disks::choose();
        let home = tempfile::tempdir().unwrap();
        let builder = with_ssds(&disks, &[1], if is_master_dir { &[1] } else { &[] });
        let mut server = builder.env("XDG_STATE_HOME", home.path().to_str().unwrap()).start();
        assert!(server.terminate().success());
        let mount_point = if is_master_dir { ssd(&disks, 1) } else { disks.dir(1) };
        let dir = if is_master_dir { state(&disks, 1) } else { disks.dir(1) };
        let Some(mount) = copy_to_new_disk(&mount_point, &dir) else { return };
        server.restart();
        let stored = Stored::on(&server);
        assert!(server.terminate().success());

        mount.detach();
        server.spawn();
        await_log(&server, "may be an outdated copy");
        mount.attach();
        server.await_ready();
        stored.assert_kept(&server);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_runs_on_its_other_disks_beside_an_outdated_copy() {
    let disks = Disks::choose();
    let home = tempfile::tempdir().unwrap();
    let builder = disks.server(&[1, 2, 3]).env("XDG_STATE_HOME", home.path().to_str().unwrap());
    let mut server = builder.start();
    assert!(server.terminate().success());
    let Some(mount) = copy_to_new_disk(&disks.dir(3), &disks.dir(3)) else { return };
    server.restart();
    let stored = Stored::on(&server);
    assert!(server.terminate().success());
    mount.detach();
    for has_state_dir in [true, false] {
        if !has_state_dir {
            fs::remove_dir_all(home.path().join("dulse")).unwrap();
        }
        server.restart();
        let finding = await_finding(&server, "DISK_FAILED").to_string();
        assert!(finding.contains("may be an outdated copy"), "{finding}");
        stored.assert_kept(&server);
        assert!(server.terminate().success());
    }
}

#[test]
fn state_that_was_moved_off_its_disk_is_used_once_that_is_declared() {
    let disks = Disks::choose();
    let Some(mount) = Mount::new(&ssd(&disks, 1)) else { return };
    let mut server = with_ssds(&disks, &[1], &[1]).start();
    let stored = Stored::on(&server);
    assert!(server.terminate().success());
    move_dir(&state(&disks, 1), &state(&disks, 2));
    mount.detach();
    move_dir(&state(&disks, 2), &state(&disks, 1));
    server.spawn();
    await_log(&server, "may be an outdated copy");
    let declaration = state(&disks, 1).join("moved");
    fs::write(&declaration, "").unwrap();
    server.await_ready();
    assert!(!declaration.exists());
    assert!(server.terminate().success());
    server.restart();
    stored.assert_kept(&server);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_machine_moves_its_three_masters_to_ssds_and_survives_the_loss_of_one() {
    let disks = Disks::choose();
    let mounts: Option<Vec<Mount>> = (1..=3).map(|it| Mount::new(&ssd(&disks, it))).collect();
    let Some(mounts) = mounts else { return };
    let mut server = disks.server(&[1, 2, 3, 4]).start();
    let mut stored = Stored::on(&server);
    assert!(server.terminate().success());
    // The roster says which disk has which master, whatever the order of `--dir`.
    let builder = |ssds: &[usize]| with_ssds(&disks, &[4, 3, 2, 1], ssds);
    assert_refused(builder(&[1]), "a --master-dir for each");
    for number in 1..=3 {
        let usual = disks.dir(number).join("master");
        assert_refused(builder(&[1, 2, 3]), &asks_to_move(&usual, &state(&disks, number)));
        move_dir(&usual, &state(&disks, number));
    }
    let mut server = builder(&[1, 2, 3]).start();
    await_whole(&server, 4);

    mounts[0].detach();
    let finding = await_finding(&server, "DISK_FAILED");
    assert!(finding.contains("ssd1"), "{finding}");
    stored.add(&server);
    server.kill9();
    server.restart();
    assert!(await_finding(&server, "DISK_FAILED").contains("nothing is mounted at"));
    stored.assert_kept(&server);
    assert!(!state(&disks, 1).exists());

    // An empty replacement gets a master without a restart.
    let _replacement = Mount::new(&ssd(&disks, 1));
    await_whole(&server, 4);
    assert!((1..=4).all(|disk| disks.dir(disk).join("master").is_file()));
    let drained = admin(&server, &["cluster", "drain", &disks.address(4)]);
    let text = String::from_utf8([drained.stdout, drained.stderr].concat()).unwrap();
    assert!(text.contains("can be shut down") && !text.contains("master"), "{text}");
    stored.assert_kept(&server);
    assert!(server.terminate().success());

    assert_refused(builder(&[2, 1, 3]), "belongs to a server with --master-dir");
    assert_refused(builder(&[]), &asks_to_move(&state(&disks, 2), &disks.dir(2).join("master")));
    assert!(recover_from(&disks.dir(1)).contains("name one of those"));
}
