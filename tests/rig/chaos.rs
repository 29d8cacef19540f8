//! Chaos tests of the fid API. Clients send requests continuously while servers are killed, paused
//! and partitioned. Each needle's history must be linearizable, no fid may be assigned twice, and no
//! outage may last long.
//!
//! A seed and a schedule define a run. Each run prints the command that repeats it.

use std::{
    path::Path,
    sync::{Mutex, PoisonError},
    thread::sleep,
    time::Duration,
};

use dulse_shared::clock::Clock;

use crate::{
    checks::{Limits, findings, longest_gap},
    client::{Client, Clients},
    cluster::{Cluster, Layout},
    fault::Schedule,
    history::{Event, History, Outcome, Stopwatch},
    nemesis::Nemesis,
    process::eventually,
    require,
    sync_fault::can_inject,
};

/// The longest time without a fid under random faults. Half a second is usual, and two faults at once
/// may take the majority for another second. The limit is twice their sum, for an idle machine.
const GAP: Duration = Duration::from_secs(3);
/// A leader that is cut off from the other masters must stop assigning fids within this time.
const DEPOSED: Duration = Duration::from_millis(500);
/// Within this time of the last fault, fids must be assigned and all acknowledged needles readable.
const RECOVERY_LIMIT: Duration = Duration::from_secs(20);
/// How long clients run without faults, before and after the schedule.
const QUIET: Duration = Duration::from_millis(500);
const USERS: u64 = 3;
/// The number of faults in a run with slow syncs, which then takes about two minutes.
const SLOW_ROUNDS: usize = 14;
/// The number of replicas that each volume must have at the end.
const COPIES: usize = 2;
/// The minimum number of acknowledged writes for the checks to be meaningful. Even the shortest run
/// has far more.
const LOOKED_AT: usize = 50;

/// Runs one cluster at a time, because the time limits assume an otherwise idle machine.
pub static TURN: Mutex<()> = Mutex::new(());

/// Runs clients and a schedule against a cluster, then all checks. `test` is the name for the
/// command that repeats the run. `gap` limits the time without an assigned fid.
fn run(
    test: &str,
    layout: Layout,
    gap: Duration,
    schedule: impl FnOnce(u64, &[String]) -> Schedule,
) {
    if !require::namespaces() {
        return;
    }
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let mut cluster = Cluster::start(layout);
    let seed = setting("DULSE_RIG_SEED").unwrap_or_else(|| Clock::System.wall_ns() % 1_000_000);
    let schedule =
        setting("DULSE_RIG_SCHEDULE").unwrap_or_else(|| schedule(seed, &cluster.volume_servers()));
    let settings = format!("DULSE_RIG_SEED={seed} DULSE_RIG_SCHEDULE='{schedule}'");
    println!("repeat: {settings} cargo test --test rig -- --include-ignored {test}");

    let stopwatch = Stopwatch::start();
    let clients = Clients::start(&cluster, &stopwatch, seed, USERS);
    sleep(QUIET);
    let isolations = Nemesis::new(&mut cluster, stopwatch.clone()).run(&schedule);
    sleep(QUIET);
    let end = stopwatch.now();
    let mut history = History { operations: clients.stop(), isolations };
    read_back(&cluster, &stopwatch, &mut history);
    await_assignment(&cluster, &stopwatch);

    let (longest, from) = longest_gap(&history, end);
    println!("{end} s: {}; longest gap {longest:?} at {from}", history.summary());
    let stored = history.operations.iter().filter(|operation| is_stored(&operation.event)).count();
    assert!(stored >= LOOKED_AT, "{stored} needles were stored: the checks looked at nothing");
    let found = findings(&history, end, Limits { gap, deposed: DEPOSED });
    if !found.is_empty() {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("{test}-{seed}"));
        std::fs::write(&path, history.lines()).unwrap();
        panic!("found:\n{}\n\nthe history: {}\n", found.join("\n"), path.display());
    }
}

fn await_assignment(cluster: &Cluster, stopwatch: &Stopwatch) {
    let mut writer = Client::new("writer".to_owned(), cluster, stopwatch);
    eventually("every master assigns fids again", RECOVERY_LIMIT, || {
        writer.is_served_by_all_masters().then_some(())
    });
}

fn is_stored(event: &Event) -> bool {
    matches!(event, Event::Put(_, _, Outcome::Ok(())))
}

/// Parses the environment variable `name`, if it is set.
pub fn setting<T: std::str::FromStr<Err: std::fmt::Debug>>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|error| panic!("{name}={text}: {error:?}")))
}

/// Reads every replica of every needle that may have been written. Retries while a server has not
/// reconnected yet.
fn read_back(cluster: &Cluster, stopwatch: &Stopwatch, history: &mut History) {
    let mut reader = Client::new("reader".to_owned(), cluster, stopwatch);
    let masters = cluster.masters();
    let begin = stopwatch.now();
    for (n, fid) in history.written().into_iter().enumerate() {
        let master = &masters[n % masters.len()];
        let mut is_known = reader.get_each_copy(master, fid, COPIES);
        while !is_known && stopwatch.now().since(begin) < RECOVERY_LIMIT {
            sleep(QUIET);
            is_known = reader.get_each_copy(master, fid, COPIES);
        }
    }
    history.operations.extend(reader.into_operations());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_cluster_survives_random_faults() {
    let layout = Layout { masters: 3, volume_servers: 3, ..Layout::default() };
    let is_repeated = setting::<u64>("DULSE_RIG_SEED").is_some();
    let schedule = |seed, servers: &[String]| Schedule::random(seed, servers, can_inject());
    for _ in 0..if is_repeated { 1 } else { 3 } {
        run("a_cluster_survives_random_faults", layout, GAP, schedule);
    }
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_cluster_with_slow_syncs_survives_random_faults() {
    if !require::strace() {
        return;
    }
    let layout = Layout { masters: 3, volume_servers: 3, ..Layout::default() };
    let schedule = |seed, servers: &[String]| {
        let servers = [servers, &["m1", "m2", "m3"].map(str::to_owned)].concat();
        Schedule::random_beside_slow_syncs(seed, &servers, SLOW_ROUNDS)
    };
    run("with_slow_syncs_survives_random_faults", layout, RECOVERY_LIMIT, schedule);
}

/// The first commit of an epoch makes the primary sync its sidecar, after it has told its follower.
#[test]
#[ignore = "scenario"]
fn scenario_needles_are_linearizable_while_a_slow_primary_begins_an_epoch() {
    if !require::strace() {
        return;
    }
    let layout = Layout { masters: 1, volume_servers: 2, ..Layout::default() };
    let schedule = "slow v1, kill v2 1s, wait 5s, heal, slow v2, kill v1 1s, wait 5s, heal";
    run("while_a_slow_primary_begins_an_epoch", layout, RECOVERY_LIMIT, |_, _| {
        schedule.parse().unwrap()
    });
}

#[test]
fn servers_that_are_both_survive_faults_of_two_at_once() {
    let layout = Layout { both: 3, ..Layout::default() };
    let schedule = "cut leader both, wait 1s, kill leader 1s, heal, stop s1 1500ms";
    // The gap includes a server's start and an election, which take longer on a busy machine.
    run("servers_that_are_both_survive_faults_of_two_at_once", layout, RECOVERY_LIMIT, |_, _| {
        schedule.parse().unwrap()
    });
}
