//! The seeded runs with a fork, and the proof that they find known defects.

use std::{collections::BTreeMap, ops::Range, panic::catch_unwind};

use super::run::Forks;
use crate::flaw::Flaw;

const DEFAULT_SEEDS: Range<u64> = 0..500;
/// Any change to the code reshuffles the runs, so the search for a defect has a margin.
const DEFECT_SEEDS: Range<u64> = 0..10_000;

#[test]
fn no_seed_violates_an_invariant() {
    let seeds = std::env::var("DULSE_S3_SEEDS").map_or(DEFAULT_SEEDS, |seeds| {
        let (first, end) = seeds.split_once("..").expect("DULSE_S3_SEEDS is FIRST..END");
        first.parse().unwrap()..end.parse().unwrap()
    });
    let mut total = BTreeMap::<_, u64>::new();
    for seed in seeds.clone() {
        let coverage = catch_unwind(|| Forks::new(seed).run())
            .unwrap_or_else(|_| panic!("repeat with DULSE_S3_SEEDS={seed}..{}", seed + 1));
        coverage.into_iter().for_each(|(event, count)| *total.entry(event).or_default() += count);
    }
    println!("seeds {seeds:?} with a fork: no violation; {total:?}");
    if seeds == DEFAULT_SEEDS {
        assert!(
            total.len() == 5 && total.values().all(|count| *count >= 20),
            "too little is covered"
        );
    }
}

fn assert_found(flaw: Flaw, symptom: &str) {
    flaw.activate();
    let shows_symptom = |seed: &u64| {
        let panic = catch_unwind(|| Forks::new(*seed).run()).err();
        panic
            .and_then(|panic| panic.downcast::<String>().ok())
            .is_some_and(|it| it.contains(symptom))
    };
    let found = DEFECT_SEEDS.into_iter().find(shows_symptom);
    println!("{flaw:?} is found by seed {}", found.expect("no seed finds the defect"));
}

#[test]
fn a_clone_that_shares_the_database_is_found() {
    assert_found(Flaw::DatabaseAdmitsClones, "on the word of a clone");
}

#[test]
fn an_unnoticed_rollback_of_the_disks_is_found() {
    assert_found(Flaw::OnlyCatalogsRollBack, "the only surviving version");
}

#[test]
fn a_rule_whose_removal_is_not_anchored_is_found() {
    assert_found(Flaw::AcknowledgeBeforeAnchor, "expired despite NoRule");
}
