//! Damage on a volume server costs a backup only the records that no intact copy has.

use std::{
    fs,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
};

use reqwest::Method;

use crate::{
    backup::commands::{
        ROUND, administer, assert_failure, assert_intact, at, back_up, back_up_without_generations,
        command, copy_of_latest, fails, find, store_cat, succeeds, verify,
    },
    copies::cluster,
    harness::{Server, run},
    http::{get, send},
    needles::{Assigned, Needles, body},
    scrubs::damage,
};

const TOMBSTONE_BYTES: usize = 32;
/// The number of bytes in a record before its data.
const HEAD_BYTES: usize = 20;
const VACUUM: &str = "volume vacuum --garbage-threshold=0";

/// Bytes of a file that were overwritten by zeros.
struct Rot {
    path: PathBuf,
    offset: u64,
    original: Vec<u8>,
}

impl Rot {
    fn at(path: PathBuf, offset: usize, len: usize) -> Self {
        let original = fs::read(&path).unwrap()[offset..offset + len].to_vec();
        let rot = Self { path, offset: offset as u64, original };
        rot.write(&vec![0; len]);
        rot
    }

    /// Destroys the head and the data of the record that has `data`.
    fn of_record(server: &Server, data: &[u8]) -> Self {
        let (path, offset) = find(server.dir(), data);
        Self::at(path, offset - HEAD_BYTES, HEAD_BYTES + data.len())
    }

    /// Destroys the last record of volume 1, which must be a tombstone.
    fn of_last_tombstone(server: &Server) -> Self {
        let path = server.dir().join("1.dat");
        let last = fs::read(&path).unwrap().iter().rposition(|byte| *byte != 0).unwrap();
        Self::at(path, (last + 1).next_multiple_of(8) - TOMBSTONE_BYTES, TOMBSTONE_BYTES)
    }

    fn undo(self) {
        self.write(&self.original);
    }

    fn write(&self, bytes: &[u8]) {
        let file = fs::File::options().write(true).open(&self.path).unwrap();
        file.write_all_at(bytes, self.offset).unwrap();
    }
}

fn delete(files: &mut Needles, file: &Assigned) {
    assert_eq!(send(Method::DELETE, &file.url, &[], Vec::new()).status, 202);
    files.note_deleted(&file.fid);
}

/// The inode of volume 1's copy, which changes when the volume is copied in full.
fn inode(dir: &Path) -> u64 {
    dir.join("1.dat").metadata().unwrap().ino()
}

/// Asserts that a backup is complete, and has exactly these files.
#[track_caller]
fn assert_has(dir: &Path, files: &Needles) {
    assert_intact(dir);
    files.assert_kept(&Server::builder().dir(copy_of_latest(dir).path()).start());
}

/// Restores an incomplete backup into a new server.
#[track_caller]
fn restore_incomplete(dir: &Path) -> Server {
    let target = Server::builder().start();
    fails(&target, "backup restore-cluster", dir, "is absent, older or has corrupt files");
    target
}

fn status_of(server: &Server, file: &Assigned) -> u16 {
    get(&format!("{}/{}", server.volume_url(), file.fid)).status
}

#[test]
fn rot_in_new_records_costs_only_their_files_until_they_are_intact_again() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    let [garbage, deleted] = [1, 2].map(|seed| files.put(&server, &body(seed, 100)));
    files.put(&server, &body(3, 5000));
    delete(&mut files, &garbage);
    let dir = back_up_without_generations(&server);
    let before = inode(dir.path());
    // From here on, the server's offsets differ from the backup's.
    administer(&server, VACUUM);
    let rotten = Needles::default().put(&server, b"rots before it is copied");
    files.put(&server, b"stored after it");
    delete(&mut files, &deleted);
    Rot::of_last_tombstone(&server);
    let rot = Rot::of_record(&server, b"rots before it is copied");
    fails(&server, ROUND, dir.path(), "intact copy of 1 file (needle ");
    let restored = restore_incomplete(dir.path());
    files.assert_kept(&restored);
    assert_eq!(status_of(&restored, &rotten), 500);

    assert_failure(verify(dir.path()), "is corrupt");
    files.put(&server, b"stored after the first run");
    fails(&server, ROUND, dir.path(), "intact copy of 1 file");
    rot.undo();
    succeeds(&server, ROUND, dir.path());
    assert_eq!(inode(dir.path()), before);
    files.note(&rotten.fid, b"rots before it is copied");
    assert_has(dir.path(), &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_first_run_gets_past_rot_in_the_superblock_the_index_and_a_file() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    let rotten = files.put(&server, b"rots before it is copied");
    let deleted = files.put(&server, b"deleted");
    delete(&mut files, &deleted);
    files.put(&server, b"stored after it");
    Rot::at(damage(&server, b"rots before it is copied"), 0, 8);
    Rot::at(server.dir().join("1.idx"), 32, 16);
    let dir = tempfile::tempdir().unwrap();
    fails(&server, "backup create", dir.path(), &format!("1 file ({})", rotten.fid));
    let before = inode(dir.path());
    delete(&mut files, &rotten);
    succeeds(&server, "backup create", dir.path());
    assert_eq!(inode(dir.path()), before);
    assert_has(dir.path(), &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_rot_in_the_last_copied_record_or_in_the_next_row_is_no_other_history() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    let deleted = files.put(&server, b"deleted");
    delete(&mut files, &deleted);
    let dir = back_up(&server);
    let before = inode(dir.path());
    let rot = Rot::of_last_tombstone(&server);
    succeeds(&server, ROUND, dir.path());
    rot.undo();
    files.put(&server, b"has the third row");
    Rot::at(server.dir().join("1.idx"), 2 * 16 + 8, 4);
    succeeds(&server, ROUND, dir.path());
    assert_eq!(inode(dir.path()), before);
    assert_has(dir.path(), &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_replicas_with_different_rot_give_a_complete_backup() {
    let (master, servers) = cluster(2);
    let mut files = Needles::default();
    let dir = tempfile::tempdir().unwrap();
    for round in [10, 20] {
        for (server, seed) in servers.iter().zip(round..) {
            files.put(&master, &body(seed, 1000));
            Rot::of_record(server, &body(seed, 1000));
        }
        files.put(&master, b"intact everywhere");
        succeeds(&master, ROUND, dir.path());
        assert_has(dir.path(), &files);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_download_keeps_the_intact_records_of_the_copy_that_it_replaces() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    let deleted = files.put(&server, b"deleted");
    files.put(&server, b"rots after it was copied");
    let overwritten = files.put(&server, b"version 1");
    let dir = back_up(&server);
    let before = inode(dir.path());
    delete(&mut files, &deleted);
    administer(&server, VACUUM);
    assert_eq!(send(Method::PUT, &overwritten.url, &[], "version 2".into()).status, 201);
    files.put(&server, b"stored after the vacuum");
    Rot::of_record(&server, b"rots after it was copied");
    Rot::of_record(&server, b"version 2");
    // The older version must not pass for the corrupt one.
    fails(&server, ROUND, dir.path(), "intact copy of 1 file");
    assert_ne!(inode(dir.path()), before);
    delete(&mut files, &overwritten);
    succeeds(&server, ROUND, dir.path());
    assert_has(dir.path(), &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_an_older_version_does_not_pass_for_a_corrupt_one_after_a_vacuum() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    let overwritten = files.put(&server, b"version 1");
    files.put(&server, b"stored between the versions");
    let dir = back_up(&server);
    assert_eq!(send(Method::PUT, &overwritten.url, &[], "version 2".into()).status, 201);
    administer(&server, VACUUM);
    // The next run must download the volume, because the log no longer has the overwrite.
    let rot = Rot::of_record(&server, b"version 2");
    fails(&server, ROUND, dir.path(), "intact copy of 1 file");
    rot.undo();
    succeeds(&server, ROUND, dir.path());
    files.note(&overwritten.fid, b"version 2");
    assert_has(dir.path(), &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_backup_neither_trusts_nor_drops_a_version_that_may_be_the_last() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    let overwritten = files.put(&server, b"version 1");
    let dir = back_up(&server);
    assert_eq!(send(Method::PUT, &overwritten.url, &[], "version 2".into()).status, 201);
    files.put(&server, b"stored after both versions");
    administer(&server, VACUUM);
    let rot = Rot::of_record(&server, b"version 2");
    let before = inode(dir.path());
    fails(&server, ROUND, dir.path(), &format!("{} is corrupt in the cluster", overwritten.fid));
    assert_eq!(inode(dir.path()), before);
    rot.undo();
    succeeds(&server, ROUND, dir.path());
    files.note(&overwritten.fid, b"version 2");
    assert_has(dir.path(), &files);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_corrupt_new_object_does_not_keep_the_others_out_of_the_backup() {
    let server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    let dir = back_up(&server);
    root.put("/photos/dog", "rots before it is copied".into());
    damage(&server, b"rots before it is copied");
    for name in ["/photos/cow", "/photos/hen"] {
        root.put(name, name.into());
        assert_failure(run(command(&server, ROUND).arg(dir.path())), "needles that the S3 catalog");
    }
    let restored = restore_incomplete(dir.path());
    assert_eq!(at(&restored, &root).get("/photos/hen").text(), "/photos/hen");
}
