//! Damage to a backup loses only the data that it affects.

use std::{fs, path::Path};

use crate::{
    backup::{
        commands::{
            administer, assert_failure, assert_intact, at, back_up, command, copy_of, fails, find,
            flip, store_cat, succeeds,
        },
        generations::states,
        promotion::submit_to,
        serving::Served,
        volume_of,
    },
    compat::release_stores::await_finding,
    harness::{Server, run},
    http::get,
    needles::Needles,
    s3_client::Caller,
};

/// Restores a damaged backup into a new server. Returns that server, and what the command has named
/// as lost.
#[track_caller]
fn salvage(dir: &Path) -> (Server, String) {
    let server = Server::builder().start();
    let output = run(command(&server, "backup restore-cluster --may-lose").arg(dir));
    assert!(String::from_utf8_lossy(&output.stdout).contains("is restored"), "{output:?}");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    (server, String::from_utf8(output.stderr).unwrap())
}

fn status_of(server: &Server, fid: &str) -> u16 {
    get(&format!("{}/{fid}", server.volume_url())).status
}

#[test]
fn one_bad_bit_in_a_volume_costs_one_file_on_request() {
    let source = Server::builder().start();
    let mut files = Needles::default();
    files.put(&source, b"stored before it");
    let rotten = Needles::default().put(&source, b"rots in the backup");
    files.put(&source, b"stored after it");
    let root = store_cat(&source, b"meow");
    let dir = back_up(&source);
    flip(&find(dir.path(), b"rots in the backup"));

    let target = Server::builder().start();
    fails(&target, "backup restore-cluster", dir.path(), "add --may-lose");
    let lost = format!("the file {} is lost", rotten.fid);
    fails(&target, "backup restore-cluster --may-lose", dir.path(), &lost);
    files.assert_kept(&target);
    assert_eq!(status_of(&target, &rotten.fid), 500);
    assert_eq!(at(&target, &root).get("/photos/cat").text(), "meow");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_damaged_index_costs_nothing_and_a_truncated_or_missing_volume_only_its_own_files() {
    let source = Server::builder().start();
    let mut files = Needles::default();
    files.put(&source, b"the first file");
    let last = Needles::default().put(&source, b"the last file");
    let other = submit_to(&source, "other");
    let root = store_cat(&source, b"meow");
    let intact = back_up(&source);
    succeeds(&Server::builder().start(), "backup restore-cluster --may-lose", intact.path());

    for extension in ["idx", "vif"] {
        let dir = copy_of(intact.path());
        flip(&(find(dir.path(), b"the last file").0.with_extension(extension), 7));
        let (restored, losses) = salvage(dir.path());
        assert!(losses.contains("its index is damaged"), "{losses}");
        files.assert_kept(&restored);
        assert_eq!(status_of(&restored, &last.fid), 200);
        assert_intact(back_up(&restored).path());
    }

    let dir = copy_of(intact.path());
    let (dat, offset) = find(dir.path(), b"the last file");
    fs::File::options().write(true).open(dat).unwrap().set_len(offset as u64).unwrap();
    let volume = volume_of(&other);
    fs::remove_file(dir.path().join(format!("other_{volume}.dat"))).unwrap();
    let (restored, losses) = salvage(dir.path());
    assert!(losses.contains(&format!("volume {volume} is not restored")), "{losses}");
    assert!(losses.contains("onward are lost"), "{losses}");
    files.assert_kept(&restored);
    assert_eq!([&last.fid, &other].map(|fid| status_of(&restored, fid)), [404, 404]);
    assert_eq!(at(&restored, &root).get("/photos/cat").text(), "meow");
}

#[test]
#[ignore = "scenario"]
fn scenario_the_volumes_of_a_backup_without_an_intact_catalog_are_restored_for_a_rebuild() {
    let source = Server::builder().start();
    store_cat(&source, b"meow");
    let dir = back_up(&source);
    flip(&find(dir.path(), b"secret_key"));
    fails(&source, "backup restore-cluster", dir.path(), "no generation has an intact S3 catalog");
    let (restored, losses) = salvage(dir.path());
    assert!(losses.contains("the S3 catalog is left out"), "{losses}");
    await_finding(&restored, "S3_CATALOG_OUTDATED", "dulse s3 rebuild");
    administer(&restored, "s3 rebuild --replace");
    administer(&restored, "cluster wait --healthy --timeout=100s");
    assert_eq!(Caller::of(&restored).get("/photos/cat").text(), "meow");
}

#[test]
fn the_next_run_exports_a_catalog_again_that_a_reader_has_found_damaged() {
    let server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    // These rows keep the catalog's base apart from its increments, so both generations use it.
    for number in 0..20 {
        root.put(&format!("/photos/{}{number}", "long".repeat(200)), "other".into());
    }
    let dir = tempfile::tempdir().unwrap();
    for _ in 0..2 {
        succeeds(&server, "backup create --keep-last=5", dir.path());
    }
    flip(&find(dir.path(), b"secret_key"));
    drop(Served::start(dir.path(), Some(1)));
    assert_eq!(states(dir.path()), "1 damaged, 2 damaged");

    let repaired = succeeds(&server, "backup create", dir.path());
    assert!(repaired.contains("verification has found its copy damaged"), "{repaired}");
    assert_eq!(states(dir.path()), "1 damaged, 2 damaged, 3 complete");
    let refused = run(command(&server, "backup restore-cluster --at=2").arg(dir.path()));
    assert_failure(refused, "an intact S3 catalog is 3: pass `--at 3`");
    assert_eq!(Served::start(dir.path(), None).list_keys("photos").len(), 21);
}
