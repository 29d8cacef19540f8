//! Chaos tests of erasure coding. Users upload, overwrite, delete and read while volumes are
//! converted and repaired under faults. At the end, every needle is read from every member.

use std::{fs, path::Path, sync::PoisonError, time::Duration};

use dulse_shared::clock::Clock;
use rand::{SeedableRng, rngs::StdRng};

use super::{
    nemesis::Nemesis,
    observe::{self, LIMIT, SHARD},
    operator::Operator,
    plan::{self, Kind, Stage},
};
use crate::{
    chaos::{TURN, setting},
    checks::{first_ones, needle_findings},
    client::{Clients, Load},
    cluster::{Cluster, Layout},
    disk::can_cut_power,
    history::{History, Stopwatch},
    require,
    sync_fault::can_inject,
};

/// One fault in each stage.
const DEFAULT_FAULTS: usize = 5;
const USERS: u64 = 2;
const LOAD: Load = Load {
    pause: Duration::from_millis(40),
    small_bytes: 16 << 10,
    large_one_in: 200,
    max_needles: 300,
};
/// Volumes that the users fill are coded and vacuumed without the operator. Rebuilds are slow enough to be hit.
const SETTINGS: [(&str, &str); 6] = [
    ("DULSE_VOLUME_SIZE_LIMIT", "8MB"),
    ("DULSE_ERASURE_CODING", "auto"),
    ("DULSE_ERASURE_AFTER", "1s"),
    ("DULSE_SHARD_REPAIR_DELAY", "1s"),
    ("DULSE_REPAIR_RATE", "8MB"),
    ("DULSE_MIN_FREE_SPACE", "16MB"),
];

fn start(has_ext4: bool) -> Cluster {
    let layout = Layout { masters: 3, volume_servers: 5, ..Layout::default() };
    Cluster::start(Layout { settings: &SETTINGS, has_ext4, ..layout })
}

/// The fault kinds that this machine can inject. Power cuts of single servers are twice as frequent
/// as the others.
fn kinds(has_ext4: bool) -> Vec<Kind> {
    let mut kinds = vec![Kind::Kill, Kind::Stop, Kind::Cut, Kind::Wipe, Kind::Spoil, Kind::Fill];
    kinds.extend(can_inject().then_some(Kind::Fail));
    if has_ext4 {
        kinds.extend([Kind::Power, Kind::Power, Kind::Blackout]);
    }
    kinds
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_erasure_coding_survives_aimed_faults() {
    if !require::namespaces() {
        return;
    }
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let seed = setting("DULSE_RIG_SEED").unwrap_or_else(|| Clock::System.wall_ns() % 1_000_000);
    let asked = setting("DULSE_RIG_FAULTS");
    let faults = asked.unwrap_or(DEFAULT_FAULTS);
    let count = asked.map_or_else(String::new, |faults| format!(" DULSE_RIG_FAULTS={faults}"));
    println!(
        "repeat: DULSE_RIG_SEED={seed}{count} cargo test --test rig -- --ignored erasure_coding"
    );
    let has_ext4 = can_cut_power();
    let mut rng = StdRng::seed_from_u64(seed);
    println!("kinds: {:?}", kinds(has_ext4));
    assert!(
        asked.is_none() || (has_ext4 && can_inject()),
        "a long run needs all kinds of faults, and so strace, python3, mkfs.ext4 and loop devices"
    );
    let aims = plan::aims(&mut rng, kinds(has_ext4), faults);

    let mut cluster = start(has_ext4);
    let stopwatch = Stopwatch::start();
    let mut operator = Operator::new(&cluster, &stopwatch, StdRng::from_rng(&mut rng));
    let users = Clients::users(&cluster, &stopwatch, seed, USERS, LOAD);
    let mut nemesis = Nemesis::new(&mut cluster, &mut operator, stopwatch.clone(), rng);
    let mut unreadable = aims.into_iter().map(|aim| nemesis.strike(aim));
    let mut unreadable = unreadable.find(|found| !found.is_empty()).unwrap_or_default();
    let mut history = History { operations: users.stop(), isolations: Vec::new() };
    assert!(!history.written().is_empty(), "the users have stored nothing");

    observe::await_convergence(&cluster);
    let coded = observe::status(&cluster).map_or(0, |status| status.coded_volumes);
    let needles = [history.written(), operator.needles()].concat();
    unreadable.extend(operator.read_back(&cluster, &needles, LIMIT));
    history.operations.extend(operator.into_operations());
    cluster.assert_no_panic();
    let found = [first_ones(unreadable), needle_findings(&history)].concat();
    if !found.is_empty() {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("erasure-{seed}"));
        fs::write(&path, history.lines()).unwrap();
        panic!("found:\n{}\n\nthe history: {}\n", found.join("\n"), path.display());
    }
    let seconds = stopwatch.now().0.as_secs();
    let summary = history.summary();
    println!("result: {faults} faults in {seconds} s, {summary}, {coded} volumes coded in the end");
}

#[test]
#[ignore = "a control of the checks: the first step of scripts/check erasure-chaos"]
fn a_loss_beyond_the_tolerance_is_found() {
    if !require::namespaces() {
        return;
    }
    let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
    let mut cluster = start(false);
    let mut operator = Operator::new(&cluster, &Stopwatch::start(), StdRng::seed_from_u64(1));
    let volume = operator.prepare(&cluster, Stage::Repair);
    let needles = operator.needles();
    assert_eq!(operator.read_back(&cluster, &needles, LIMIT), Vec::<String>::new());

    let shards = |name: &str| observe::files(&cluster, name, volume, SHARD);
    let holders = cluster.volume_servers().into_iter().map(|name| (shards(&name), name));
    let lost: Vec<_> = holders.filter(|(files, _)| !files.is_empty()).take(3).collect();
    lost.iter().for_each(|(_, name)| cluster.kill(name));
    for (files, name) in &lost {
        fs::remove_file(&files[0]).unwrap();
        cluster.spawn(name);
    }
    cluster.wait_until_whole();
    let found = operator.read_back(&cluster, &needles, Duration::from_secs(3));
    let obstacle = observe::check_convergence(&cluster).unwrap_err();
    assert!(found.iter().any(|finding| finding.starts_with(&format!("{volume},"))), "{found:?}");
    println!("result: without three shards, {} needles are unreadable: {obstacle}", found.len());
}
