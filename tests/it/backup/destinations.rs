//! The status counts only backups that protect the data, and a run refuses to fill the wrong disk.

use std::{fs, os::unix::fs::MetadataExt, path::Path};

use serde_json::Value;
use tempfile::TempDir;

use crate::{
    backup::commands::{
        Background, ROUND, administer, assert_failure, await_file, command, fails, find, flip,
        succeeds, verify,
    },
    compat::release_stores::ask,
    copies::LIMIT,
    disk_identity::mount::Mount,
    harness::{Server, dulse, eventually, free_port, run},
    health::safety::await_answer,
    http::get,
    needles::{Needles, body},
    prerequisites::skip,
    scrubs::damage,
};

const NIGHTLY: &str = "backup create --name nightly";
const OFFSITE: &str = "backup create --name offsite";

/// A directory on another file system than the test servers' data.
pub fn other_file_system() -> Option<TempDir> {
    let device = |path: &Path| fs::metadata(path).unwrap().dev();
    let dir = tempfile::tempdir_in("/dev/shm").ok();
    let dir = dir.filter(|dir| device(dir.path()) != device(&std::env::temp_dir()));
    if dir.is_none() {
        skip("/dev/shm, apart from the temporary directory");
    }
    dir
}

pub(super) fn await_state(server: &Server, name: &str, state: &str) -> Value {
    eventually(&format!("{name} is {state}"), LIMIT, || {
        let health = ask(server, "/cluster/health");
        let mut listed = health["mirrors"].as_array()?.iter();
        listed.find(|it| it["name"] == name && it["state"] == state).cloned()
    })
}

#[test]
fn a_url_or_a_path_on_a_host_is_refused_and_creates_nothing() {
    let scratch = tempfile::tempdir().unwrap();
    let master = format!("--master=127.0.0.1:{}", free_port());
    for verb in ["create", "mirror"] {
        for dir in ["s3://offsite/dulse", "nas:/backup"] {
            let done = run(dulse().args(["backup", verb, dir, &master]).current_dir(&scratch));
            assert_failure(done, "`flock DIR restic backup DIR`");
        }
    }
    assert_eq!(fs::read_dir(&scratch).unwrap().count(), 0);
}

#[test]
fn one_destination_s_success_does_not_hide_another_s_failure() {
    let Some(disk) = other_file_system() else { return };
    let server = Server::builder().start();
    Needles::default().put(&server, b"the only copy");
    let remote = run(command(&server, OFFSITE).arg("s3://key:secret@offsite").current_dir(&disk));
    assert_failure(remote, "local directory");
    let output = succeeds(&server, NIGHTLY, &disk.path().join("at-02:00"));
    assert!(!output.contains("keeps only") && !output.contains("shares a file"), "{output}");

    assert_eq!(await_state(&server, "nightly", "current")["kind"], "backup");
    let safety = await_answer(&server, "backup", "old. The backup offsite is failing.");
    assert!(safety["backup"]["level"] == "warning" && safety["next_step"].is_null(), "{safety}");
    let status = administer(&server, "status");
    assert!(status.contains("MIRROR_FAILING: the last run of the backup offsite failed: DIR"));
    assert!(status.contains("\nBACKUP ") && !status.contains("secret"), "{status}");
    let metrics = get(&format!("{}/metrics", server.master_url())).text();
    assert!(metrics.contains("dulse_mirror_max_age_seconds{mirror=\"nightly\"} 691200"));

    administer(&server, "backup retire offsite");
    let output = succeeds(&server, "backup create", &disk.path().join("unnamed"));
    assert!(output.contains("--keep-last 3 --keep-daily 7"), "{output}");
    let health = eventually("no warning is left", LIMIT, || {
        Some(ask(&server, "/cluster/health")).filter(|it| it["safety"]["backup"]["level"] == "info")
    });
    assert_eq!(health["mirrors"].as_array().unwrap().len(), 1, "a run without a name adds none");
}

#[test]
fn a_backup_beside_the_data_is_no_protection_and_stays_out_of_the_reserve() {
    let server = Server::builder().start();
    let dir = server.dir().join("backup");
    let mut files = Needles::default();
    files.put(&server, b"the only copy");
    assert!(succeeds(&server, NIGHTLY, &dir).contains("shares a file system with the data of"));
    assert_eq!(await_state(&server, "nightly", "current")["shares_file_system"], true);
    let safety = await_answer(&server, "headline", "one copy, no backup");
    assert!(safety["next_step"].is_string() && safety["backup"]["level"] == "warning", "{safety}");

    files.put(&server, b"does not fit");
    let _neighbour = server.volume_server().flag("--min-free-space=99.9%").start();
    fails(&server, NIGHTLY, &dir, "not enough free space");
    await_state(&server, "nightly", "failing");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_disk_that_is_no_longer_mounted_is_refused_whatever_is_beneath_it() {
    let scratch = tempfile::tempdir().unwrap();
    let point = scratch.path().join("disk");
    let dir = point.join("dulse");
    let server = Server::builder().start();
    Needles::default().put(&server, b"the only copy");
    // As from cron, which sets only HOME.
    let back_up = |words: &str, dir: &Path| {
        let mut command = command(&server, words);
        run(command.arg(dir).env_remove("XDG_STATE_HOME").env("HOME", scratch.path()))
    };
    assert!(back_up("backup create", &dir).status.success());
    let stale = fs::read(dir.join("backup.json")).unwrap();
    let Some(mount) = Mount::new(&point) else { return };
    assert!(back_up(NIGHTLY, &dir).status.success());

    mount.detach();
    let dated = point.join("2027-01-01");
    for (words, dir) in [(NIGHTLY, &dir), (ROUND, &dir), ("backup create", &dated)] {
        assert_failure(back_up(words, dir), "nothing is mounted at");
    }
    assert!(fs::read(dir.join("backup.json")).unwrap() == stale && !dated.exists());
    let error = await_state(&server, "nightly", "failing")["error"].take();
    assert!(error.as_str().unwrap().contains("nothing is mounted at"), "{error}");

    mount.attach();
    assert!(back_up(NIGHTLY, &dir).status.success());
    await_state(&server, "nightly", "current");

    mount.detach();
    let refusal = String::from_utf8(back_up(NIGHTLY, &dated).stderr).unwrap();
    let record =
        refusal.split("or delete ").nth(1).unwrap().split(" if it is gone").next().unwrap();
    fs::remove_file(record).unwrap();
    assert!(back_up(NIGHTLY, &dated).status.success(), "the remedy works");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_damaged_backup_does_not_count_until_a_run_has_repaired_it() {
    for words in [NIGHTLY, "backup create"] {
        let Some(dir) = other_file_system() else { return };
        let server = Server::builder().start();
        let data = b"rots in both places";
        let file = Needles::default().put(&server, data);
        succeeds(&server, words, dir.path());
        await_answer(&server, "backup", "The last backup is");

        flip(&find(dir.path(), data));
        assert_eq!(verify(dir.path()).status.code(), Some(1));
        damage(&server, data);
        fails(&server, words, dir.path(), "volume");
        let safety = await_answer(&server, "backup", "None is recorded. ");
        assert!(safety["backup_age_secs"].is_null() && safety["next_step"].is_string(), "{safety}");
        assert_eq!(safety["backup"]["level"], "warning");

        administer(&server, &format!("delete {}", file.fid));
        succeeds(&server, words, dir.path());
        assert_eq!(
            await_answer(&server, "backup", "The last backup is")["backup"]["level"],
            "info"
        );
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_named_run_that_is_killed_becomes_late() {
    let server = Server::builder().flag("--repair-rate=1MB").start();
    let dir = tempfile::tempdir().unwrap();
    Needles::default().put(&server, &body(7, 4 << 20));
    let backup = Background::start(&server, &format!("{NIGHTLY} --max-age 1s"), dir.path());
    await_file(&dir.path().join("backup.next/.dulse-part-volume"));
    drop(backup);
    await_state(&server, "nightly", "late");
    assert!(administer(&server, "status").contains("the backup nightly has no complete run"));
}
