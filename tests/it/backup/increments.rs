//! A run appends new records, and changes nothing if the source has lost records.

use std::{fs, os::unix::fs::MetadataExt, path::Path, process::Command, time::UNIX_EPOCH};

use dulse_shared::wire::mirror::TailHeader;
use reqwest::Method;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::{
    backup::commands::{
        ROUND, administer, assert_intact, back_up, command, copy_of, copy_of_latest, fails,
        published_files, store_cat, succeeds,
    },
    copies::{LIMIT, cluster, copies, lose},
    harness::{Server, eventually, run},
    http::send,
    needles::{Assigned, Needles, assign, body, try_assign},
    scrubs::damage,
    test_database::catalog_url,
};

const VACUUM: &str = "volume vacuum --garbage-threshold=0";

/// The inode of volume 1's data file, which changes when the volume is copied in full.
fn inode(dir: &TempDir) -> u64 {
    dir.path().join("1.dat").metadata().unwrap().ino()
}

fn dat(dir: &TempDir) -> Vec<u8> {
    fs::read(dir.path().join("1.dat")).unwrap()
}

fn delete(files: &mut Needles, file: &Assigned) {
    assert_eq!(send(Method::DELETE, &file.url, &[], Vec::new()).status, 202);
    files.note_deleted(&file.fid);
}

fn overwrite(files: &mut Needles, file: &Assigned, data: &[u8]) {
    let put = || send(Method::PUT, &file.url, &[], data.to_vec()).status;
    eventually("a write", LIMIT, || (put() < 300).then_some(()));
    files.note(&file.fid, data);
}

fn assert_restores(dir: &TempDir, files: &Needles) {
    assert_intact(dir.path());
    files.assert_kept(&Server::builder().dir(copy_of_latest(dir.path()).path()).start());
}

/// Replaces the files of volume 1 by the older ones in `from`, if any, and restarts the server.
fn replace_volume(server: &mut Server, from: Option<&Path>) {
    let address = server.volume_url().replace("http://", "");
    let mut accept = command(server, &format!("cluster accept-copy {address} --yes"));
    server.terminate();
    for name in ["1.dat", "1.idx", "1.vif", "1.dulse"] {
        fs::remove_file(server.dir().join(name)).unwrap();
        if let Some(from) = from {
            fs::copy(from.join(name), server.dir().join(name)).unwrap();
        }
    }
    server.spawn();
    if from.is_some() {
        eventually("the acceptance", LIMIT, || run(&mut accept).status.success().then_some(()));
    }
    server.await_ready();
}

fn snapshot(server: &mut Server) -> TempDir {
    server.terminate();
    let copy = copy_of(server.dir());
    server.restart();
    copy
}

#[test]
#[ignore = "scenario"]
fn scenario_a_copy_grows_across_vacuums_until_it_is_overtaken_or_mostly_garbage() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    let [large, small, other] = [50_000, 1_000, 1_001].map(|len| files.put(&server, &body(1, len)));
    let dir = back_up(&server);
    let is_appended = |command| {
        let before = inode(&dir);
        succeeds(&server, command, dir.path());
        inode(&dir) == before
    };
    delete(&mut files, &small);
    assert!(is_appended("backup create"));
    administer(&server, VACUUM);
    overwrite(&mut files, &other, b"at another offset in the copy");
    files.put(&server, b"");
    assert!(is_appended(ROUND));
    assert_restores(&dir, &files);

    delete(&mut files, &other);
    administer(&server, VACUUM);
    assert!(!is_appended(ROUND), "the tombstone is gone");
    delete(&mut files, &large);
    assert!(is_appended(ROUND));
    administer(&server, VACUUM);
    assert!(!is_appended(ROUND) && dat(&dir).len() < 1_000);
    assert_restores(&dir, &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_copy_continues_from_the_surviving_replica() {
    let (master, mut servers) = cluster(2);
    let mut files = Needles::default();
    let file = files.put(&master, b"first");
    let dir = back_up(&master);
    overwrite(&mut files, &file, b"second");
    let before = inode(&dir);
    let first = copies(&master, &file.fid).remove(0);
    lose(&master, servers.iter_mut().find(|it| first.starts_with(&it.volume_url())).unwrap());
    files.assert_kept(&master);
    succeeds(&master, ROUND, dir.path());
    assert_eq!(inode(&dir), before);
    assert_restores(&dir, &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_hard_links_to_a_backup_are_not_changed_by_the_next_run() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    files.put(&server, b"first");
    let dir = back_up(&server);
    let dated = tempfile::tempdir().unwrap();
    assert!(
        run(Command::new("cp").arg("-al").arg(dir.path().join(".")).arg(dated.path()))
            .status
            .success()
    );
    let before = published_files(dated.path());
    files.put(&server, b"second");
    succeeds(&server, "backup create", dir.path());
    assert!(published_files(dated.path()) == before);
    assert_restores(&dir, &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_that_starts_on_hard_links_shares_no_writes_with_the_backup() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    let mut file = files.put(&server, b"first");
    let dir = back_up(&server);
    let drill = tempfile::tempdir().unwrap();
    let linked = run(Command::new("cp").arg("-al").arg(dir.path().join(".")).arg(drill.path()));
    assert!(linked.status.success());
    let promoted = Server::builder().dir(drill.path()).start();
    file.url = format!("{}/{}", promoted.volume_url(), file.fid);
    overwrite(&mut files, &file, b"second");
    succeeds(&server, ROUND, dir.path());
    files.assert_kept(&promoted);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_rolled_back_volume_replaces_its_copy_only_when_that_is_accepted() {
    let mut server = Server::builder().start();
    let mut files = Needles::default();
    let file = files.put(&server, b"version 1");
    let old = snapshot(&mut server);
    overwrite(&mut files, &file, b"version 2");
    let intact = back_up(&server);
    let damaged = tempfile::tempdir().unwrap();
    damage(&server, b"version 2");
    fails(&server, ROUND, damaged.path(), "kept despite the damage");
    let before = [dat(&intact), dat(&damaged)];
    replace_volume(&mut server, Some(old.path()));
    let assert_refused = || {
        fails(&server, ROUND, intact.path(), "--accept 1");
        fails(&server, "backup create", damaged.path(), "--accept 1");
        assert_eq!([dat(&intact), dat(&damaged)], before);
    };
    assert_refused();
    for data in [b"version 3", b"version 4"] {
        overwrite(&mut files, &file, data);
        assert_refused();
    }
    administer(&server, VACUUM);
    assert_refused();
    fails(&server, &format!("{ROUND} --accept 99"), intact.path(), "does not have it");
    succeeds(&server, &format!("{ROUND} --accept 1"), intact.path());
    succeeds(&server, ROUND, intact.path());
    assert_restores(&intact, &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_server_that_is_rolled_back_and_rewritten_or_wiped_changes_nothing() {
    let mut server = Server::builder().start();
    let mut files = Needles::default();
    let file = files.put(&server, b"version 1");
    let old = snapshot(&mut server);
    overwrite(&mut files, &file, b"version 2");
    store_cat(&server, b"meow");
    let dir = back_up(&server);
    let before = published_files(dir.path());
    server.terminate();
    fs::remove_dir_all(server.dir()).unwrap();
    fs::rename(old.path(), server.dir()).unwrap();
    server.restart();
    // The same epoch, log index, key and size.
    overwrite(&mut Needles::default(), &file, b"version 3");
    let refusal = catalog_url(&server).map_or("the catalog has lost", |_| "were rolled back");
    fails(&server, ROUND, dir.path(), refusal);
    fails(&Server::builder().start(), "backup mirror", dir.path(), "another cluster");
    assert!(published_files(dir.path()) == before);
    assert_restores(&dir, &files);

    // The volume server notices it too, should the catalog not.
    let backup = serde_json::from_slice::<Value>(&before["backup.json"]).unwrap()["backup"].take();
    let copy = json!({"cursor": backup["cursors"]["1"]});
    let request = json!({"cluster": backup["cluster"], "volume": 1, "copy": copy, "whole": false});
    let url = format!("http://{}/replica/tail", server.volume_cluster_address());
    let headers = [("content-type", "application/json"), ("dulse-feature-level", "3")];
    let response = send(Method::POST, &url, &headers, request.to_string().into());
    assert_eq!(
        serde_json::from_slice::<TailHeader>(&response.body[4..]).unwrap(),
        TailHeader::Diverged
    );
}

#[test]
#[ignore = "scenario"]
fn scenario_a_lost_volume_stays_and_continues_only_if_it_is_restored_from_this_copy() {
    let mut server = Server::builder().start();
    let mut files = Needles::default();
    let file = files.put(&server, b"version 1");
    let older = back_up(&server);
    overwrite(&mut files, &file, b"version 2");
    let dir = back_up(&server);
    let before = (inode(&dir), dat(&dir));
    replace_volume(&mut server, None);
    fails(&server, &format!("{ROUND} --prune"), dir.path(), "such as volume 1");
    succeeds(&server, "volume restore 1 --from", older.path());
    fails(&server, ROUND, dir.path(), "--accept 1");
    assert_eq!((inode(&dir), dat(&dir)), before);

    replace_volume(&mut server, None);
    succeeds(&server, "volume restore 1 --from", dir.path());
    overwrite(&mut files, &file, b"version 3");
    succeeds(&server, ROUND, dir.path());
    assert_eq!(inode(&dir), before.0);
    assert_restores(&dir, &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_deleted_volume_stays_until_it_is_pruned_or_has_expired() {
    let server = Server::builder().start();
    assign(&server);
    let expiring = try_assign(&server, "ttl=1h").ok().unwrap();
    let expiring = super::volume_of(&expiring.fid);
    let dir = back_up(&server);
    let paths = ["1", expiring].map(|id| dir.path().join(format!("{id}.dat")));
    let left_after = |command: &str| {
        succeeds(&server, command, dir.path());
        paths.each_ref().map(|path| path.exists())
    };
    for id in ["1", expiring] {
        administer(&server, &format!("volume delete {id} --yes"));
    }
    assert_eq!(left_after(ROUND), [true, true]);
    for path in &paths {
        fs::File::open(path).unwrap().set_modified(UNIX_EPOCH).unwrap();
    }
    assert_eq!(left_after(ROUND), [true, false]);
    assert_eq!(left_after("backup create --prune"), [false, false]);
    assert_intact(dir.path());
}

#[test]
#[ignore = "scenario"]
fn scenario_a_full_disk_keeps_the_backup_and_the_next_round_catches_up() {
    let Some(disk) = crate::capacity::mount_point() else { return };
    let server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    let dir = back_up(&server);
    root.put("/photos/dog", body(1, 3 << 20));
    let script = r#"set -e
        mount -t tmpfs -o size=2m dulse-test "$2" && cp -r "$1"/. "$2"
        refused() {
            if "$0" backup mirror --once --may-lose "$2"; then exit 1; fi
            "$0" backup verify "$2"
            cmp "$1/backup.json" "$2/backup.json"
        }
        refused "$@"
        head -c 3M /dev/zero >"$2/filler" || refused "$@"
        mount -o remount,size=16m "$2"
        "$0" backup mirror --once "$2"
        "$0" backup verify "$2""#;
    let mut shell = super::commands::run_by(&server, "unshare");
    shell.args(["--mount", "sh", "-c", script]).arg(crate::process::program());
    let done = crate::process::run(shell.args([dir.path(), disk.path()]));
    let errors = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success() && errors.contains("does not fit"), "{done:?}");
}
