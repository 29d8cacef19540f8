//! The mirror as a service: its loop, its status, and the promotion of its directory.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{
    backup::{
        commands::{
            Background, ROUND, administer, assert_failure, assert_intact, at, back_up, call_master,
            fails, store_cat, succeeds,
        },
        volume_of,
    },
    copies::LIMIT,
    harness::{Server, dulse, eventually, run},
    http::get,
    needles::{Needles, assign, body, try_assign},
    s3_encryption::{KeyFile, SSE_KMS, start_with},
};

fn health(server: &Server) -> Value {
    get(&format!("{}/cluster/health", server.master_url())).json()
}

fn await_state(server: &Server, state: &str) {
    eventually(state, LIMIT * 2, || (health(server)["mirrors"][0]["state"] == state).then_some(()));
}

#[test]
#[ignore = "scenario"]
fn scenario_a_mirror_reports_a_failure_recovers_and_ends_when_its_directory_is_promoted() {
    let server = Server::builder().start();
    let dir = tempfile::tempdir().unwrap();
    let mut files = Needles::default();
    let rotten = files.put(&server, b"rots before it is mirrored");
    crate::scrubs::damage(&server, b"rots before it is mirrored");
    let mirror = Background::start(&server, "backup mirror --interval 10s", dir.path());
    await_state(&server, "failing");
    assert!(administer(&server, "status").contains("MIRROR_FAILING"));
    files.put(&server, b"for the second round");
    administer(&server, &format!("delete {}", rotten.fid));
    files.note_deleted(&rotten.fid);
    await_state(&server, "current");
    let promoted = Server::builder().dir(dir.path()).start();
    assert_failure(mirror.wait(), "a server has started on it");
    files.assert_kept(&promoted);
    assert_eq!(health(&promoted)["mirrors"], Value::Null);
}

#[test]
#[ignore = "scenario"]
fn scenario_the_age_of_a_stopped_mirror_grows_until_it_is_forgotten() {
    let mut server = Server::builder().start();
    let dir = tempfile::tempdir().unwrap();
    succeeds(&server, ROUND, dir.path());
    succeeds(&server, &format!("{ROUND} --name site-b --max-age 1s"), dir.path());
    server.kill9();
    server.restart();
    await_state(&server, "late");
    administer(&server, "cluster wait --healthy");
    assert!(administer(&server, "status").contains("MIRROR_LATE: the mirror site-b"));
    let metrics = get(&format!("{}/metrics", server.master_url())).text();
    let age = metrics
        .lines()
        .find_map(|it| it.strip_prefix("dulse_mirror_age_seconds{mirror=\"site-b\"} "));
    assert!(age.unwrap().parse::<u64>().unwrap() > 1);
    fails(&server, "backup retire", "site-c".as_ref(), "there is no mirror site-c");
    administer(&server, "backup retire site-b");
    eventually("no mirror", LIMIT, || health(&server)["mirrors"].is_null().then_some(()));

    let rows = [["#mirrors", include_str!("../../fixtures/mirrors-1.json")]];
    call_master(&server, "/leader/catalog/commit", &json!({"expect": [], "rows": rows}));
    await_state(&server, "failing");
    assert_eq!(health(&server)["mirrors"][0]["error"], "the disk is full");
}

#[test]
fn a_mirror_whose_key_file_lacks_a_needed_key_publishes_and_fails() {
    let [(current, _), (outdated, _)] = [(); 2].map(|()| KeyFile::with(["payroll"]));
    let store = start_with(&current);
    let dir = tempfile::tempdir().unwrap();
    store.ok("PUT /bucket/key", SSE_KMS, "secret");
    let round = |keys: &KeyFile| format!("{ROUND} --name site-b {}", keys.flag());
    fails(&store.server, &round(&outdated), dir.path(), "key file lacks version");
    assert_intact(dir.path());
    await_state(&store.server, "failing");
    succeeds(&store.server, &round(&current), dir.path());
    await_state(&store.server, "current");
}

#[test]
fn contradictory_flags_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let master = format!("--master=127.0.0.1:{}", crate::harness::free_port());
    for flag in ["--prune", "--accept=1", "--interval=9s", "--interval=1h", "--name=a\"b"] {
        let done = run(dulse().args(["backup", "mirror", flag, &master]).arg(dir.path()));
        assert_eq!(done.status.code(), Some(2), "{flag}: {done:?}");
    }
}

#[test]
fn neither_a_promotion_nor_a_failback_reissues_a_fid() {
    let mut site = Server::builder().start();
    let mut files = Needles::default();
    let root = store_cat(&site, b"meow");
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut volumes = BTreeSet::new();
    for (number, dir) in dirs.iter().enumerate() {
        succeeds(&site, ROUND, dir.path());
        let kept = files.put(&site, b"mirrored");
        at(&site, &root).put(&format!("/photos/{number}"), "mirrored".into());
        succeeds(&site, ROUND, dir.path());
        let lost = try_assign(&site, "collection=lost").ok().unwrap();
        volumes.extend([&kept, &lost].map(|file| volume_of(&file.fid).to_owned()));
        site.kill9();

        site = Server::builder().dir(dir.path()).start();
        assert!(!volumes.contains(volume_of(&assign(&site).fid)), "{volumes:?}");
        assert_eq!(get(&format!("{}/{}", site.master_url(), lost.fid)).status, 404);
        files.assert_kept(&site);
    }
    for (key, data) in [("cat", "meow"), ("0", "mirrored"), ("1", "mirrored")] {
        assert_eq!(at(&site, &root).get(&format!("/photos/{key}")).text(), data);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_round_ends_the_hold_of_one_that_was_killed() {
    let server = Server::builder().flag("--repair-rate=1MB").start();
    let dir = back_up(&server);
    let holds = || {
        let scan = json!({"from": "h", "to": "i", "limit": 9});
        call_master(&server, "/leader/catalog/scan", &scan)["items"].as_array().unwrap().len()
    };
    Needles::default().put(&server, &body(7, 2 << 20));
    drop(Background::copying(&server, dir.path()));
    assert_eq!(holds(), 1);
    succeeds(&server, ROUND, dir.path());
    assert_eq!(holds(), 0);
}
