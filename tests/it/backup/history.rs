//! A backup directory's history is never lost silently.

use std::{
    fs::{self, File},
    path::Path,
    process::Output,
};

use dulse_shared::timestamp::time_text;
use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

use crate::{
    backup::{
        commands::{
            Background, ROUND, administer, assert_failure, assert_intact, back_up, call_master,
            command, copy_of, fails, find, flip, store_cat, succeeds,
        },
        destinations::{await_state, other_file_system},
        generations::states,
        serving::Served,
    },
    disk_identity::mount::Mount,
    harness::{Server, run},
    health::safety::await_answer,
    http::send,
    needles::{Needles, body},
};

const NIGHTLY: &str = "backup create --name=nightly";

/// A user with a state directory, which the other tests' commands lack.
struct User(TempDir);

impl User {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn run(&self, server: &Server, words: &str, dir: &Path) -> Output {
        run(command(server, words).arg(dir).env("XDG_STATE_HOME", self.0.path()))
    }

    /// Runs the nightly backup, which has to succeed, and returns its warnings.
    #[track_caller]
    fn back_up(&self, server: &Server, dir: &Path) -> String {
        let output = self.run(server, NIGHTLY, dir);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    }
}

fn await_failure(server: &Server, words: &str) {
    let error = await_state(server, "nightly", "failing")["error"].take();
    assert!(error.as_str().unwrap().contains(words), "{error}");
}

#[test]
fn the_status_warns_of_a_deferral_in_a_backup_without_a_name() {
    let server = Server::builder().start();
    let dir = tempfile::tempdir().unwrap();
    for flag in ["--keep-last=3", "--keep-last=3", "--keep-last=3", "--keep-last=1"] {
        succeeds(&server, &format!("backup create {flag}"), dir.path());
    }
    succeeds(&server, "backup create", tempfile::tempdir().unwrap().path());
    let status = administer(&server, "status");
    assert!(status.contains("MIRROR_EXPIRING: in a backup without a name"), "{status}");
    succeeds(&server, "backup create --keep-last=1 --keep-daily=0 --keep-monthly=0", dir.path());
    assert!(!administer(&server, "status").contains("MIRROR_EXPIRING"));
}

#[test]
fn a_keep_flag_that_replaces_the_others_expires_nothing_until_all_three_are_given() {
    let server = Server::builder().start();
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..3 {
        succeeds(&server, NIGHTLY, dir.path());
    }
    let changed = succeeds(&server, &format!("{NIGHTLY} --keep-monthly=12"), dir.path());
    assert!(changed.contains("it expires 2 generations (2, 3)"), "{changed}");
    assert_eq!(states(dir.path()), "1 complete, 2 complete, 3 complete, 4 complete");
    let next = succeeds(&server, NIGHTLY, dir.path());
    assert!(next.contains("has replaced `--keep-last 3 --keep-daily 7`"), "{next}");
    let warns = || administer(&server, "status").contains("MIRROR_EXPIRING: in the backup nightly");
    assert!(warns());

    let all = "--keep-last 0 --keep-daily 0 --keep-monthly 12";
    assert!(changed.contains(all), "{changed}");
    let confirmed = succeeds(&server, &format!("{NIGHTLY} {all}"), dir.path());
    assert!(!confirmed.contains("has replaced"), "{confirmed}");
    assert!(!warns());
    // A month may have ended during the test, and then its last generation stays too.
    let left = states(dir.path());
    assert!(left.starts_with("1 ") && left.split(", ").count() <= 3, "{left}");
}

#[test]
fn the_runs_of_the_first_day_do_not_expire_the_state_before_a_mistake() {
    let server = Server::builder().start();
    let file = Needles::default().put(&server, b"deleted by mistake");
    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, NIGHTLY, dir.path());
    administer(&server, &format!("delete {}", file.fid));
    for _ in 0..4 {
        succeeds(&server, NIGHTLY, dir.path());
    }
    let first = Served::start(dir.path(), Some(1));
    assert_eq!(first.get_fid(&file.fid).unwrap(), b"deleted by mistake");
}

#[test]
fn generations_whose_files_have_vanished_are_a_notice_until_they_are_forgotten() {
    let server = Server::builder().start();
    store_cat(&server, b"meow");
    let dir = tempfile::tempdir().unwrap();
    let words = "backup create --name=nightly --keep-last=9";
    for _ in 0..3 {
        succeeds(&server, words, dir.path());
    }
    fs::remove_dir_all(dir.path().join("backup.generations")).unwrap();
    assert_eq!(states(dir.path()), "1 damaged, 2 damaged, 3 complete");
    for _ in 0..2 {
        assert!(succeeds(&server, words, dir.path()).contains("have vanished"));
        await_failure(&server, "--forget 1,2`");
    }
    assert!(administer(&server, "status").contains("MIRROR_FAILING"));

    succeeds(&server, "backup generations --forget=1,2", dir.path());
    assert!(!succeeds(&server, words, dir.path()).contains("vanished"));
    await_state(&server, "nightly", "current");
    assert_intact(dir.path());
}

#[test]
fn generations_are_listed_as_damaged_once_a_file_that_they_share_has_vanished() {
    let server = Server::builder().start();
    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, NIGHTLY, dir.path());
    Needles::default().put(&server, b"from the second night");
    succeeds(&server, NIGHTLY, dir.path());
    succeeds(&server, NIGHTLY, dir.path());
    fs::remove_file(find(dir.path(), b"from the second night").0).unwrap();
    assert!(states(dir.path()).ends_with("2 damaged, 3 damaged"), "{}", states(dir.path()));
}

#[test]
fn a_directory_that_has_vanished_is_a_notice_until_the_operator_clears_it() {
    let server = Server::builder().start();
    let user = User::new();
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().join("backup");
    assert!(!user.back_up(&server, &dir).contains("vanished"));
    fs::remove_dir_all(&dir).unwrap();
    assert!(user.back_up(&server, &dir).contains("all earlier generations have vanished"));
    let warning = user.back_up(&server, &dir);
    await_failure(&server, "all earlier generations have vanished");

    let record = warning.split("then delete ").nth(1).unwrap().split(" to clear").next().unwrap();
    fs::remove_file(record).unwrap();
    assert!(!user.back_up(&server, &dir).contains("vanished"));
    await_state(&server, "nightly", "current");

    fs::remove_dir_all(&dir).unwrap();
    let restored = Server::builder().start();
    assert!(!user.back_up(&restored, &dir).contains("vanished"), "another cluster begins anew");
}

#[test]
#[ignore = "scenario"]
fn scenario_disks_that_take_turns_raise_no_notice() {
    let server = Server::builder().start();
    let user = User::new();
    let scratch = tempfile::tempdir().unwrap();
    let point = scratch.path().join("disk");
    let dir = point.join("dulse");
    let Some(first) = Mount::new(&point) else { return };
    user.back_up(&server, &dir);
    let second = Mount::new(&point).unwrap();
    assert!(!user.back_up(&server, &dir).contains("vanished"));
    assert_eq!(states(&dir), "1 complete");
    drop(second);
    assert!(!user.back_up(&server, &dir).contains("vanished"));
    assert_eq!(states(&dir), "1 complete, 2 complete");
    await_state(&server, "nightly", "current");
    drop(first);
}

#[test]
fn a_failed_verification_reaches_the_status_without_a_run() {
    let Some(dir) = other_file_system() else { return };
    let server = Server::builder().start();
    let user = User::new();
    Needles::default().put(&server, b"rots in the backup");
    user.back_up(&server, dir.path());
    flip(&find(dir.path(), b"rots in the backup"));
    let verify = |server: &Server, dir: &Path| user.run(server, "backup verify", dir);

    let copy = copy_of(dir.path());
    assert_failure(verify(&server, copy.path()), "does not show this failure");
    let other = Server::builder().start();
    assert_failure(verify(&other, dir.path()), "--master names another cluster");
    await_state(&server, "nightly", "current");

    assert_failure(verify(&server, dir.path()), "checksum mismatch");
    await_failure(&server, "verification has found damage in the latest generation");
    await_answer(&server, "backup", "None is recorded. ");
    assert!(user.back_up(&server, dir.path()).contains("damage in 1 older generation (1)"));
    await_state(&server, "nightly", "current");

    // A run without the name does not change where a verification reports.
    assert!(user.run(&server, "backup create", dir.path()).status.success());
    assert_failure(verify(&server, dir.path()), "checksum mismatch");
    await_failure(&server, "verification has found damage in an older generation");
}

#[test]
fn a_failed_verification_reaches_the_status_after_the_name_is_forgotten() {
    let Some(dir) = other_file_system() else { return };
    let server = Server::builder().start();
    let user = User::new();
    Needles::default().put(&server, b"rots in the backup");
    user.back_up(&server, dir.path());
    administer(&server, "backup retire nightly");
    assert!(user.run(&server, "backup create", dir.path()).status.success());
    flip(&find(dir.path(), b"rots in the backup"));

    assert_failure(user.run(&server, "backup verify", dir.path()), "checksum mismatch");
    await_answer(&server, "backup", "None is recorded. A backup without a name is damaged");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_time_during_a_run_does_not_select_its_generation() {
    let server = Server::builder().flag("--repair-rate=1MB").start();
    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, NIGHTLY, dir.path());
    Needles::default().put(&server, &body(7, 4 << 20));
    succeeds(&server, NIGHTLY, dir.path());

    let listing = super::generations::listing(dir.path());
    let time_of = |field: &str| listing["generations"][1][field].as_u64().unwrap();
    let during_ms = time_of("started_ms");
    assert!(during_ms / 1_000 < time_of("ended_ms") / 1_000, "the copy takes seconds: {listing}");
    for (time_ms, used) in
        [(during_ms, "using generation 1"), (time_of("ended_ms"), "using generation 2")]
    {
        let words = format!("volume restore 999 --at={} --from", time_text(time_ms));
        fails(&server, &words, dir.path(), used);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_first_backup_copies_the_volumes_before_it_pauses_garbage_collection() {
    let server = Server::builder().flag("--repair-rate=1MB").start();
    Needles::default().put(&server, &body(7, 4 << 20));
    let dir = tempfile::tempdir().unwrap();
    drop(Background::copying(&server, dir.path()));
    let holds =
        call_master(&server, "/leader/catalog/scan", &json!({"from": "h", "to": "i", "limit": 9}));
    let has_staged_the_volume = dir.path().join("backup.next/1.receipt").exists();
    assert!(holds["items"] == json!([]) || has_staged_the_volume, "{holds}");
    succeeds(&server, "backup create", dir.path());
    assert_intact(dir.path());
}

#[test]
#[ignore = "scenario"]
fn scenario_a_mirror_sheds_garbage_although_an_old_generation_keeps_an_earlier_copy() {
    const FILE_BYTES: usize = 100_000;
    const OVERHEAD_BYTES: usize = 1_000;
    let server = Server::builder().start();
    let file = Needles::default().put(&server, &body(0, FILE_BYTES));
    let dir = tempfile::tempdir().unwrap();
    let round = || succeeds(&server, &format!("{ROUND} --keep-monthly=12"), dir.path());
    round();
    for turn in 1..=8 {
        assert_eq!(send(Method::PUT, &file.url, &[], body(turn, FILE_BYTES)).status, 201);
        round();
        administer(&server, "volume vacuum --garbage-threshold=0");
        round();
        let copy_bytes = dir.path().join("1.dat").metadata().unwrap().len() as usize;
        assert!(copy_bytes <= 2 * (FILE_BYTES + OVERHEAD_BYTES), "turn {turn}: {copy_bytes}");
    }
    assert_intact(dir.path());
    assert_eq!(Served::start(dir.path(), Some(1)).get_fid(&file.fid).unwrap(), body(0, FILE_BYTES));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_file_of_an_expired_generation_that_cannot_be_deleted_fails_no_run() {
    let server = Server::builder().start();
    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, NIGHTLY, dir.path());
    // NFS renames a deleted file that is still open, and refuses to delete it, like a mount point.
    let expired = dir.path().join("backup.generations/7-8");
    let Some(busy) = Mount::new(&expired.join(".nfs0001")) else { return };
    fs::write(expired.join("1.dat"), "expired").unwrap();
    for _ in 0..2 {
        let printed = succeeds(&server, NIGHTLY, dir.path());
        assert!(
            printed.contains("cannot delete") && printed.contains("7-8/.nfs0001:"),
            "{printed}"
        );
    }
    assert!(!expired.join("1.dat").exists());
    drop(busy);
    assert!(!succeeds(&server, NIGHTLY, dir.path()).contains("cannot delete"));
    assert!(!expired.exists());
}

#[test]
fn a_run_is_refused_while_another_machine_has_locked_the_share() {
    let server = Server::builder().start();
    let dir = back_up(&server);
    // Of another machine's two locks, a share shows only this one.
    let lock = File::open(dir.path().join("backup.lock")).unwrap();
    lock.lock().unwrap();
    for words in ["backup create", "backup generations --forget=1"] {
        fails(&server, words, dir.path(), "a backup command on another machine");
    }
    lock.unlock().unwrap();
    succeeds(&server, "backup create", dir.path());

    let unrelated = tempfile::tempdir().unwrap();
    fs::write(unrelated.path().join("notes"), "").unwrap();
    fails(&server, "backup create", unrelated.path(), "it has other files");
    assert_eq!(fs::read_dir(unrelated.path()).unwrap().count(), 1);
}
