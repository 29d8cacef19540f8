//! A restore and a promotion bring back the cluster's settings, and nothing that was deleted on purpose.

use serde_json::{Value, json};

use crate::{
    backup::{
        commands::{
            ROUND, administer, at, back_up, call_master, copy_of, copy_of_latest, store_cat,
            succeeds, volume_with,
        },
        volume_of,
    },
    copies::{LIMIT, copies, lose},
    harness::{Role, Server, eventually},
    http::get,
    masters::submit,
    needles::{Needles, body},
};

fn verdict(server: &Server) -> Value {
    get(&format!("{}/cluster/health", server.master_url())).json()["verdict"].take()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_promoted_site_is_at_risk_until_a_raised_collection_has_its_replicas() {
    let source = Server::builder().start();
    let root = store_cat(&source, b"stored with one replica");
    let second = source.volume_server().start();
    administer(&source, "collection replication s3 001");
    administer(&source, "cluster wait --healthy");
    let dir = tempfile::tempdir().unwrap();
    succeeds(&source, ROUND, dir.path());
    drop((source, second));

    let volume = volume_with(dir.path(), b"stored with one replica");
    let promoted = Server::builder().dir(dir.path()).start();
    assert_eq!(at(&promoted, &root).get("/photos/cat").text(), "stored with one replica");
    assert!(verdict(&promoted).as_str().is_some_and(|verdict| verdict != "healthy"));
    let _second = promoted.volume_server().start();
    administer(&promoted, "cluster wait --healthy");
    assert_eq!(copies(&promoted, &volume).len(), 2);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_default_replication_is_restored_in_both_ways() {
    let source = Server::builder().flag("--default-replication=001").start();
    let second = source.volume_server().start();
    let mut files = Needles::default();
    files.put(&source, b"two replicas");
    let dir = back_up(&source);
    drop((source, second));

    let copy = copy_of(dir.path());
    let promoted = Server::builder().dir(copy.path()).start();
    let uploaded = Server::builder().start();
    let _others = [&promoted, &uploaded].map(|server| server.volume_server().start());
    succeeds(&uploaded, "backup restore-cluster", dir.path());
    for server in [&promoted, &uploaded] {
        administer(server, "cluster wait --healthy --servers 2");
        files.assert_kept(server);
        assert_eq!(copies(server, &submit(&server.master_url(), "new")).len(), 2);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_lowered_replication_is_restored_although_the_superblock_has_the_old_one() {
    let source = Server::builder().start();
    let _second = source.volume_server().start();
    let mut files = Needles::default();
    administer(&source, "cluster set-replication 001");
    files.put(&source, b"lowered");
    eventually("the lowering", LIMIT, || {
        let mut command = super::commands::command(&source, "cluster set-replication 000 --yes");
        crate::harness::run(&mut command).status.success().then_some(())
    });
    let dir = back_up(&source);
    let promoted = Server::builder().dir(dir.path()).start();
    administer(&promoted, "cluster wait --healthy");
    files.assert_kept(&promoted);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_deleted_collection_stays_deleted_and_a_volume_that_was_given_up_returns() {
    let source = Server::builder().role(Role::Master).start();
    let mut lost = source.volume_server().start();
    let mut files = Needles::default();
    files.put(&source, b"lost with its server");
    let deleted = submit_to(&source, "deleted");
    let dir = back_up(&source);
    administer(&source, "collection delete deleted --yes");
    lose(&source, &mut lost);
    administer(
        &source,
        &format!("cluster forget {} --yes", lost.volume_url().replace("http://", "")),
    );
    succeeds(&source, ROUND, dir.path());

    let copy = copy_of_latest(dir.path());
    let promoted = Server::builder().dir(copy.path()).start();
    let uploaded = Server::builder().start();
    assert!(
        succeeds(&uploaded, "backup restore-cluster", dir.path()).contains("leaves out 1 volume")
    );
    let status = |server: &Server| get(&format!("{}/{deleted}", server.volume_url())).status;
    for server in [&promoted, &uploaded] {
        administer(server, "cluster wait --healthy");
        files.assert_kept(server);
        assert_eq!(status(server), 404);
    }
    let volume = volume_of(&deleted);
    assert!(copy.path().join(format!("backup.deleted/deleted_{volume}.dat")).exists());
    succeeds(&uploaded, &format!("volume restore {volume} --from"), dir.path());
    assert_eq!(status(&uploaded), 200);
}

/// Stores a file in a collection, and returns its fid.
pub(super) fn submit_to(server: &Server, collection: &str) -> String {
    let url = format!("{}/submit?collection={collection}", server.master_url());
    let headers = [("content-type", "application/octet-stream")];
    let response = crate::http::send(reqwest::Method::POST, &url, &headers, body(7, 1 << 20));
    response.json()["fid"].as_str().unwrap().to_owned()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_coded_volume_is_coded_again_however_small_it_is() {
    let cluster = || {
        let master = Server::builder().role(Role::Master).start();
        let servers = [(); 3].map(|()| master.volume_server().start());
        administer(&master, "cluster wait --servers 3");
        (master, servers)
    };
    let (source, _servers) = cluster();
    let volume = volume_of(&submit_to(&source, "coded")).to_owned();
    administer(&source, &format!("volume encode {volume} --code 2+1"));
    let dir = back_up(&source);
    let (restored, servers) = cluster();
    succeeds(&restored, "backup restore-cluster", dir.path());
    assert_eq!(
        call_master(&restored, "/admin/intent", &json!([]))["codes"],
        json!({volume: "2+1"})
    );
    let has_shard = |server: &Server| {
        let mut names =
            std::fs::read_dir(server.dir()).unwrap().map(|file| file.unwrap().file_name());
        names.any(|name| name.to_string_lossy().ends_with(".shard"))
    };
    eventually("three shards", LIMIT, || servers.iter().all(has_shard).then_some(()));
}
