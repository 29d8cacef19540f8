//! One S3 run: load, faults, garbage collection, and then every key is read back and checked.
//!
//! The faults begin only when every master has trimmed its log and garbage has been deleted, so no
//! run can pass by being too short to reach those.

use std::{collections::BTreeSet, sync::PoisonError, thread::sleep, time::Duration};

use dulse_shared::clock::Clock;
use reqwest::Method;
use serde_json::Value;

use super::{
    checker::violations,
    client::{Client, Failure},
    model::{Condition, Operation, PLAIN, VERSIONED},
    workload::Workload,
};
use crate::{
    catalog_file::{CANARY_KEY, CANARY_TYPE},
    chaos::{TURN, setting},
    cluster::{Cluster, Layout, POLL},
    fault::Schedule,
    history::Stopwatch,
    nemesis::Nemesis,
    process::eventually,
    require,
    sigv4::Caller,
};

/// Three masters, three volume servers and three gateways, each both embedded and standalone.
const LAYOUT: Layout = Layout {
    both: 2,
    masters: 1,
    volume_servers: 1,
    gateways: 1,
    has_short_thresholds: true,
    settings: &[],
    has_ext4: false,
};
const DEFAULT_FAULTS: usize = 6;
/// The number of S3 operation kinds that the workload records.
const OPERATION_KINDS: usize = 8;
/// Each wait takes a few seconds. The rest is for a busy machine.
const LIMIT: Duration = Duration::from_secs(90);
/// The total number of retries before the read-back reports an object as unreadable.
const READ_BACK_RETRIES: usize = 100;
/// The garbage grace period plus the lag of the backlog metric.
const GARBAGE_COUNTED: Duration = Duration::from_secs(4);
const MAX_SHOWN: usize = 3;

#[test]
#[ignore = "exhaustive"]
fn exhaustive_s3_survives_random_faults() {
    if !require::namespaces() {
        return;
    }
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let seed = setting("DULSE_RIG_SEED").unwrap_or_else(|| Clock::System.wall_ns() % 1_000_000);
    let schedule = setting("DULSE_RIG_SCHEDULE").unwrap_or_else(|| {
        let count = setting("DULSE_RIG_FAULTS").unwrap_or(DEFAULT_FAULTS);
        Schedule::random_for_s3(seed, &["g1", "v1", "s1"].map(str::to_owned), count)
    });
    let settings = format!("DULSE_RIG_SEED={seed} DULSE_RIG_SCHEDULE='{schedule}'");
    println!("repeat: {settings} cargo test --test rig -- --ignored s3_survives_random_faults");

    let mut cluster = Cluster::start(LAYOUT);
    let stopwatch = Stopwatch::start();
    let clients = connect(&cluster, &stopwatch);
    let mut history = create_buckets(clients[0].clone());
    let workload = Workload::start(&clients, seed);
    let first_trimmed = await_trimming(&cluster, 0.0);
    await_collection(&cluster);
    Nemesis::new(&mut cluster, stopwatch.clone()).run(&schedule);
    println!("{} the faults are over", stopwatch.now());
    let last_trimmed = await_trimming(&cluster, first_trimmed);
    await_collection(&cluster);
    let counts = poll("every kind of request succeeds", || {
        Some(workload.counts()).filter(|counts| counts.len() >= OPERATION_KINDS)
    });
    history.extend(workload.stop());
    // First, since a violation explains more than a later timeout.
    assert_linearizable(&history);

    await_empty_backlog(&cluster);
    println!("{} the garbage is collected", stopwatch.now());
    history.extend(read_back(&cluster, clients, &history));
    assert_linearizable(&history);
    let (is_clean, report) = cluster.command(&["s3", "check"]);
    assert!(is_clean, "dulse s3 check:\n{report}");

    let unknown = history.iter().filter(|operation| operation.end.is_none()).count();
    println!(
        "result: {} faults in {} s, {} operations, {unknown} with unknown outcome",
        schedule.0.len(),
        stopwatch.now(),
        history.len()
    );
    println!("result: {counts:?}");
    println!(
        "result: log trimmed to entry {first_trimmed} before the faults, {last_trimmed} after"
    );
    for line in report.lines().filter(|line| line.contains("needles")) {
        println!("result: {line}");
    }
}

fn poll<T>(what: &str, mut probe: impl FnMut() -> Option<T>) -> T {
    eventually(what, LIMIT, || {
        sleep(2 * POLL);
        probe()
    })
}

/// Returns a client for each gateway, once the gateway accepts the cluster's first key.
fn connect(cluster: &Cluster, stopwatch: &Stopwatch) -> Vec<Client> {
    let key: Value = poll("the first key", || {
        serde_json::from_str(cluster.command(&["s3", "key", "list", "--json"]).1.lines().next()?)
            .ok()
    });
    let text = |name: &str| key[name].as_str().unwrap().to_owned();
    let connect = |(gateway, host)| {
        let caller =
            Caller { host, access_key: text("access_key"), secret_key: text("secret_key") };
        let http = cluster.http().clone();
        let stopwatch = stopwatch.clone();
        let client = Client { gateway, caller, http, stopwatch, history: Vec::new() };
        poll("a gateway accepts the key", || {
            client.send(Method::GET, "", &[], &[]).ok().filter(|answer| answer.status == 200)
        });
        client
    };
    cluster.gateways().into_iter().map(connect).collect()
}

/// Creates both buckets and the canary.
fn create_buckets(mut client: Client) -> Vec<Operation> {
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    for (target, body) in
        [(PLAIN, ""), (VERSIONED, ""), (&format!("{VERSIONED}?versioning"), enabled)]
    {
        let answer = poll(target, || client.send(Method::PUT, target, &[], body.as_bytes()).ok());
        assert!(matches!(answer.status, 200 | 409), "{target}: {}", answer.text());
    }
    let canary = format!("{PLAIN}/{CANARY_KEY}");
    poll(&canary, || client.put(&canary, b"canary", CANARY_TYPE, Condition::Always).ok());
    client.history
}

/// Waits until every master has trimmed its log beyond `entry`, which requires a snapshot. Returns
/// the highest trimmed index.
fn await_trimming(cluster: &Cluster, entry: f64) -> f64 {
    let trimmed = |(name, _): (String, String)| {
        poll(&format!("{name} trims its log beyond entry {entry}"), || {
            cluster.metric(&name, "dulse_raft_purged_index").filter(|index| *index > entry)
        })
    };
    cluster.masters().into_iter().map(trimmed).fold(0.0, f64::max)
}

fn sum_over_gateways(cluster: &Cluster, metric: &str) -> Option<f64> {
    cluster.gateways().iter().map(|(name, _)| cluster.metric(name, metric)).sum()
}

/// Waits until the collector deletes another needle.
fn await_collection(cluster: &Cluster) {
    let deleted = || sum_over_gateways(cluster, "dulse_s3_gc_deleted_needles_total");
    let before = poll("the gateways count deleted needles", deleted);
    poll("garbage is collected", || deleted().filter(|now| *now > before));
}

/// Waits until no garbage is due, so that a wrongly released needle is gone before the read-back.
fn await_empty_backlog(cluster: &Cluster) {
    sleep(GARBAGE_COUNTED);
    poll("the garbage backlog is empty", || {
        sum_over_gateways(cluster, "dulse_s3_gc_backlog").filter(|entries| *entries == 0.0)
    });
}

/// Lists both buckets from each master's catalog, and downloads every object and version.
fn read_back(cluster: &Cluster, mut clients: Vec<Client>, history: &[Operation]) -> Vec<Operation> {
    let paths: BTreeSet<&String> = history.iter().map(|operation| &operation.path).collect();
    let mut turn = 0;
    let mut retries = READ_BACK_RETRIES;
    let mut read = |path: &str, request: &dyn Fn(&mut Client) -> Result<(), Failure>| {
        turn = (turn + 1) % clients.len();
        while let Err(failure) = request(&mut clients[turn]) {
            if retries == 0 {
                let why = match failure {
                    Failure::NotSent => "no connection".to_owned(),
                    Failure::Unknown(why) => why,
                };
                return clients[turn].report(path, format!("unreadable: {why}"));
            }
            retries -= 1;
            sleep(POLL);
        }
    };
    for (name, url) in cluster.masters() {
        let transfer =
            ["cluster", "masters", "transfer", "--to", url.trim_start_matches("http://")];
        poll(&format!("{name} leads"), || {
            cluster.command(&transfer);
            cluster
                .http()
                .json(&format!("{url}/cluster/status"))
                .filter(|status| status["IsLeader"] == true)
        });
        for prefix in [PLAIN, VERSIONED].map(|bucket| format!("{bucket}/")) {
            let known: Vec<String> =
                paths.iter().copied().filter(|path| path.starts_with(&prefix)).cloned().collect();
            read(&prefix, &|client| client.list(&prefix, &known));
        }
    }
    for path in paths {
        read(path, &|client| client.get(path));
        if path.starts_with(VERSIONED) {
            read(path, &|client| client.read_all_versions(path));
        }
    }
    clients.into_iter().flat_map(|client| client.history).collect()
}

fn assert_linearizable(history: &[Operation]) {
    let found = violations(history);
    let shown = found[..found.len().min(MAX_SHOWN)].join("\n");
    assert!(found.is_empty(), "{} keys have a violation:\n{shown}", found.len());
}
