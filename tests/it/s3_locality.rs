//! Where uploads go on several servers, and reading them through the others.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    harness::{Server, eventually, free_port, process},
    http::get,
    masters::{Addresses, ready, submit},
    needles::body,
    process::Process,
    s3_client::Caller,
};

const LIMIT: Duration = Duration::from_secs(30);

/// Three servers with these flags, and a client of each.
pub fn three_gateways(flags: &[&str]) -> (Vec<Server>, Vec<Caller>) {
    let addresses = Addresses::choose();
    let servers = ready((0..3).map(|n| addresses.both(n, flags)).collect());
    let first = Caller::of(&servers[0]);
    let at =
        |server: &Server| Caller { host: server.s3_url().replace("http://", ""), ..first.clone() };
    let callers = servers.iter().map(at).collect();
    (servers, callers)
}

/// A gateway with a key of its own, and its client.
pub fn standalone_gateway(master: &Server) -> (Process, Caller) {
    let port = free_port();
    let args = [
        "s3".to_owned(),
        format!("--master={}", master.master_address()),
        format!("--s3-port={port}"),
    ];
    let access_key = "tester".to_owned();
    let secret_key = "a-secret-of-the-test".to_owned();
    let variables = vec![
        ("DULSE_S3_ACCESS_KEY".to_owned(), access_key.clone()),
        ("DULSE_S3_SECRET_KEY".to_owned(), secret_key.clone()),
    ];
    let mut gateway = process(tempfile::tempdir().unwrap(), args.into(), variables);
    gateway.spawn();
    gateway.await_ready();
    let caller = Caller { host: format!("127.0.0.1:{port}"), access_key, secret_key };
    (gateway, caller)
}

fn volumes(server: &Server) -> Vec<serde_json::Value> {
    let status = get(&format!("{}/status", server.volume_url())).json();
    status["Volumes"].as_array().cloned().unwrap_or_default()
}

/// The file count of each of a server's volumes, by volume id.
fn file_counts(server: &Server) -> BTreeMap<u64, u64> {
    let pair = |it: serde_json::Value| it["Id"].as_u64().zip(it["FileCount"].as_u64()).unwrap();
    volumes(server).into_iter().map(pair).collect()
}

/// The number of needles in a server's volumes.
pub fn needles(server: &Server) -> u64 {
    file_counts(server).values().sum()
}

#[test]
#[ignore = "scenario"]
fn scenario_small_objects_stay_on_the_gateways_server_and_every_gateway_reads_them() {
    let (servers, callers) = three_gateways(&["--default-replication=000"]);
    grow_everywhere(&servers, "s3");
    callers[0].put("/bucket", Vec::new());
    let key = |gateway: usize, n: usize| format!("/bucket/{gateway}-{n}");
    // Distinct counts, so that objects on the wrong server cannot cancel out.
    let counts = [3, 5, 9];
    for (gateway, count) in counts.into_iter().enumerate() {
        for n in 0..count {
            callers[gateway].put(&key(gateway, n), body((gateway * 10 + n) as u64, 1_000));
        }
    }
    assert_eq!(servers.iter().map(needles).collect::<Vec<_>>(), counts.map(|count| count as u64));
    for caller in &callers {
        for (gateway, count) in counts.into_iter().enumerate() {
            for n in 0..count {
                assert_eq!(
                    caller.get(&key(gateway, n)).body,
                    body((gateway * 10 + n) as u64, 1_000)
                );
            }
        }
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_gateway_reads_from_another_replica_while_its_own_is_being_copied() {
    let flags = ["--default-replication=001", "--repair-delay=1s", "--repair-rate=1MB"];
    let (mut servers, callers) = three_gateways(&flags);
    callers[0].put("/bucket", Vec::new());
    // The fullest volume takes seconds to copy, and its last object arrives last.
    let mut all = BTreeMap::new();
    let mut last_objects = BTreeMap::new();
    for n in 0..90 {
        callers[0].put(&format!("/bucket/{n}"), body(n, 60_000));
        for (id, count) in servers.iter().flat_map(file_counts) {
            if count > all.insert(id, count).unwrap_or(0) {
                last_objects.insert(id, n);
            }
        }
    }
    let (id, count) = all.into_iter().max_by_key(|(_, count)| *count).unwrap();
    let find =
        |has| servers.iter().position(|it| file_counts(it).contains_key(&id) == has).unwrap();
    let holder = find(true);
    let target = find(false);
    let last = last_objects[&id];
    servers[holder].kill9();
    let copied = || volumes(&servers[target]).into_iter().find(|volume| volume["Id"] == id);
    eventually("the copy begins", LIMIT, copied);
    let mut reads = 0;
    eventually("the copy ends", LIMIT, || {
        let answer = callers[target].get(&format!("/bucket/{last}"));
        assert!(answer.body == body(last, 60_000), "read {reads}: {}", answer.text());
        reads += 1;
        copied().filter(|volume| volume["FileCount"] == count)
    });
    assert!(reads > 1, "the copy ended before a read");
}

#[test]
#[ignore = "scenario"]
fn scenario_large_uploads_go_on_while_the_volumes_of_other_servers_fill() {
    let flags = ["--default-replication=000", "--volume-size-limit=2MB"];
    let (servers, callers) = three_gateways(&flags);
    let data = body(1, 1 << 20);
    callers[0].put("/bucket", Vec::new());
    for n in 0..30 {
        callers[0].put(&format!("/bucket/{n}"), data.clone());
    }
    assert!(servers[1..].iter().map(needles).sum::<u64>() >= 2);
    assert!((0..30).all(|n| callers[0].get(&format!("/bucket/{n}")).body == data));
}

/// Creates a volume whose primary is on each server.
fn grow_everywhere(servers: &[Server], collection: &str) {
    for server in servers {
        let master = server.master_url();
        let address = server.volume_url().replace("http://", "");
        let url = format!("{master}/vol/grow?collection={collection}&count=1&dataNode={address}");
        eventually("a volume on each server", LIMIT, || (get(&url).status == 200).then_some(()));
    }
}

fn assert_even(servers: &[Server]) {
    let counts: Vec<u64> = servers.iter().map(needles).collect();
    let least = counts.iter().min().unwrap();
    let most = counts.iter().max().unwrap();
    assert!(most * 10 <= least * 12, "{counts:?}");
}

#[test]
#[ignore = "scenario"]
fn scenario_uploads_at_one_master_fill_the_servers_evenly() {
    let (servers, _) = three_gateways(&["--default-replication=000"]);
    grow_everywhere(&servers, "");
    for _ in 0..90 {
        submit(&servers[1].master_url(), "the same length");
    }
    assert_even(&servers);
}

#[test]
#[ignore = "scenario"]
fn scenario_uploads_that_are_spread_over_the_masters_stay_on_their_servers() {
    let (servers, _) = three_gateways(&["--default-replication=000"]);
    grow_everywhere(&servers, "");
    for round in 1..=5 {
        for server in &servers {
            submit(&server.master_url(), "the same length");
            assert_eq!((needles(server), requests(server, "volume", "POST")), (round, round));
        }
    }
}

#[test]
fn concurrent_assignments_at_any_master_share_no_key_and_no_cookie() {
    let (servers, _) = three_gateways(&[]);
    submit(&servers[0].master_url(), "creates volumes");
    let assign = |n: usize| {
        let answer = get(&format!("{}/dir/assign", servers[n % 3].master_url())).json();
        assert_eq!(answer["count"], 1);
        answer["fid"].as_str().unwrap().split_once(',').unwrap().1.to_owned()
    };
    let ids: Vec<String> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..48).map(|n| scope.spawn(move || assign(n))).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    let (keys, cookies): (BTreeSet<_>, BTreeSet<_>) =
        ids.iter().map(|id| id.split_at(id.len() - 8)).unzip();
    assert_eq!((keys.len(), cookies.len()), (48, 48));
}

/// The number of requests with this verb that one of the server's listeners has served.
fn requests(server: &Server, listener: &str, verb: &str) -> u64 {
    let metrics = get(&format!("{}/metrics", server.volume_url())).text();
    let labels = format!("listener=\"{listener}\",verb=\"{verb}\"");
    let counts = metrics.lines().filter(|line| line.contains("_count{") && line.contains(&labels));
    counts.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_standalone_gateway_sends_needles_to_their_primary() {
    let (servers, callers) = three_gateways(&["--default-replication=000"]);
    grow_everywhere(&servers, "s3");
    callers[0].put("/bucket", Vec::new());
    let port = free_port();
    let master = servers[0].master_address();
    let args = vec!["s3".to_owned(), format!("--s3-port={port}"), format!("--master={master}")];
    let mut gateway = process(tempfile::tempdir().unwrap(), args, Vec::new());
    gateway.restart();
    let caller = Caller { host: format!("127.0.0.1:{port}"), ..callers[0].clone() };
    let received =
        || servers.iter().map(|server| requests(server, "volume_cluster", "PUT")).sum::<u64>();
    let data = body(1, 100_000);
    // Large needles take turns on several volumes, of which the first lookups are still to come.
    eventually("no needle is forwarded", LIMIT, || {
        let before = received();
        (0..8).for_each(|n| drop(caller.put(&format!("/bucket/{n}"), data.clone())));
        (received() - before == 8).then_some(())
    });
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_server_that_joins_gets_s3_objects() {
    let first = Server::builder().start();
    let caller = Caller::of(&first);
    let data = body(1, 8 << 20);
    caller.put("/bucket", Vec::new());
    caller.put("/bucket/before", data.clone());
    let second = first.volume_server().start();
    let is_used = (0..40).any(|n| {
        caller.put(&format!("/bucket/{n}"), data.clone());
        needles(&second) > 0
    });
    assert!(is_used);
}
