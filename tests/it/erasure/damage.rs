//! Corrupt shards and stubs.

use std::fs;

use super::cluster::{Cluster, LIMIT, flip};
use crate::harness::eventually;

/// The part of a shard that is the same whenever it is written.
fn pages(cluster: &Cluster, number: usize) -> Vec<u8> {
    let mut bytes = fs::read(cluster.shard_file(number)).unwrap();
    bytes.truncate(bytes.len() / 4096 * 4096);
    bytes
}

#[test]
fn reads_and_scrubs_find_corrupt_pages_in_every_shard_and_they_are_repaired() {
    let mut cluster = Cluster::start(4, &[]);
    cluster.put([100_000; 4]);
    cluster.encode();
    let intact: Vec<Vec<u8>> = (0..4).map(|number| pages(&cluster, number)).collect();
    (0..4).for_each(|number| flip(&cluster.shard_file(number), 4096 * number as u64 + 100));
    cluster.assert_files();
    eventually("the data shards are repaired", LIMIT, || {
        (0..2).all(|n| pages(&cluster, n) == intact[n]).then_some(())
    });

    flip(&cluster.shard_file(3), 4096 * 9);
    assert!(cluster.run(&["volume", "scrub", "--volume", "1"], 1).contains("shard 3 has"));
    eventually("all shards are repaired", LIMIT, || {
        (0..4).all(|n| pages(&cluster, n) == intact[n]).then_some(())
    });

    let removed = cluster.shard_file(2);
    fs::remove_file(&removed).unwrap();
    assert!(
        cluster.run(&["volume", "scrub", "--volume", "1"], 1).contains("cannot verify shard 2")
    );
    eventually("the shard is back", LIMIT, || removed.exists().then_some(()));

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
fn a_page_that_is_lost_in_too_many_shards_costs_only_its_needle() {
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
