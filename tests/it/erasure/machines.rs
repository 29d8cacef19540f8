//! Volumes that were coded on the servers of one machine, after a second machine is added.

use super::cluster::{Cluster, LIMIT};
use crate::{harness::eventually, health::health};

/// Four servers and a coded volume, and a fifth server under another host name.
fn coded_before_a_second_machine() -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::start(4, &[]);
    let fids = cluster.put([300_000; 8]);
    cluster.encode();
    let other = cluster.master.volume_server().flag("--advertise=localhost").start();
    cluster.servers.push(other);
    (cluster, fids)
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_second_machine_does_not_stop_the_vacuum_of_coded_volumes() {
    let (mut cluster, fids) = coded_before_a_second_machine();
    let old_shards = cluster.all_files(".shard");
    fids[..4].iter().for_each(|fid| cluster.delete(fid));
    cluster.run(&["volume", "vacuum", "--volume", "1"], 0);
    eventually("the old shards are gone", LIMIT, || {
        old_shards.iter().all(|shard| !shard.exists()).then_some(())
    });
    assert_eq!(cluster.await_intact()["code"], "2+2");
    cluster.assert_files();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_stub_on_a_second_machine_does_not_make_the_shards_of_the_first_tolerate_its_loss() {
    let (cluster, _) = coded_before_a_second_machine();
    let from = cluster.address(cluster.members()[0]);
    let to = cluster.address(4).replace("127.0.0.1", "localhost");
    cluster.run(&["volume", "move", "1", "--from", &from, "--to", &to], 0);
    assert_eq!(cluster.await_intact()["tolerated_failures"], 0);

    let health = health(&cluster.master);
    assert_eq!(health["erasure_coding"]["tolerated_failures"], 0);
    let tolerance = &health["tolerance"];
    assert_eq!([&tolerance["machines"], &tolerance["of"]["machines"]], [0, 2]);
    assert!(tolerance["servers"].as_u64() >= Some(1), "{tolerance}");
    // The four servers share the file system of the temporary directory.
    assert_eq!(tolerance["disks"], 0);
}
