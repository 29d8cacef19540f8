//! The seeded runs of the outbox, and the proof that they find known defects.

use std::ops::Range;

use dulse_s3_store::flaw::Flaw;

use super::run::Outbox;
use crate::simulation::runs::{Coverage, assert_covered, assert_found_among, assert_no_violation};

/// The seeds that are searched for an injected defect. The range has a margin, because any code
/// change reshuffles the runs.
const DEFECT_SEEDS: Range<u64> = 0..5_000;

fn with_events(seed: u64) -> Coverage {
    Outbox::new(seed).run()
}

#[test]
fn no_seed_violates_an_invariant() {
    assert_no_violation(" with events", &[with_events]);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_seeds_cover_every_event_without_a_violation() {
    assert_covered(" with events", &[with_events], 11);
}

fn assert_found(flaw: Flaw, symptom: &str) {
    assert_found_among(DEFECT_SEEDS, with_events, flaw, symptom);
}

#[test]
fn enqueuing_in_a_separate_commit_is_found() {
    assert_found(Flaw::SeparateEnqueue, "an event is missing");
}

#[test]
fn a_missing_slot_condition_is_found() {
    assert_found(Flaw::NoSlotCondition, "not in commit order");
}

#[test]
fn sending_an_unconfirmed_page_is_found() {
    assert_found(Flaw::UnconfirmedPage, "no durable commit");
}

#[test]
fn acknowledging_an_entry_twice_is_found() {
    assert_found(Flaw::UnconditionalAcknowledgement, "the queue's counter is wrong");
}
