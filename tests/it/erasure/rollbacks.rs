//! Marks and resets of coded volumes: no stub loses its shards.

use std::fs;

use super::cluster::{Cluster, LIMIT};
use crate::{
    harness::{dulse, eventually, run},
    health::await_finding,
};

#[test]
#[ignore = "scenario"]
fn scenario_a_coded_volume_keeps_its_shards_while_it_is_lost_and_returns_only_with_enough() {
    let mut cluster = Cluster::start(3, &["--erasure-coding=2+1"]);
    cluster.put([3_000, 70_000]);
    cluster.encode();
    let member = cluster.members()[0];
    let others: Vec<usize> = (0..3).filter(|n| *n != member).collect();
    others.iter().for_each(|n| cluster.servers[*n].kill9());
    for n in &others {
        cluster.run(&["cluster", "forget", &cluster.address(*n), "--yes"], 0);
    }
    await_finding(&cluster.master, "REPLICA_UNASSIGNED");
    let address = cluster.address(member);
    let accept = ["cluster", "accept-copy", &address, "--yes"];
    assert!(cluster.run(&accept, 1).contains("only a stub"));

    others.iter().for_each(|n| cluster.servers[*n].restart());
    eventually("the shards are reported", LIMIT, || {
        let mut command = dulse();
        command.args(accept).env("DULSE_MASTER", cluster.master.master_address());
        run(&mut command).status.success().then_some(())
    });
    cluster.await_intact();
    cluster.assert_files();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_stub_that_a_reset_leaves_behind_is_set_aside_with_its_shards() {
    let mut cluster = Cluster::start(3, &["--erasure-coding=2+1"]);
    cluster.put([3_000]);
    let members = cluster.members();
    let kept = cluster.files.clone();
    let paths = ["1.dat", "1.idx", "1.vif", "1.dulse"]
        .map(|name| cluster.servers[members[0]].dir().join(name));
    let backup = paths.map(|path| (fs::read(&path).unwrap(), path));
    cluster.put([70_000]);
    cluster.encode();
    assert_eq!(cluster.members(), members);
    members.iter().for_each(|n| cluster.servers[*n].kill9());
    backup.iter().for_each(|(bytes, path)| fs::write(path, bytes).unwrap());
    cluster.servers[members[0]].restart();
    await_finding(&cluster.master, "VOLUME_STALE");
    cluster.run(&["cluster", "accept-copy", &cluster.address(members[0]), "--yes"], 0);
    cluster.files = kept;
    cluster.assert_files();

    eventually("a new replica", LIMIT, || (cluster.members().len() == 2).then_some(()));
    cluster.servers[members[1]].restart();
    let finding = await_finding(&cluster.master, "REPLICA_SET_ASIDE");
    // A whole encoding gives the old shards every chance to be retired.
    cluster.encode();
    assert_eq!(cluster.all_files(".shard").len(), 6);
    let discard =
        finding.split('`').find(|it| it.contains("--discard")).unwrap().split(' ').skip(1);
    cluster.run(&discard.chain(["--may-lose"]).collect::<Vec<_>>(), 0);
    eventually("the old shards go", LIMIT, || {
        (cluster.all_files(".shard").len() == 3).then_some(())
    });
    cluster.assert_files();
}
