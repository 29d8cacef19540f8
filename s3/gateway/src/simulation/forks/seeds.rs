//! The seeded runs with a fork, and the proof that they find known defects.

use std::ops::Range;

use dulse_s3_store::flaw::Flaw;

use super::run::Forks;
use crate::simulation::runs::{Coverage, assert_covered, assert_found_among, assert_no_violation};

/// The seeds that are searched for an injected defect. The range has a margin, because any code
/// change reshuffles the runs.
const DEFECT_SEEDS: Range<u64> = 0..10_000;

fn with_a_fork(seed: u64) -> Coverage {
    Forks::new(seed).run()
}

fn with_a_bulk_delete(seed: u64) -> Coverage {
    Forks::new(seed).run_bulk_delete()
}

#[test]
fn no_seed_violates_an_invariant() {
    assert_no_violation(" with a fork", &[with_a_fork, with_a_bulk_delete]);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_seeds_cover_every_event_without_a_violation() {
    assert_covered(" with a fork", &[with_a_fork, with_a_bulk_delete], 7);
}

fn assert_found(flaw: Flaw, symptom: &str) {
    assert_found_among(DEFECT_SEEDS, with_a_fork, flaw, symptom);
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

#[test]
#[cfg_attr(not(debug_assertions), ignore = "a release build lacks this flaw")]
fn a_bulk_delete_that_is_not_read_back_after_its_anchor_is_found() {
    let symptom = "a rollback went unnoticed";
    assert_found_among(DEFECT_SEEDS, with_a_bulk_delete, Flaw::AnchorWithoutReadBack, symptom);
}
