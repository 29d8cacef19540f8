//! Corrupt shards and stubs.

use std::fs;

use serde_json::Value;

use super::cluster::{Cluster, LIMIT, flip};
use crate::harness::{dulse, eventually, run};

/// The pages of a shard: the part that is identical in every rebuild.
fn pages(cluster: &Cluster, number: usize) -> Vec<u8> {
    let mut bytes = fs::read(cluster.shard_file(number)).unwrap();
    bytes.truncate(bytes.len() / 4096 * 4096);
    bytes
}

/// The output of a scrub of all volumes, whatever its exit status.
fn scrub(cluster: &Cluster) -> String {
    let master = cluster.master.master_address();
    String::from_utf8(run(dulse().args(["volume", "scrub", "--master", &master])).stdout).unwrap()
}

#[test]
#[ignore = "scenario"]
fn scenario_reads_and_scrubs_find_corrupt_pages_in_every_shard_and_they_are_repaired() {
    let mut cluster = Cluster::start(4, &[]);
    cluster.put([100_000; 4]);
    cluster.encode();
    let intact: Vec<Vec<u8>> = (0..4).map(|number| pages(&cluster, number)).collect();
    (0..4).for_each(|number| flip(&cluster.shard_file(number), 4096 * number as u64 + 100));
    cluster.assert_files();
    eventually("the data shards are repaired", LIMIT, || {
        (0..2).all(|n| pages(&cluster, n) == intact[n]).then_some(())
    });

    let await_repair = || {
        eventually("all shards are repaired", LIMIT, || {
            (0..4).all(|n| pages(&cluster, n) == intact[n]).then_some(())
        });
        cluster.await_intact();
    };
    // The reads may have found the parity shards' corruption already, so this scrub can end either way.
    scrub(&cluster);
    await_repair();

    flip(&cluster.shard_file(3), 4096 * 9);
    let finding = format!("volume 1: shard 3 on {} has", cluster.address(cluster.holders()[3]));
    assert!(cluster.run(&["volume", "scrub", "--volume", "1"], 1).contains(&finding));
    await_repair();

    let stub = cluster.all_files("/1.dat").remove(0);
    let before = fs::read(&stub).unwrap();
    flip(&stub, before.len() as u64 - 15);
    assert!(cluster.run(&["volume", "scrub", "--volume", "1"], 1).contains("needle list"));
    eventually("the stub is repaired", LIMIT, || {
        (fs::read(&stub).unwrap() == before).then_some(())
    });
    cluster.await_intact();
    cluster.run(&["volume", "scrub", "--volume", "1"], 0);
}

#[test]
#[ignore = "scenario"]
fn scenario_one_member_scrubs_and_counts_the_shards_and_another_takes_over_from_it() {
    let mut cluster = Cluster::start(4, &["--repair-delay=1h"]);
    cluster.put([100_000; 4]);
    cluster.encode();
    let report = cluster.run(&["volume", "scrub", "--volume", "1", "--json"], 0);
    let report: Value = serde_json::from_str(&report).unwrap();
    let servers = report["servers"].as_array().unwrap();
    let bytes = |server: &&Value| server["volumes"][0]["total_bytes"].as_u64().unwrap();
    let total: u64 = servers.iter().map(|server| bytes(&server)).sum();
    assert!((800_000..=cluster.stored_bytes()).contains(&total), "{report}");

    let address = &servers.iter().max_by_key(bytes).unwrap()["server"];
    let verifier = (0..4).find(|n| *address == cluster.address(*n)).unwrap();
    cluster.servers[verifier].kill9();
    eventually("a scrub names the unreachable shard", LIMIT, || {
        scrub(&cluster).contains("cannot verify shard").then_some(())
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_shards_and_stubs_that_are_all_removed_return_from_their_open_files() {
    let mut cluster = Cluster::start(4, &[]);
    let fids = cluster.put([100_000; 4]);
    cluster.encode();
    cluster.delete(&fids[0]);
    let stubs = cluster.members().into_iter().map(|n| cluster.servers[n].dir().join("1.dat"));
    let stubs = stubs.flat_map(|dat| [dat.with_extension("idx"), dat]);
    let removed: Vec<_> = (0..4).map(|number| cluster.shard_file(number)).chain(stubs).collect();
    // One shard cannot be written, so the scrub finds it missing.
    let obstacle = removed[2].with_added_extension("new");
    fs::create_dir(&obstacle).unwrap();
    removed.iter().for_each(|path| fs::remove_file(path).unwrap());
    let are_back = |except| removed.iter().all(|path| Some(path) == except || path.exists());
    eventually("the others are back", LIMIT, || are_back(Some(&removed[2])).then_some(()));
    eventually("the scrub names the shard", LIMIT, || {
        let report = cluster.run(&["volume", "scrub", "--volume", "1"], 1);
        report.contains("cannot verify shard 2").then_some(())
    });
    fs::remove_dir(obstacle).unwrap();
    eventually("all are back", LIMIT, || are_back(None).then_some(()));
    cluster.servers.iter_mut().for_each(|server| server.kill9());
    cluster.servers.iter_mut().for_each(|server| server.restart());
    cluster.await_intact();
    cluster.assert_files();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_restarted_master_vouches_for_no_shard_before_it_has_seen_it() {
    let mut cluster = Cluster::start(4, &["--repair-delay=1h"]);
    cluster.put([1_000]);
    cluster.encode();
    cluster.servers.iter_mut().for_each(|server| server.kill9());
    cluster.all_files(".shard").iter().for_each(|path| fs::remove_file(path).unwrap());
    cluster.servers.iter_mut().for_each(|server| server.restart());
    for _ in 0..3 {
        cluster.master.kill9();
        cluster.master.restart();
        eventually("the shards are missed", LIMIT, || {
            assert_ne!(cluster.findings(), "[]");
            let status = cluster.status();
            let volume = status["volumes"].get(0)?;
            let shards = volume["shards"].as_array().unwrap();
            assert_eq!(shards.len(), 4, "{volume}");
            assert_eq!(volume["tolerated_failures"].as_u64().unwrap_or(0), 0, "{volume}");
            shards.iter().all(|shard| shard["state"] == "missing").then_some(())
        });
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_page_that_is_lost_in_too_many_shards_costs_only_its_needle() {
    let mut cluster = Cluster::start(4, &[]);
    let fids = cluster.put([100_000; 4]);
    cluster.encode();
    // The first page has the head of the first needle.
    [0, 2, 3].into_iter().for_each(|number| flip(&cluster.shard_file(number), 100));
    let report = cluster.run(&["volume", "scrub", "--volume", "1"], 1);
    assert_eq!(
        fids.iter().filter(|fid| report.contains(*fid)).collect::<Vec<_>>(),
        [&fids[0]],
        "{report}"
    );
    let url = format!("{}/{}", cluster.replica_urls()[0], fids[0]);
    crate::http::get(&url).error(500, "corrupt");

    cluster.delete(&fids[0]);
    cluster.assert_files();
    cluster.run(&["volume", "vacuum", "--volume", "1", "--garbage-threshold", "0"], 0);
    cluster.await_intact();
    cluster.assert_files();
}
