//! The seeded runs, and the proof that they find known defects.

use std::{collections::BTreeMap, ops::Range, panic::catch_unwind};

use dulse_s3_store::flaw::Flaw;

use super::{rebuilds::Rebuilds, scheduler::Simulation};

const DEFAULT_SEEDS: Range<u64> = 0..25;
const EXHAUSTIVE_SEEDS: Range<u64> = 0..500;
/// The seeds that are searched for an injected defect. The range has a margin, because any code
/// change reshuffles the runs.
const DEFECT_SEEDS: Range<u64> = 0..5_000;

pub(super) type Coverage = BTreeMap<&'static str, u64>;
pub(super) type Run = fn(u64) -> Coverage;

/// The kinds of run. Each seed gives one run of each kind.
const RUNS: [Run; 2] = [against_the_model, with_rebuilds];

fn against_the_model(seed: u64) -> Coverage {
    let mut simulation = Simulation::new(seed);
    simulation.run();
    simulation.world().coverage.clone()
}

fn with_rebuilds(seed: u64) -> Coverage {
    let mut history = Rebuilds::new(seed);
    history.run();
    history.cluster.world().coverage.clone()
}

/// Executes one run, and returns its coverage or the message of its first violation.
fn attempt(run: Run, seed: u64) -> Result<Coverage, String> {
    catch_unwind(|| run(seed)).map_err(|panic| {
        panic.downcast::<String>().map_or_else(
            |panic| panic.downcast_ref::<&str>().copied().unwrap_or_default().to_owned(),
            |message| *message,
        )
    })
}

#[test]
fn no_seed_violates_an_invariant() {
    assert_no_violation("", &RUNS);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_seeds_cover_every_event_without_a_violation() {
    assert_covered("", &RUNS, 16);
}

/// Runs the seeds that `DULSE_S3_SEEDS` names, or else a few.
pub(super) fn assert_no_violation(label: &str, runs: &[Run]) {
    let seeds = std::env::var("DULSE_S3_SEEDS").map_or(DEFAULT_SEEDS, |seeds| {
        let (first, end) = seeds.split_once("..").expect("DULSE_S3_SEEDS is FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });
    run_seeds(seeds, label, runs);
}

/// Runs the exhaustive seeds, and asserts that they cover `event_kinds` kinds of events without a
/// violation.
pub(super) fn assert_covered(label: &str, runs: &[Run], event_kinds: usize) {
    let total = run_seeds(EXHAUSTIVE_SEEDS, label, runs);
    assert!(
        total.len() == event_kinds && total.values().all(|count| *count >= 20),
        "too little is covered"
    );
}

fn run_seeds(seeds: Range<u64>, label: &str, runs: &[Run]) -> Coverage {
    let mut total = Coverage::new();
    for (seed, run) in seeds.clone().flat_map(|seed| runs.iter().map(move |run| (seed, *run))) {
        let coverage = attempt(run, seed)
            .unwrap_or_else(|_| panic!("repeat with DULSE_S3_SEEDS={seed}..{}", seed + 1));
        coverage.into_iter().for_each(|(event, count)| *total.entry(event).or_default() += count);
    }
    println!("seeds {seeds:?}{label}: no violation; {total:?}");
    total
}

#[test]
fn a_seed_always_gives_the_same_run() {
    let rows = || {
        let mut simulation = Simulation::new(7);
        simulation.run();
        simulation.world().catalog.snapshot()
    };
    assert_eq!(rows(), rows());
}

fn assert_found(flaw: Flaw, symptom: &str) {
    assert_found_by(against_the_model, flaw, symptom);
}

fn assert_found_by(run: Run, flaw: Flaw, symptom: &str) {
    assert_found_among(DEFECT_SEEDS, run, flaw, symptom);
}

pub(super) fn assert_found_among(seeds: Range<u64>, run: Run, flaw: Flaw, symptom: &str) {
    flaw.activate();
    let found = seeds
        .into_iter()
        .find(|seed| attempt(run, *seed).is_err_and(|message| message.contains(symptom)));
    println!("{flaw:?} is found by seed {}", found.expect("no seed finds the defect"));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_resending_a_commit_is_found() {
    assert_found(Flaw::ResendUnknownCommits, "a live needle is queued as garbage");
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_commit_that_does_not_depend_on_all_it_read_is_found() {
    assert_found(Flaw::IncompleteConditions, "is hidden or misplaced");
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "a release build lacks this flaw")]
fn expiring_objects_without_the_tag_is_found() {
    assert_found(Flaw::EmptyTagMatchesAbsentTag, "no rule turns");
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_usage_correction_that_is_applied_twice_is_found() {
    assert_found(Flaw::UnfencedRecount, "the usage counter differs");
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_missing_batch_fence_is_found() {
    assert_found(Flaw::NoBatchFence, "needle");
}

#[test]
fn garbage_that_a_second_rebuild_restores_is_found() {
    assert_found_by(with_rebuilds, Flaw::RestorableGarbage, "garbage was restored");
}

#[test]
#[cfg_attr(not(debug_assertions), ignore = "a release build lacks this flaw")]
fn a_rejection_that_a_rollback_undoes_is_found() {
    assert_found_by(with_rebuilds, Flaw::RejectedUploadStaysWhole, "the rejected upload");
}
