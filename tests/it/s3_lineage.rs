//! Rollbacks and clones of the masters, the volume servers and the database pause deletion. Crashes do not.

use std::{fs, path::Path};

use dulse_catalog::{Commit, lineage::RENEWAL_KEY};
use dulse_cli_roles::s3_catalog::S3Catalog;
use dulse_client::Client;
use dulse_shared::{
    net::routes,
    wire::{Lineage, LineageOffer},
};
use reqwest::Method;
use rustix::process::Signal;
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::{
    backup::commands::copy_of,
    harness::{Server, dulse, eventually, run},
    http::send,
    s3_client::Caller,
    s3_garbage::await_deleted,
    s3_postgres::{LIMIT, NO_URL, URL, await_finding, caller, s3, server},
    test_database::{new_schema, sql},
};

const OUTDATED: &str = "S3_CATALOG_OUTDATED";
const REFUSED: &str = "S3_CATALOG_REFUSED";
const EXPIRE_ALL: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter></Filter>\
    <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
const TAGS: &str = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";

/// Starts a server with one object. The default grace period keeps garbage from being collected
/// before a test wants it.
fn with_object(url: &str) -> (Server, Caller) {
    let server = Server::builder().env(URL, url).start();
    let caller = caller(&server, url);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket/key", b"old".to_vec());
    (server, caller)
}

fn put_back(copy: &Path, dir: &Path) {
    fs::remove_dir_all(dir).unwrap();
    fs::rename(copy, dir).unwrap();
}

fn remove_rule(caller: &Caller) {
    assert_eq!(caller.send(Method::DELETE, "/bucket?lifecycle", &[], Vec::new()).status, 204);
}

/// Asserts that a lifecycle rule that a rollback revived has expired nothing, and that a rebuild
/// disables it.
fn assert_rule_is_harmless(server: &Server, url: &str, caller: &Caller) {
    caller.put("/bucket/new", b"new".to_vec());
    await_finding(server, OUTDATED, true);
    assert!(s3(server, url, "rebuild --replace", 0).contains("rules of bucket bucket"));
    await_finding(server, OUTDATED, false);
    assert_eq!(caller.get("/bucket/new").text(), "new");
}

#[test]
#[ignore = "scenario"]
fn scenario_an_old_master_directory_is_detected_although_it_lacks_only_the_removal_of_a_rule() {
    let mut server = server(NO_URL).start();
    let caller = caller(&server, NO_URL);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket?lifecycle", EXPIRE_ALL.into());
    server.terminate();
    let old = copy_of(&server.dir().join("master"));
    server.restart();
    remove_rule(&caller);
    server.kill9();
    put_back(old.path(), &server.dir().join("master"));
    server.restart();
    assert_rule_is_harmless(&server, NO_URL, &caller);
}

#[test]
#[ignore = "scenario"]
fn scenario_volumes_on_a_snapshot_are_detected_although_the_masters_are_current() {
    let (mut server, caller) = with_object(NO_URL);
    caller.put("/bucket/key?tagging", TAGS.into());
    server.terminate();
    let snapshot = copy_of(server.dir());
    server.restart();
    caller.put("/bucket/key", b"new".to_vec());
    caller.put("/bucket/key?tagging", TAGS.into());
    server.terminate();
    put_back(&server.dir().join("master"), &snapshot.path().join("master"));
    put_back(snapshot.path(), server.dir());
    let master = server.master_address();
    let volume = server.volume_url().replace("http://", "");
    server.spawn();
    eventually("the snapshot is accepted", LIMIT, || {
        let accept = ["cluster", "accept-copy", &volume, "--yes", "--master", &master];
        run(dulse().args(accept)).status.success().then_some(())
    });
    server.await_ready();
    await_finding(&server, OUTDATED, true);
    assert!(s3(&server, NO_URL, "purge --yes", 1).contains("rebuild"));
}

/// To the volume server, this is a leader that resumed from a memory snapshot: the same process and term.
#[test]
fn a_running_leader_that_lacks_an_epoch_is_detected() {
    let server = server(NO_URL).start();
    caller(&server, NO_URL).put("/bucket", Vec::new());
    let identity: Value =
        serde_json::from_slice(&fs::read(server.dir().join("dulse.json")).unwrap()).unwrap();
    let id = |name: &str| identity[name].as_str().unwrap();
    let url = format!("http://{}{}", server.volume_cluster_address(), routes::LINEAGE);
    eventually("the later epoch is stored", LIMIT, || {
        let file = fs::read(server.dir().join("catalog.lineage")).ok()?;
        let text = str::from_utf8(file.get(1..)?.split(|byte| *byte == 0).next()?).ok()?;
        let later = text.parse::<Lineage>().ok()?.advanced(7);
        let cluster = id("cluster").parse().unwrap();
        let volume_server = id("server").parse().unwrap();
        let offer = LineageOffer::new(cluster, volume_server, later, Lineage::default());
        let headers = [("content-type", "application/json"), crate::http::PEER];
        let reply = send(Method::POST, &url, &headers, serde_json::to_vec(&offer).unwrap());
        (reply.json() == "stored").then_some(())
    });
    await_finding(&server, OUTDATED, true);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_renewal_has_the_lineage_compared_and_only_other_commits_extend_it() {
    let server = server(NO_URL).start();
    caller(&server, NO_URL).put("/bucket", Vec::new());
    let runtime = Runtime::new().unwrap();
    let _entered = runtime.enter();
    let catalog = S3Catalog::from(Client::new(&[server.master_address()]).unwrap());
    let path = server.dir().join("catalog.lineage");
    let written_at = || fs::metadata(&path).and_then(|file| file.modified()).ok();
    let extends_lineage = |expect: Vec<(String, u64)>| {
        let before = fs::read(&path).ok();
        let first_written_at = written_at();
        let commit = Commit { expect, rows: vec![("#row".into(), None)], ..Commit::default() };
        assert!(runtime.block_on(catalog.commit(&commit)).unwrap());
        eventually("the lineage is offered", LIMIT, || {
            (written_at() != first_written_at).then_some(())
        });
        fs::read(&path).ok() != before
    };
    // The gateway's own first commits may still be anchored meanwhile.
    eventually("two renewals in a row leave the lineage as it is", LIMIT, || {
        (0..2).all(|_| !extends_lineage(vec![(RENEWAL_KEY.into(), 0)])).then_some(())
    });
    eventually("another commit extends it", LIMIT, || extends_lineage(Vec::new()).then_some(()));
}

#[test]
#[ignore = "scenario"]
fn scenario_crashes_and_a_damaged_record_pause_nothing() {
    let mut server = server(NO_URL).start();
    let caller = caller(&server, NO_URL);
    caller.put("/bucket", Vec::new());
    for damages in [false, true] {
        caller.put("/bucket/key", b"old".to_vec());
        caller.put("/bucket/key?tagging", TAGS.into());
        server.signal(Signal::STOP);
        if damages {
            fs::write(server.dir().join("catalog.lineage"), "torn").unwrap();
        }
        server.kill9();
        server.restart();
    }
    caller.put("/bucket/key", b"new".to_vec());
    await_deleted(&server, 1);
    s3(&server, NO_URL, "purge --yes", 0);
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn a_failover_is_detected_although_it_loses_only_the_removal_of_a_rule() {
    let url = new_schema();
    let server = server(&url).start();
    let caller = caller(&server, &url);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket?lifecycle", EXPIRE_ALL.into());
    sql(&url, "CREATE TABLE standby AS SELECT * FROM dulse_rows");
    remove_rule(&caller);
    sql(
        &url,
        "LOCK dulse_rows; DELETE FROM dulse_rows; INSERT INTO dulse_rows SELECT * FROM standby",
    );
    await_finding(&server, OUTDATED, true);
    assert_rule_is_harmless(&server, &url, &caller);
}

/// Recovers masters that are behind the database, and asserts that the overwritten data survives.
fn take_back(server: &Server, url: &str) {
    await_finding(server, REFUSED, true);
    for command in ["purge --yes", "catalog prune --yes", "catalog migrate --to embedded"] {
        assert!(s3(server, url, command, 1).contains("has diverged"), "{command}");
    }
    s3(server, url, "catalog replace --with postgres --yes", 0);
    await_finding(server, OUTDATED, true);
    assert!(s3(server, url, "rebuild --replace", 1).contains("bucket/key"));
    await_finding(server, "S3_CATALOG_", false);
    s3(server, url, "rebuild --replace --undelete bucket/key", 0);
    assert_eq!(caller(server, url).get("/bucket/key").text(), "old");
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn disks_on_a_snapshot_delete_nothing_on_the_word_of_a_newer_database() {
    let url = new_schema();
    let (mut server, caller) = with_object(&url);
    server.terminate();
    let snapshot = copy_of(server.dir());
    server.restart();
    caller.put("/bucket/key", b"new".to_vec());
    server.kill9();
    put_back(snapshot.path(), server.dir());
    server.restart();
    take_back(&server, &url);
}

#[test]
#[ignore = "needs DULSE_TEST_POSTGRES"]
fn a_clone_and_its_original_never_share_a_database() {
    let url = new_schema();
    let (mut production, _) = with_object(&url);
    production.terminate();
    let disks = copy_of(production.dir());
    let staging = server(&url).dir(disks.path()).start();
    caller(&staging, &url).put("/bucket/key", b"staging".to_vec());
    production.restart();
    take_back(&production, &url);
    await_finding(&staging, REFUSED, true);
    s3(&staging, &url, "catalog prune --yes", 1);
}
