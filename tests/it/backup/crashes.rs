//! After a crash at any disk operation of a round, the directory is the previous backup, that
//! backup without the volumes to prune, or the new one.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
};

use dulse_backup::directory::BackupDir;
use reqwest::Method;

use super::traced_disk::{Image, STRACE_FLAGS, TracedDisk, materialize};
use crate::{
    backup::{
        commands::{
            ROUND, administer, assert_intact, at, back_up_without_generations, copy_of,
            published_files, run_by, store_cat, succeeds,
        },
        volume_of,
    },
    harness::Server,
    http::send,
    needles::{Assigned, Needles, try_assign},
    process::{program, run},
    strace::can_trace,
};

/// Runs `dulse WORDS DIR`. Returns each state that a kill, a torn write or a power loss could have left.
pub(super) fn crash_states(server: &Server, words: &str, dir: &Path) -> BTreeSet<Image> {
    let dir = dir.canonicalize().unwrap();
    let mut disk = TracedDisk::of(&dir);
    let trace = tempfile::NamedTempFile::new().unwrap();
    let mut strace = run_by(server, "strace");
    strace.args(STRACE_FLAGS).arg("-o").arg(trace.path()).arg(program());
    let done = run(strace.args(words.split(' ')).arg(&dir));
    assert!(done.status.success(), "{done:?}");
    let mut states = BTreeSet::new();
    for line in fs::read_to_string(trace).unwrap().lines() {
        disk.apply(line);
        states.extend([
            disk.image(|file| &file.written),
            disk.image(|file| &file.synced),
            disk.image(|file| {
                let len = file.written.len();
                &file.written[..len.midpoint(file.synced.len()).min(len)]
            }),
        ]);
    }
    let real = TracedDisk::of(&dir).image(|file| &file.written);
    assert!(disk.image(|file| &file.synced) == real, "a write was not traced, or not synced");
    states
}

fn put(files: &mut Needles, file: &Assigned, data: &str) {
    assert_eq!(send(Method::PUT, &file.url, &[], data.into()).status, 201);
    files.note(&file.fid, data.as_bytes());
}

#[test]
#[ignore = "scenario"]
fn scenario_every_state_of_a_round_restores() {
    if !can_trace() {
        return;
    }
    let server = Server::builder().start();
    let mut old = Needles::default();
    let mut new = Needles::default();
    let assign = |name| try_assign(&server, &format!("collection={name}")).ok().unwrap();
    let [grown, vacuumed, pruned] = ["grown", "vacuumed", "pruned"].map(assign);
    for file in [&grown, &vacuumed, &pruned] {
        put(&mut old, file, "old");
    }
    let root = store_cat(&server, b"old");
    let dir = back_up_without_generations(&server);
    let previous = copy_of(dir.path());

    root.put("/photos/cat", "new".into());
    put(&mut new, &vacuumed, "new");
    administer(&server, "volume vacuum --garbage-threshold=0");
    put(&mut new, &assign("added"), "new");
    assert_eq!(send(Method::DELETE, &grown.url, &[], Vec::new()).status, 202);
    administer(&server, &format!("volume delete {} --yes", volume_of(&pruned.fid)));
    new.note_deleted(&grown.fid);
    // So that the round also begins with the recovery from a crash.
    let torn = dir.path().join("s3_4.dat");
    fs::write(&torn, [fs::read(&torn).unwrap(), vec![7; 50]].concat()).unwrap();

    let states = crash_states(&server, &format!("{ROUND} --prune"), dir.path());
    let backups = [previous.path(), dir.path()].map(published_files);
    let mut counts = [0, 0, 0];
    let without_pruned = |files: &BTreeMap<String, Vec<u8>>| {
        let mut files = files.clone();
        files.retain(|name, _| name != "backup.json" && !name.starts_with("pruned"));
        files
    };
    for (number, state) in states.iter().enumerate() {
        let crashed = materialize(state);
        assert_intact(crashed.path());
        drop(BackupDir::open(crashed.path()).unwrap());
        let found = published_files(crashed.path());
        let is_pruned = without_pruned(&found) == without_pruned(&backups[0]);
        let which = backups.iter().position(|backup| *backup == found).or(is_pruned.then_some(2));
        counts[which.unwrap_or_else(|| panic!("a mixture after {:?}", state.keys()))] += 1;
        // A round costs much more than a verification.
        if number % 3 != 0 {
            continue;
        }
        succeeds(&server, &format!("{ROUND} --prune"), crashed.path());
        let [mut continued, mut expected] = [published_files(crashed.path()), backups[1].clone()];
        for files in [&mut continued, &mut expected] {
            files.retain(|name, _| !name.contains(".json"));
        }
        assert!(continued == expected, "other volumes after {:?}", state.keys());
    }
    assert!(!backups[1].keys().any(|name| name.starts_with("pruned")));
    println!("{counts:?} states were the previous, the new and the pruned backup");
    assert!(counts[0] > 3 && counts[1] > 10 && counts[2] > 25, "{counts:?}");
    for (backup, files, cat) in [(previous, old, "old"), (dir, new, "new")] {
        let restored = Server::builder().dir(backup.path()).start();
        files.assert_kept(&restored);
        assert_eq!(at(&restored, &root).get("/photos/cat").text(), cat);
    }
}
