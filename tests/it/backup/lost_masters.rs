//! Masters that lost their state, or run on an old copy of it, destroy neither data nor a backup.

use std::{fs, thread, time::Duration};

use reqwest::Method;
use tempfile::TempDir;

use crate::{
    backup::commands::{administer, assert_intact, back_up, copy_of, fails, store_cat, succeeds},
    copies::LIMIT,
    harness::{Server, dulse, eventually, run},
    http::get,
    needles::Needles,
    s3_client::{Caller, s3},
};

fn copy_master(server: &mut Server) -> TempDir {
    server.terminate();
    let copy = copy_of(&server.dir().join("master"));
    server.restart();
    copy
}

fn roll_back(server: &mut Server, copy: &TempDir) {
    server.terminate();
    fs::remove_dir_all(server.dir().join("master")).unwrap();
    fs::rename(copy.path(), server.dir().join("master")).unwrap();
    server.restart();
}

fn recover(server: &Server) {
    let port = server.volume_cluster_address().rsplit_once(':').unwrap().1.to_owned();
    let address = server.volume_url().replace("http://", "");
    administer(server, &format!("cluster recover --from {address}.{port}"));
}

#[test]
#[ignore = "scenario"]
fn scenario_an_older_catalog_does_not_replace_a_backup_even_after_a_rebuild() {
    let mut server = Server::builder().start();
    let root = Caller::of(&server);
    let old = copy_master(&mut server);
    store_cat(&server, b"meow");
    let dir = back_up(&server);
    let catalog = || fs::read(dir.path().join("backup.json")).unwrap();
    let before = catalog();
    roll_back(&mut server, &old);
    fails(&server, "backup create --may-lose", dir.path(), "into a new directory");
    let (is_success, output) = s3(&server, &["rebuild"]);
    assert!(!is_success && output.contains("cluster recover"), "{output}");

    recover(&server);
    administer(&server, "cluster wait --healthy");
    assert!(administer(&server, "s3 rebuild").contains("bucket photos was recreated without"));
    assert_eq!(root.get("/photos/cat").text(), "meow");
    fails(&server, "backup create", dir.path(), "into a new directory");
    assert_eq!(catalog(), before);
    assert_intact(dir.path());
    succeeds(&server, "backup create --accept catalog", dir.path());
    succeeds(&server, "backup create", dir.path());
}

#[test]
#[ignore = "scenario"]
fn scenario_an_old_master_directory_reuses_no_volume_id_and_its_backup_is_incomplete() {
    let mut server = Server::builder().start();
    let mut files = Needles::default();
    let old = copy_master(&mut server);
    files.put(&server, b"in a volume that the copy does not know");
    roll_back(&mut server, &old);
    let assigned = get(&format!("{}/dir/assign?collection=new", server.master_url()));
    assert_eq!(assigned.status, 200, "{}", assigned.text());
    let dir = tempfile::tempdir().unwrap();
    fails(&server, "backup create", dir.path(), "unknown to the masters");
    recover(&server);
    files.assert_kept(&server);
    succeeds(&server, "backup create", dir.path());
}

#[test]
#[ignore = "scenario"]
fn scenario_a_lifecycle_rule_of_an_old_master_directory_is_not_applied() {
    let mut server = Server::builder().start();
    let root = store_cat(&server, b"meow");
    let rule = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter></Filter><Expiration>\
                <Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
    // Rules run at the start and then hourly, so this one is removed before it applies.
    thread::sleep(Duration::from_millis(500));
    root.put("/photos?lifecycle", rule.into());
    server.signal(rustix::process::Signal::STOP);
    let old = copy_of(&server.dir().join("master"));
    server.signal(rustix::process::Signal::CONT);
    assert_eq!(root.send(Method::DELETE, "/photos?lifecycle", &[], Vec::new()).status, 204);
    (0..3).for_each(|n| drop(root.put(&format!("/photos/{n}"), "later".into())));
    roll_back(&mut server, &old);

    eventually("the finding", LIMIT, || {
        assert_eq!(root.get("/photos/cat").text(), "meow");
        administer(&server, "status").contains("S3_CATALOG_OUTDATED").then_some(())
    });
    assert!(administer(&server, "s3 rebuild").contains("rules of bucket photos"));
    assert!(root.get("/photos?lifecycle").text().contains("Disabled"));
    server.kill9();
    server.restart();
    administer(&server, "s3 purge --yes");
    assert_eq!([root.get("/photos/cat").text(), root.get("/photos/2").text()], ["meow", "later"]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_recovery_pauses_purges_even_without_a_stored_lineage() {
    let mut server = Server::builder().start();
    store_cat(&server, b"meow");
    let volumes = server.volume_address();
    let master = server.master_address();
    server.terminate();
    fs::remove_dir_all(server.dir().join("master")).unwrap();
    fs::remove_file(server.dir().join("catalog.lineage")).unwrap();
    server.spawn();
    let recover = ["cluster", "recover", "--from", &volumes, "--master", &master];
    eventually("the recovery", LIMIT, || run(dulse().args(recover)).status.success().then_some(()));
    server.await_ready();
    let (is_success, output) = s3(&server, &["purge", "--yes"]);
    assert!(!is_success && output.contains("older than the volumes"), "{output}");
}

#[test]
fn a_server_without_s3_volumes_reports_a_rollback_only_once() {
    let mut server = Server::builder().start();
    Caller::of(&server).put("/photos", Vec::new());
    Needles::default().put(&server, b"not S3");
    server.terminate();
    // Format 1, with tenure 7 and index 65,536.
    let mut position = vec![1, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0];
    position.extend(crc32c::crc32c(&position).to_le_bytes());
    let file = server.dir().join("catalog.position");
    fs::write(&file, &position).unwrap();
    server.restart();
    eventually("a new position", LIMIT, || (fs::read(&file).unwrap() != position).then_some(()));
    assert!(administer(&server, "s3 rebuild").contains("before the next backup"));
    administer(&server, "s3 purge --yes");
}
