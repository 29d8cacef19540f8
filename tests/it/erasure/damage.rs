//! Corrupt shards and stubs.

use std::fs;

use super::cluster::{Cluster, LIMIT, flip};
use crate::harness::{dulse, eventually, run};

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

    let await_repair = || {
        eventually("all shards are repaired", LIMIT, || {
            (0..4).all(|n| pages(&cluster, n) == intact[n]).then_some(())
        });
        cluster.await_intact();
    };
    // The reads may have found the parity shards' corruption already, so this scrub can end either way.
    run(dulse().args(["volume", "scrub", "--master", &cluster.master.master_address()]));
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
fn shards_and_stubs_that_are_all_removed_return_from_their_open_files() {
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
