//! Backups, checks and exports of coded volumes.

use std::{fs, path::Path};

use super::cluster::{Cluster, LIMIT, files_in, flip};
use crate::{
    harness::{Server, dulse, eventually, run},
    http::get,
};

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn exported(out: &Path) -> Vec<Vec<u8>> {
    let mut files: Vec<_> =
        files_in(&out.join("1"), "").iter().map(|file| fs::read(file).unwrap()).collect();
    files.sort();
    files
}

#[test]
#[ignore = "scenario"]
fn scenario_a_read_that_lacks_shards_fails_with_that_cause_through_any_server() {
    let mut cluster = Cluster::start(6, &["--erasure-coding=2+2"]);
    let fids = cluster.put([3_000_000]);
    cluster.encode();
    let member = cluster.members()[0];
    (0..6).filter(|n| *n != member).for_each(|n| cluster.servers[n].kill9());
    let other = cluster.master.volume_server().start();
    let read = |server: &Server| get(&format!("{}/{}", server.volume_url(), fids[0]));
    let direct = eventually("the loss", LIMIT, || {
        Some(read(&cluster.servers[member])).filter(|answer| answer.text().contains("shard"))
    });
    let requests = || {
        let metrics = get(&format!("{}/metrics", cluster.servers[member].volume_url())).text();
        let refused = metrics
            .lines()
            .filter(|line| line.contains("request_seconds_count") && line.contains("\"503\""));
        refused.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum::<u64>()
    };
    let before = requests();
    let forwarded = read(&other);
    assert_eq!(forwarded.error(503, "volume_unavailable"), direct.error(503, "volume_unavailable"));
    // One request is forwarded, and a second shows that no failover would help.
    assert_eq!(requests() - before, 2, "the other server has waited for a failover");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_that_lost_too_many_shards_is_restored_from_its_backup() {
    let mut cluster = Cluster::start(6, &["--erasure-coding=2+2"]);
    let scratch = tempfile::tempdir().unwrap();
    let fids = cluster.put([1_500_000, 10, 90_000, 20]);
    cluster.encode();
    cluster.delete(&fids[2]);
    let backup = scratch.path().join("backup");
    cluster.run(&["backup", "create", text(&backup)], 0);
    cluster.run(&["backup", "verify", text(&backup)], 0);

    let member = cluster.members()[0];
    let lost: Vec<usize> =
        cluster.holders().into_iter().filter(|holder| *holder != member).take(3).collect();
    // A stub that is being copied to another server would count as a full replica, so none may run.
    let spare: Vec<usize> = (0..6).filter(|n| *n != member && !lost.contains(n)).collect();
    lost.iter().chain(&spare).for_each(|n| cluster.servers[*n].kill9());
    eventually("the loss is reported", LIMIT, || {
        cluster.findings().contains("VOLUME_SHARDS_LOST").then_some(())
    });
    lost[..2]
        .iter()
        .for_each(|n| drop(cluster.run(&["cluster", "forget", &cluster.address(*n)], 0)));
    let last = cluster.address(lost[2]);
    assert!(cluster.run(&["cluster", "forget", &last], 1).contains("irreplaceable shard"));
    cluster.run(&["cluster", "forget", &last, "--yes"], 0);
    spare.iter().for_each(|n| cluster.servers[*n].restart());
    // It is refused while a server that has just returned still reports its stub.
    eventually("the restore", LIMIT, || {
        let words = ["volume", "restore", "1", "--from", text(&backup)];
        let output = run(dulse().args(words).env("DULSE_MASTER", cluster.master.master_address()));
        let is_early = String::from_utf8_lossy(&output.stderr).contains("has a replica");
        assert!(output.status.success() || is_early, "{output:?}");
        output.status.success().then_some(())
    });
    eventually("the stub is kept", LIMIT, || {
        cluster.findings().contains("REPLICA_SET_ASIDE").then_some(())
    });
    cluster.assert_files();
}

#[test]
#[ignore = "scenario"]
fn scenario_stopped_servers_are_checked_and_exported_from_any_k_shards() {
    let mut cluster = Cluster::start(4, &["--repair-delay=1h"]);
    let scratch = tempfile::tempdir().unwrap();
    let fids = cluster.put([1_500_000, 10, 90_000, 20]);
    let mut all: Vec<Vec<u8>> = cluster.files.values().flatten().cloned().collect();
    cluster.encode();
    cluster.delete(&fids[2]);
    let mut live: Vec<Vec<u8>> = cluster.files.values().flatten().cloned().collect();
    all.sort();
    live.sort();
    let members = cluster.members();
    let shard = cluster.shard_file(0);
    let member = members[0];
    let other = (0..4).find(|n| !members.contains(n)).unwrap();
    cluster.servers.iter_mut().for_each(|server| assert!(server.terminate().success()));
    let [member, other] = [member, other].map(|n| text(cluster.servers[n].dir()));
    assert!(cluster.run(&["check", member], 0).contains("3 live needles, 1 shards"));

    let out = |name| scratch.path().join(name);
    assert!(cluster.run(&["export", member, "--to", text(&out("few"))], 1).contains("--shards"));
    cluster.run(&["export", member, "--shards", other, "--to", text(&out("live"))], 0);
    assert!(exported(&out("live")) == live);
    cluster.run(&["export", other, "--shards", member, "--may-lose", "--to", text(&out("all"))], 0);
    assert!(exported(&out("all")) == all);

    flip(&shard, 5_000);
    assert!(
        cluster.run(&["check", text(shard.parent().unwrap())], 1).contains("1 pages are corrupt")
    );
}
