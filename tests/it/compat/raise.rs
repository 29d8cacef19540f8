//! The automatic raise of a cluster whose feature level is below the previous release's.
//!
//! `release_53608ee2/rollbacks.rs` has the raise after each old kind of rollback. `scripts/check upgrade`
//! has it beside a leader of the previous release.

use std::{collections::BTreeMap, fs, thread::sleep};

use dulse_shared::{
    net::{cluster_identity::ClusterIdentity, listening::Listening},
    wire::FeatureLevel,
};
use reqwest::Method;
use serde::Deserialize;

use crate::{
    compat::release_stores::{
        Expected, LIMIT, LOWEST_LEVEL, Unpacked, WATCH, crash, feature_level, send_to_fid,
        stored_level,
    },
    feature_levels::MockServer,
    harness::eventually,
    http::{attempt, get, send},
    masters::try_submit,
    s3_postgres::{NO_URL, URL},
};

/// A master and two volume servers at level 5.
#[derive(Deserialize)]
struct SmallCluster {
    commands: BTreeMap<String, Vec<String>>,
    /// The content of each fid in a volume that only the server `first` has.
    marked_files: BTreeMap<String, String>,
}

fn level_7_cluster() -> (Unpacked, Expected) {
    let unpacked = Unpacked::at_addresses_of("53608ee2", "level-7", "43702c69-cluster");
    let expected = unpacked.expected();
    (unpacked, expected)
}

#[test]
fn an_old_server_that_runs_holds_up_the_raise_and_all_writes_but_no_reads() {
    const MASTER: &str = "127.0.89.1:7333";
    let unpacked = Unpacked::new("26a5cf9d", "marks");
    let cluster: SmallCluster = unpacked.expected();
    let spawn = |name: &str| unpacked.builder(&cluster.commands[name]).env(URL, NO_URL).spawn();
    let secret = fs::read_to_string(unpacked.path().join("cluster.secret")).unwrap();
    let identity = Some(ClusterIdentity::new(&secret.parse().unwrap()).unwrap());
    let at = Listening { bind: "127.0.89.3".to_owned(), identity, ..Listening::default() };
    let old = MockServer::supporting(FeatureLevel::LOWEST.0 - 1, &at, 17_080);
    let mut master = spawn("master");
    let mut first = spawn("first");
    let waiting = "waiting for volume server 127.0.89.3:7080 to be upgraded";
    eventually("the old server is named", LIMIT, || {
        master.stderr().contains(waiting).then_some(())
    });

    let (fid, content) = cluster.marked_files.first_key_value().unwrap();
    let url = format!("http://127.0.89.2:7080/{fid}");
    let read = || attempt(Method::GET, &url, &[], Vec::new()).ok().filter(|it| it.status == 200);
    assert_eq!(eventually("a read", LIMIT, read).text(), *content);
    for method in [Method::PUT, Method::DELETE] {
        let refusal = send(method, &url, &[], Vec::new()).error(503, "not_ready");
        assert!(refusal.contains("feature level 5"), "{refusal}");
    }
    let assignment = get(&format!("http://{MASTER}/dir/assign"));
    assert!(
        assignment.status == 503 && assignment.text().contains(waiting),
        "{}",
        assignment.text()
    );
    eventually("the status names it", LIMIT, || {
        get(&format!("http://{MASTER}/cluster/health")).text().contains(waiting).then_some(())
    });
    let backup = unpacked.admin(MASTER, &["backup", "create", "backup"]);
    assert_eq!(backup.status.code(), Some(1), "{backup:?}");
    assert!(String::from_utf8_lossy(&backup.stderr).contains("feature level"), "{backup:?}");
    assert!(!unpacked.path().join("backup").exists());
    assert_eq!(stored_level(&unpacked.path().join("first")), 5);

    // Once stopped, it is a dead server.
    drop(old);
    master.await_ready();
    first.await_ready();
    assert_eq!(feature_level(&master), LOWEST_LEVEL);
    assert_eq!(send_to_fid(&master, &Method::GET, fid).text(), *content);
    assert_eq!(send_to_fid(&master, &Method::DELETE, fid).status, 202);
}

#[test]
#[ignore = "scenario"]
fn scenario_dead_servers_hold_up_no_raise_and_join_when_they_return() {
    let (unpacked, mut expected) = level_7_cluster();
    // A master with its volume server, and another volume server, are missing.
    let (late, early): (Vec<_>, Vec<_>) =
        expected.commands.iter().cloned().partition(|arguments| {
            arguments.iter().any(|word| ["--ip=127.0.132.3", "--ip=127.0.132.5"].contains(&&**word))
        });
    let servers = unpacked.start(&early);
    assert_eq!(feature_level(&servers[0]), LOWEST_LEVEL);
    let upload = || try_submit(&servers[0].master_url(), "meanwhile").ok();
    expected.files.insert(eventually("an upload", LIMIT, upload), Some("meanwhile".to_owned()));
    assert_eq!(stored_level(&unpacked.path().join("127.0.132.5")), 7);

    let _returned = unpacked.start(&late);
    assert_eq!(stored_level(&unpacked.path().join("127.0.132.5")), LOWEST_LEVEL);
    expected.verify_data(&servers[0]);
}

#[test]
#[ignore = "scenario"]
fn scenario_a_raise_that_is_killed_in_the_middle_is_completed_and_goes_no_further() {
    let (unpacked, expected) = level_7_cluster();
    // The first kill mostly precedes the raise. The second comes as soon as one server has stored it.
    let mut servers = unpacked.spawn(&expected.commands);
    eventually("a leader", LIMIT, || {
        servers.iter().any(|server| server.stderr().contains("became the leader")).then_some(())
    });
    servers.iter_mut().for_each(|server| server.kill9());
    servers.iter_mut().for_each(|server| server.spawn());
    let dirs = [1, 2, 3, 4, 5].map(|host| unpacked.path().join(format!("127.0.132.{host}")));
    eventually("the raise", LIMIT, || {
        dirs.iter().any(|dir| stored_level(dir) == LOWEST_LEVEL).then_some(())
    });
    let servers = crash(servers);
    sleep(WATCH);
    expected.verify(&servers[0]);
    assert_eq!(feature_level(&servers[0]), LOWEST_LEVEL);
}
