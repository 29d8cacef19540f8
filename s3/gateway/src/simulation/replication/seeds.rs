//! The seeded runs of replication, and the proof that they find known defects.

use std::ops::Range;

use dulse_s3_store::flaw::Flaw;

use super::run::ReplicationRun;
use crate::simulation::runs::{Coverage, assert_covered, assert_found_among, assert_no_violation};

/// The seeds that are searched for an injected defect. The range has a margin, because any code
/// change reshuffles the runs.
const DEFECT_SEEDS: Range<u64> = 0..2_000;

fn with_replication(seed: u64) -> Coverage {
    ReplicationRun::new(seed).run()
}

#[test]
fn no_seed_violates_an_invariant() {
    assert_no_violation(" with replication", &[with_replication]);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_seeds_cover_every_event_without_a_violation() {
    assert_covered(" with replication", &[with_replication], 6);
}

fn assert_found(flaw: Flaw) {
    assert_found_among(DEFECT_SEEDS, with_replication, flaw, "reads differently");
}

#[test]
fn versions_that_are_sent_out_of_order_are_found() {
    assert_found(Flaw::VersionsInQueueOrder);
}

#[test]
fn a_purged_key_that_stays_visible_is_found() {
    assert_found(Flaw::PurgedKeyStaysVisible);
}

#[test]
fn a_rebuild_that_bypasses_replication_is_found() {
    assert_found(Flaw::RebuildBypassesReplication);
}
