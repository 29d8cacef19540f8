//! Verification changes no data, and the next run repairs the damage that it has found.

use std::{fs, io::Write, path::Path, process::Command};

use serde_json::{Value, json};

use crate::{
    backup::{
        commands::{
            administer, assert_failure, assert_intact, back_up, back_up_without_generations, fails,
            find, flip, published_files, store_cat, succeeds, verify, volume_with,
        },
        generations::states,
    },
    harness::{Server, dulse, run},
    needles::Needles,
};

const NOTE: &str = "backup.damage.json";

fn hard_links_to(dir: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    assert!(
        run(Command::new("cp").arg("-al").arg(dir.join(".")).arg(copy.path())).status.success()
    );
    copy
}

#[test]
fn the_next_run_copies_again_what_verification_found_damaged() {
    let server = Server::builder().start();
    store_cat(&server, b"the cat's bytes");
    let dir = back_up_without_generations(&server);
    flip(&find(dir.path(), b"the cat's bytes"));
    flip(&find(dir.path(), b"secret_key"));
    let mut before = published_files(dir.path());
    assert_failure(verify(dir.path()), "the next backup run copies the damaged files again");
    before.insert(NOTE.to_owned(), fs::read(dir.path().join(NOTE)).unwrap());
    assert!(published_files(dir.path()) == before, "verification wrote more than its note");

    assert!(succeeds(&server, "backup create", dir.path()).contains(" 1 of them copied"));
    assert!(!dir.path().join(NOTE).exists());
    assert_intact(dir.path());
}

#[test]
#[ignore = "scenario"]
fn scenario_damage_is_traced_to_its_generations_and_fails_each_run_that_cannot_repair_it() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    let dir = tempfile::tempdir().unwrap();
    for data in ["first file", "second file", "third file"] {
        files.put(&server, data.as_bytes());
        succeeds(&server, "backup create --keep-last=5", dir.path());
    }
    flip(&find(dir.path(), b"second file"));
    let report = run(dulse().args(["backup", "verify", "--json"]).arg(dir.path()));
    let report: Value = serde_json::from_slice(&report.stdout).unwrap();
    assert_eq!(report["damaged_generations"], json!([2, 3]));
    succeeds(&server, "backup create", dir.path());
    assert_eq!(states(dir.path()), "1 complete, 2 damaged, 3 damaged, 4 complete");
    assert_failure(verify(dir.path()), "--forget 2,3");
    succeeds(&server, "backup generations --forget=2,3", dir.path());
    assert_intact(dir.path());

    let volume = volume_with(dir.path(), b"third file");
    administer(&server, &format!("volume delete {volume} --yes"));
    flip(&find(dir.path(), b"third file"));
    assert_failure(verify(dir.path()), "checksum mismatch");
    for _ in 0..2 {
        fails(&server, "backup create", dir.path(), "the cluster no longer has it");
    }
    succeeds(&server, "backup create --prune", dir.path());
    assert_eq!(states(dir.path()), "1 complete, 4 damaged, 5 damaged, 6 damaged, 7 complete");
}

#[test]
fn a_file_that_returns_or_a_manifests_copy_undoes_the_damage() {
    let server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    for text in ["purr", "hiss", "growl"] {
        succeeds(&server, "backup create --keep-last=5", dir.path());
        root.put("/photos/cat", text.into());
    }
    fs::rename(path("backup.generations/1.json"), path("away")).unwrap();
    assert_failure(verify(dir.path()), "(in generation 1)");
    fs::rename(path("away"), path("backup.generations/1.json")).unwrap();
    succeeds(&server, "backup create", dir.path());
    assert_eq!(states(dir.path()), "1 damaged, 2 complete, 3 complete, 4 complete");
    assert_intact(dir.path());

    flip(&(path("backup.json"), find(dir.path(), b"keep_last").1));
    let advice = "copy backup.copy.json over it";
    assert_failure(verify(dir.path()), advice);
    fs::copy(path("backup.generations/2.json"), path("backup.json")).unwrap();
    fails(&server, "backup create", dir.path(), advice);
    fs::copy(path("backup.copy.json"), path("backup.json")).unwrap();
    assert_eq!(states(dir.path()), "1 complete, 2 complete, 3 complete, 4 complete");
    assert_intact(dir.path());
}

#[test]
fn no_use_of_hard_links_from_during_a_run_truncates_the_backup() {
    let server = Server::builder().start();
    let mut files = Needles::default();
    files.put(&server, b"first");
    let dir = back_up(&server);
    let old_manifest = fs::read(dir.path().join("backup.json")).unwrap();
    let old_layers = published_files(dir.path()).into_iter().filter(|it| it.0.ends_with(".jsonl"));
    let old_layers: Vec<_> = old_layers.collect();
    files.put(&server, b"appended while the links were made");
    succeeds(&server, "backup create", dir.path());
    let live = published_files(dir.path());
    // The links of the volumes have the run's records, and the other files are from before it.
    let overlapping_copy = || {
        let copy = hard_links_to(dir.path());
        for (name, bytes) in
            old_layers.iter().chain([&("backup.json".into(), old_manifest.clone())])
        {
            drop(fs::remove_file(copy.path().join(name)));
            fs::File::create_new(copy.path().join(name)).unwrap().write_all(bytes).unwrap();
        }
        copy
    };

    let copy = overlapping_copy();
    let before = published_files(copy.path());
    assert_intact(copy.path());
    assert!(published_files(copy.path()) == before);
    succeeds(&server, "backup create", copy.path());
    let copy = overlapping_copy();
    drop(Server::builder().dir(copy.path()).start());
    assert!(published_files(dir.path()) == live);
}
