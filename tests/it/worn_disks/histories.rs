//! Seeded histories of damage, operations and writes on one volume.
//!
//! A seed determines the steps, but not the placement of replicas or the timing of the servers.
//! `DULSE_WORN_SEEDS=FIRST..END` chooses the seeds.

mod discards;
mod failed_disks;
mod steps;
mod wear;

use std::{
    collections::BTreeMap,
    ops::Range,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::Mutex,
    thread,
};

use self::steps::History;

const DEFAULT_SEEDS: Range<u64> = 0..6;
const EXHAUSTIVE_SEEDS: Range<u64> = 0..128;
/// The number of histories that run at once. Each waits most of the time.
const THREADS: usize = 6;
/// How often the exhaustive seeds must reach each of `steps::EVENTS`.
const MIN_COVERAGE: u32 = 3;

/// How often each event has occurred.
type Coverage = BTreeMap<&'static str, u32>;

#[test]
#[ignore = "scenario"]
fn scenario_no_history_loses_a_file_that_has_an_intact_copy() {
    let seeds = std::env::var("DULSE_WORN_SEEDS").map_or(DEFAULT_SEEDS, |seeds| {
        let (first, end) = seeds.split_once("..").expect("DULSE_WORN_SEEDS is FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });
    run_seeds(seeds);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_histories_cover_every_event_without_a_loss() {
    let coverage = run_seeds(EXHAUSTIVE_SEEDS);
    let is_rare = |event: &&&str| coverage.get(**event).is_none_or(|count| *count < MIN_COVERAGE);
    let rare: Vec<_> = steps::EVENTS.iter().filter(is_rare).collect();
    assert!(rare.is_empty(), "too little is covered: {rare:?}");
}

fn run_seeds(seeds: Range<u64>) -> Coverage {
    let remaining = Mutex::new(seeds.clone());
    let results = Mutex::new((Coverage::new(), Vec::new()));
    let next_seed = || remaining.lock().unwrap().next();
    let work = || {
        while let Some(seed) = next_seed() {
            let result = catch_unwind(AssertUnwindSafe(|| History::new(seed).run()));
            let (coverage, failed) = &mut *results.lock().unwrap();
            match result {
                Ok(events) => {
                    events.into_iter().for_each(|it| *coverage.entry(it).or_default() += 1)
                }
                Err(_) => failed.push(format!("DULSE_WORN_SEEDS={seed}..{}", seed + 1)),
            }
        }
    };
    thread::scope(|scope| (0..THREADS).for_each(|_| drop(scope.spawn(work))));
    let (coverage, failed) = results.into_inner().unwrap();
    assert!(failed.is_empty(), "repeat with {}", failed.join(" or "));
    println!("seeds {seeds:?}: no violation; {coverage:?}");
    coverage
}
