//! Flags of SeaweedFS that dulse lacks.

use std::fs;

use crate::{
    harness::{Role, Server, dulse, run},
    needles::Needles,
};

#[test]
fn the_masters_directory_does_not_become_a_data_disk() {
    let scratch = tempfile::tempdir().unwrap();
    let meta = scratch.path().join("meta");
    let data = scratch.path().join("data");
    for flag in ["-master.dir", "-mdir"] {
        let flag = format!("{flag}={}", meta.display());
        let mut server = Server::builder().dir(&data).flag(&flag).start();
        assert!(meta.join("raft.redb").exists() && !meta.join("dulse.json").exists());
        assert!(server.terminate().success());

        let output = Server::builder().role(Role::Volume).flag(flag).run_to_exit();
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(error.contains("is not supported by `dulse volume`"), "{error}");
        assert_eq!(output.status.code(), Some(2));
    }
}

#[test]
fn the_masters_directory_may_be_the_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    let flag = format!("-master.dir={}", dir.path().display());
    let mut server = Server::builder().dir(dir.path()).flag(flag).start();
    assert!(dir.path().join("master/raft.redb").exists());
    assert!(server.terminate().success());
    server.restart();
}

#[test]
fn a_masters_directory_that_holds_volumes_stays_a_data_directory() {
    let dir = tempfile::tempdir().unwrap();
    let mut before = Server::builder().dir(dir.path()).start();
    let mut needles = Needles::default();
    needles.put(&before, b"stored where the flag pointed");
    assert!(before.terminate().success());

    let flag = format!("-master.dir={}", dir.path().display());
    let server = Server::builder().no_dir().flag(flag).start();
    needles.assert_kept(&server);
    assert!(server.stderr().contains("is already a data directory"), "{}", server.stderr());
}

#[test]
fn a_masters_directory_stays_one_of_several_disks_while_it_is_absent() {
    let scratch = tempfile::tempdir().unwrap();
    let path = |name: &str| scratch.path().join(name);
    let mut server = Server::builder().dir(path("data")).start();
    assert!(server.terminate().success());
    let id = "0".repeat(31) + "1";
    let roster = serde_json::json!({
        "version": 1, "generation": 1, "masters": [], "replaced": [],
        "disks": { path("meta").to_str().unwrap(): id },
    });
    fs::write(path("data/disks.json"), roster.to_string()).unwrap();

    // Two directories are too few, so the server exits after it has read its flags.
    let flag = format!("-master.dir={}", path("meta").display());
    let output = Server::builder().dir(path("data")).flag(flag).run_to_exit();
    let log = String::from_utf8(output.stderr).unwrap();
    assert!(log.contains("is already a data directory"), "{log}");
}

#[test]
fn an_unknown_flag_with_one_dash_is_named_in_full_without_its_value() {
    for (command, flag) in [
        ("server", "-metricsPort"),
        ("server", "-s3"),
        ("server", "-volume.index"),
        ("volume", "-index"),
        ("master", "-heartbeatInterval"),
        ("master", "-max"),
        ("s3", "-filer"),
        ("put", "-replication"),
    ] {
        let output = run(dulse().args([command, &format!("{flag}=hidden")]));
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(error.contains(&format!("unexpected argument '{flag}'")), "{flag}: {error}");
        assert!(!error.contains("hidden"), "{error}");
        assert_eq!(output.status.code(), Some(2));
    }
    let output = run(dulse().args(["volume", "-dir=data", "-index=leveldb"]));
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.contains("unexpected argument '-index'"), "{error}");
    for flag in ["-h", "-help"] {
        assert!(run(dulse().args(["server", flag])).status.success(), "{flag}");
    }
}
