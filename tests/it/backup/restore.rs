//! A backup restores the state of one instant on empty servers, and only there.

use std::{os::unix::fs::PermissionsExt, thread, time::Duration};

use dulse_shared::clock::Clock;
use reqwest::Method;
use serde_json::json;

use crate::{
    backup::{
        commands::{
            Background, administer, assert_failure, assert_intact, at, back_up, call_master,
            copy_of, fails, find, flip, store_cat, succeeds, volume_with,
        },
        s3_state::{assert_restored, observe, populate},
    },
    copies::{LIMIT, copies},
    harness::{Role, Server, eventually},
    http::get_as_peer,
    masters::{Addresses, ready},
    needles::{Needles, body},
    s3_client::Caller,
};

const GRACE: Duration = Duration::from_secs(1);
const GRACE_FLAG: &str = "--s3-gc-grace=1s";
const BUSY_KEYS: usize = 4;

fn three_servers(flags: &[&str]) -> Vec<Server> {
    let addresses = Addresses::choose();
    let servers = ready((0..3).map(|n| addresses.both(n, flags)).collect());
    administer(&servers[0], "cluster wait --servers 3");
    servers
}

/// Writes the numbers of a sequence round robin, so that at any instant the keys hold consecutive ones.
fn overwrite(root: &Caller, number: usize) {
    root.put(&format!("/busy/{}", number % BUSY_KEYS), number.to_string().into());
}

/// The last number that was written before the instant that a cluster shows.
fn instant_of(root: &Caller) -> usize {
    let read = |key| root.get(&format!("/busy/{key}")).text().parse().unwrap();
    let mut numbers: Vec<usize> = (0..BUSY_KEYS).map(read).collect();
    numbers.sort_unstable();
    assert!(numbers.windows(2).all(|pair| pair[0] + 1 == pair[1]), "not one instant: {numbers:?}");
    numbers[BUSY_KEYS - 1]
}

/// How many replicas of a volume hold a needle of the size of a full part.
fn replicas_with_part(servers: &[Server], volume: &str) -> usize {
    let has_it = |server: &&Server| {
        let listed = get_as_peer(&format!(
            "http://{}/replica/needles?volume={volume}",
            server.volume_cluster_address()
        ))
        .json();
        listed["needles"]
            .as_array()
            .is_some_and(|all| all.iter().any(|needle| needle[1].as_u64() > Some(1 << 20)))
    };
    servers.iter().filter(has_it).count()
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_backup_during_overwrites_that_outlasts_the_grace_period_restores_one_instant() {
    let source = Server::builder().flag(GRACE_FLAG).flag("--repair-rate=2MB").start();
    // A first run would copy the volumes before it exports the catalog.
    let dir = back_up(&source);
    // This volume is copied first, for several grace periods.
    let mut files = Needles::default();
    files.put(&source, &body(7, 9 << 20));
    let root = populate(&source);
    root.put("/busy", Vec::new());
    (0..BUSY_KEYS).for_each(|number| overwrite(&root, number));
    let expected = observe(&source, &root);
    let started = Clock::System.boot();
    let mut next = BUSY_KEYS;
    let mut backup = Background::start(&source, "backup create", dir.path());
    while backup.is_running() && Clock::System.since(started) < LIMIT {
        overwrite(&root, next);
        next += 1;
        thread::sleep(Duration::from_millis(20));
    }
    let output = backup.wait();
    assert!(output.status.success(), "{output:?}");
    assert!(Clock::System.since(started) > 4 * GRACE);
    drop(source);
    assert_intact(dir.path());
    assert_eq!(
        dir.path().join("catalog.jsonl").metadata().unwrap().permissions().mode() & 0o077,
        0
    );

    let copy = copy_of(dir.path());
    let one = vec![Server::builder().dir(copy.path()).flag(GRACE_FLAG).start()];
    let three = three_servers(&[GRACE_FLAG]);
    let report = succeeds(&three[0], "backup restore-cluster --replication 001", dir.path());
    assert!(report.contains("quarantined") && !report.contains("\n0 needles"), "{report}");
    let volume = volume_with(dir.path(), &body(1, 64));
    for (servers, replicas) in [(one, 1), (three, 2)] {
        let server = &servers[0];
        let root = at(&servers[0], &root);
        administer(server, "s3 check");
        files.assert_kept(server);
        assert!(instant_of(&root) + BUSY_KEYS < next, "every key was overwritten after the export");
        assert_restored(server, &root, &expected);
        eventually("all replicas", LIMIT, || {
            (replicas_with_part(&servers, &volume) == replicas).then_some(())
        });
        assert_eq!(root.send(Method::DELETE, "/plain/parts", &[], Vec::new()).status, 204);
        eventually("garbage collection", LIMIT, || {
            (replicas_with_part(&servers, &volume) == 0).then_some(())
        });
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_replication_is_restored_and_one_server_has_to_be_asked_for() {
    let source = Server::builder().start();
    let second = source.volume_server().start();
    administer(&source, "collection replication s3 001");
    let root = store_cat(&source, b"two replicas");
    let dir = back_up(&source);
    drop((source, second));

    let one = Server::builder().flag("--s3-only").start();
    fails(&one, "backup restore-cluster", dir.path(), "pass --replication");
    succeeds(&one, "backup restore-cluster --replication 000", dir.path());
    at(&one, &root).put("/photos/dog", "new".into());
    assert_intact(back_up(&one).path());

    let master = Server::builder().role(Role::Master).start();
    let copy = copy_of(dir.path());
    let _servers =
        [master.volume_server().start(), master.volume_server().dir(copy.path()).start()];
    assert!(administer(&master, "s3 key list").contains(&root.access_key));
    let inventory = call_master(&master, "/admin/inventory", &json!(null));
    assert_eq!(inventory["settings"]["replication"], json!({"s3": "001"}));
    let volume = volume_with(dir.path(), b"two replicas");
    eventually("both replicas", LIMIT, || (copies(&master, &volume).len() == 2).then_some(()));
}

#[test]
fn a_cluster_with_data_of_its_own_is_refused() {
    let source = Server::builder().start();
    store_cat(&source, b"backed up");
    let dir = back_up(&source);
    let used = Server::builder().start();
    Needles::default().put(&used, b"its own");
    fails(&used, "backup restore-cluster", dir.path(), "has a volume 1 of its own");
    let own = store_cat(&used, b"its own");
    fails(&used, "backup restore-cluster", dir.path(), "S3 data of its own");
    fails(&used, "volume restore 1 --from", dir.path(), "another cluster");
    assert_failure(used.volume_server().dir(dir.path()).run_to_exit(), "S3 data of its own");
    assert_eq!(own.get("/photos/cat").text(), "its own");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_restore_that_stops_half_way_locks_s3_and_resumes() {
    let source = Server::builder().start();
    let mut files = Needles::default();
    files.put(&source, b"in the first volume");
    let root = store_cat(&source, b"in a later volume");
    let dir = back_up(&source);
    let other = back_up(&source);
    let mut target = Server::builder().start();
    let generated = Caller::of(&target);
    let damage = find(dir.path(), b"in a later volume");
    flip(&damage);
    fails(&target, "backup restore-cluster", dir.path(), "checksum mismatch");
    target.kill9();
    target.restart();
    assert_eq!(generated.send(Method::PUT, "/photos", &[], Vec::new()).status, 503);
    fails(&target, "backup restore-cluster", other.path(), "unfinished");
    fails(&target, "backup create", tempfile::tempdir().unwrap().path(), "unfinished");

    flip(&damage);
    succeeds(&target, "backup restore-cluster", dir.path());
    files.assert_kept(&target);
    let root = at(&target, &root);
    assert_eq!(root.get("/photos/cat").text(), "in a later volume");
    root.put("/photos/cat", "newer".into());
    fails(&target, "backup restore-cluster", dir.path(), "already restored");
    fails(&target, "volume restore 1 --from", other.path(), "restored from an earlier generation");
    assert_eq!(root.get("/photos/cat").text(), "newer", "a finished restore is not applied again");
}
