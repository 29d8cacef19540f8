//! Servers of a coded volume that fail, return and leave.

use reqwest::Method;

use super::cluster::{Cluster, LIMIT, files_in};
use crate::{harness::eventually, http};

#[test]
#[ignore = "exhaustive"]
fn exhaustive_four_plus_two_takes_half_more_space_survives_two_servers_and_never_returns_wrong_bytes()
 {
    lose_servers(|cluster| vec![(cluster.members()[0], cluster.members()[1])]);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_four_plus_two_survives_every_pair_of_dead_servers() {
    lose_servers(|_| {
        (0..6).flat_map(|first| (0..first).map(move |second| (first, second))).collect()
    });
}

/// Reads every file of a 4+2 volume without each of the `pairs`, and then without three holders.
fn lose_servers(pairs: fn(&Cluster) -> Vec<(usize, usize)>) {
    let mut cluster = Cluster::start(6, &["--repair-delay=1h"]);
    cluster.put([4096; 1_200]);
    let compacted = http::get(&format!("{}/status", cluster.replica_urls()[0])).json()["Volumes"]
        [0]["Size"]
        .as_u64()
        .unwrap();
    cluster.encode();
    let stored = cluster.stored_bytes();
    println!("{stored} bytes stored for a volume of {compacted}");
    assert!(stored * 100 <= compacted * 155, "{stored} bytes for {compacted}");

    for (first, second) in pairs(&cluster) {
        [first, second].into_iter().for_each(|n| cluster.servers[n].kill9());
        cluster.assert_files();
        [first, second].into_iter().for_each(|n| cluster.servers[n].restart());
        cluster.await_intact();
    }

    let survivor = cluster.members()[0];
    let holders = cluster.holders();
    for dead in holders.into_iter().filter(|holder| *holder != survivor).take(3) {
        cluster.servers[dead].kill9();
    }
    eventually("the loss is reported", LIMIT, || {
        cluster.findings().contains("VOLUME_SHARDS_LOST").then_some(())
    });
    let url = cluster.servers[survivor].volume_url();
    let mut errors = 0;
    for (fid, data) in &cluster.files {
        let answer = http::send(Method::GET, &format!("{url}/{fid}"), &[], Vec::new());
        errors += usize::from(answer.status == 503);
        assert!(
            answer.status == 503 || Some(&answer.body) == data.as_ref(),
            "{fid}: {}",
            answer.status
        );
    }
    assert!(errors > 0);
    // A rebuild of the S3 catalog must not treat the volume as empty.
    let cluster_port = cluster.servers[survivor].volume_cluster_address();
    http::get_as_peer(&format!("http://{cluster_port}/replica/described?volume=1"))
        .error(503, "volume_unavailable");
}

#[test]
#[ignore = "scenario"]
fn scenario_a_lost_shard_is_rebuilt_and_a_returning_member_follows_the_new_generation() {
    let mut cluster = Cluster::start(5, &["--erasure-coding=2+2", "--shard-repair-delay=2s"]);
    let fids = cluster.put([300_000; 8]);
    cluster.encode();
    let members = cluster.members();
    let lost = cluster.holders().into_iter().find(|holder| members.contains(holder)).unwrap();
    cluster.servers[lost].kill9();
    eventually("the shard is elsewhere", LIMIT, || {
        (!cluster.holders().contains(&lost)).then_some(())
    });
    cluster.await_intact();
    fids[..4].iter().for_each(|fid| cluster.delete(fid));
    cluster.run(&["volume", "vacuum", "--volume", "1"], 0);
    cluster.await_intact();

    let other = cluster.members()[0];
    cluster.servers[other].kill9();
    cluster.servers[lost].restart();
    eventually("the shard is elsewhere", LIMIT, || {
        (!cluster.holders().contains(&other)).then_some(())
    });
    cluster.await_intact();
    cluster.assert_files();
    cluster.servers[other].restart();
    eventually("only the needed files remain", LIMIT, || {
        (cluster.all_files(".shard").len() == 4 && cluster.all_files("/1.dat").len() == 3)
            .then_some(())
    });
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_drain_moves_shards_then_narrows_the_code_and_at_last_decodes() {
    let mut cluster = Cluster::start(6, &[]);
    cluster.put([200_000; 6]);
    cluster.run(&["volume", "encode", "1", "--code", "3+2"], 0);
    for code in [Some("3+2"), Some("2+2"), None] {
        cluster.await_intact();
        let leaving = cluster.holders()[0];
        assert!(
            cluster
                .run(&["cluster", "drain", &cluster.address(leaving)], 0)
                .contains("can be shut down")
        );
        eventually("its shard is gone", LIMIT, || {
            files_in(cluster.servers[leaving].dir(), ".shard").is_empty().then_some(())
        });
        assert_eq!(cluster.status()["volumes"][0]["code"].as_str(), code);
        assert!(cluster.servers[leaving].terminate().success());
        cluster.assert_files();
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_masters_that_lost_their_state_recover_a_coded_volume() {
    let mut cluster = Cluster::start(4, &[]);
    let fids = cluster.put([50_000; 6]);
    cluster.encode();
    cluster.delete(&fids[0]);
    cluster.master.kill9();
    std::fs::remove_dir_all(cluster.master.dir()).unwrap();
    cluster.master.restart();
    let from: Vec<String> = cluster.servers.iter().map(|server| server.volume_address()).collect();
    cluster.run(&["cluster", "recover", "--from", &from.join(",")], 0);
    cluster.await_intact();
    cluster.delete(&fids[1]);
    cluster.assert_files();
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_code_that_a_drain_narrowed_returns_to_its_width_with_the_next_server() {
    let mut cluster = Cluster::start(6, &[]);
    cluster.put([200_000; 6]);
    cluster.encode();
    cluster.run(&["cluster", "drain", &cluster.address(0)], 0);
    assert_eq!(cluster.await_intact()["code"], "3+2");
    assert!(cluster.servers[0].terminate().success());

    let replacement = cluster.master.volume_server().start();
    cluster.servers.push(replacement);
    eventually("the code is 4+2", LIMIT, || {
        (cluster.await_intact()["code"] == "4+2").then_some(())
    });
    eventually("the notice is gone", LIMIT, || {
        (!cluster.run(&["status"], 0).contains("CODE_NARROWED")).then_some(())
    });
    cluster.assert_files();
}
