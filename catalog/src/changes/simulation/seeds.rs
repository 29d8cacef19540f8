//! The seeded runs, and the proof that they find known defects.

use std::ops::Range;

use super::{
    run::{Coverage, run},
    world::Flaw,
};

const DEFECT_SEEDS: Range<u64> = 0..20_000;

#[test]
fn no_seed_violates_an_invariant() {
    let range = std::env::var("DULSE_S3_SEEDS").unwrap_or_else(|_| "0..200".to_owned());
    let (first, end) = range.split_once("..").expect("expected FIRST..END");
    let seeds = first.parse::<u64>().unwrap()..end.parse().unwrap();
    let coverage = Coverage::default();
    seeds.clone().for_each(|seed| run(seed, None, &coverage));
    let counts = [coverage.increments, coverage.overflows, coverage.rollbacks].map(|it| it.get());
    println!(
        "seeds {range}: increments, and full copies after overflows and rollbacks: {counts:?}"
    );
    assert!(seeds.count() < 200 || !counts.contains(&0), "{counts:?}");
}

#[test]
#[should_panic = "the copy differs"]
fn a_rollback_just_after_the_snapshot_is_found() {
    DEFECT_SEEDS
        .for_each(|seed| run(seed, Some(Flaw::LateKeysAreNotLoggedAgain), &Coverage::default()));
}

#[test]
#[should_panic = "the copy differs"]
fn trimming_across_a_rollback_is_found() {
    DEFECT_SEEDS
        .for_each(|seed| run(seed, Some(Flaw::DeletionsIgnoreTheSlots), &Coverage::default()));
}

#[test]
#[should_panic = "the copy differs"]
fn a_rollback_between_two_pages_is_found() {
    DEFECT_SEEDS.for_each(|seed| run(seed, Some(Flaw::PagesIgnoreLateKeys), &Coverage::default()));
}
