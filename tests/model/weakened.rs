//! Each rule is needed: without it, the history is not linearizable. Each test uses the smallest
//! scenario that shows this.

use crate::{
    explore::{Found, explore, explore_for},
    scenario::{Elsewhere, Faults, Scenario, Weakening, Write::Put},
    world::Search,
};

/// The state limit of these searches.
const LIMIT: usize = 1_000_000;

/// Asserts that a read is not linearizable without the rule, and that the same scenario holds with
/// it.
pub(crate) fn is_needed(weakening: Weakening, scenario: Scenario) {
    is_needed_for("a read cannot be explained", weakening, scenario);
}

/// Asserts that `promise` is violated without the rule, and that the same scenario holds with it.
pub(crate) fn is_needed_for(promise: &'static str, weakening: Weakening, scenario: Scenario) {
    let mut weakened = Search::new(scenario.clone().with(|s| s.weakened = Some(weakening)));
    match explore_for(&mut weakened, LIMIT, Some(promise)) {
        Found::Violation { promise, trace } => {
            eprintln!("{weakening:?}: {promise}:\n  {}", trace.join("\n  "));
        }
        other => panic!("{weakening:?} is not found: {other:?}"),
    }
    let kept = explore(&mut Search::new(scenario), LIMIT);
    assert!(matches!(kept, Found::Nothing { .. }), "{weakening:?}: with all rules {kept:?}");
}

/// A scenario with these numbers of members, puts, crashes and seals.
fn scenario(members: usize, puts: usize, crashes: u8, seals: u8) -> Scenario {
    let faults = Faults { crashes, seals, ..Faults::default() };
    Scenario::new(members, &vec![Put(0); puts], faults)
}

/// Like `scenario`, but no other server has capacity for a new replica.
fn without_capacity(members: usize, puts: usize, crashes: u8, seals: u8) -> Scenario {
    scenario(members, puts, crashes, seals).with(|s| s.elsewhere = Elsewhere::Nowhere)
}

#[test]
fn a_member_that_ignores_the_epoch_is_found() {
    is_needed(Weakening::EpochIsIgnored, scenario(2, 1, 0, 1));
}

#[test]
fn a_member_that_takes_a_gap_is_found() {
    is_needed(Weakening::GapIsTaken, scenario(2, 2, 0, 0).with(|s| s.faults.losses = 1));
}

#[test]
fn a_member_that_acknowledges_before_the_sync_is_found() {
    is_needed(Weakening::StoredBeforeSync, without_capacity(2, 1, 1, 1));
}

#[test]
fn acknowledging_with_only_a_majority_is_found() {
    is_needed(Weakening::MajorityIsEnough, scenario(3, 1, 0, 0));
}

#[test]
fn a_read_of_the_old_bytes_beside_a_newer_record_is_found() {
    is_needed(Weakening::OldBytesBesideNewer, scenario(2, 1, 0, 0));
}

#[test]
fn a_read_of_uncommitted_bytes_is_found() {
    is_needed(Weakening::UncommittedIsRead, scenario(2, 1, 0, 0));
}

#[test]
fn a_writable_epoch_that_does_not_wait_for_leases_is_found() {
    is_needed(Weakening::LeasesAreNotWaitedFor, without_capacity(2, 1, 0, 1));
}

#[test]
fn a_lease_for_a_member_without_the_newest_epoch_is_found() {
    is_needed(Weakening::LeaseWithoutNewestEpoch, without_capacity(2, 1, 0, 1));
}

#[test]
fn a_new_leader_that_forgets_the_old_ones_leases_is_found() {
    let scenario = without_capacity(2, 1, 0, 1).with(|s| s.faults.leaders = 1);
    is_needed(Weakening::OldLeasesAreForgotten, scenario);
}

#[test]
fn preferring_the_shorter_log_is_found() {
    is_needed(Weakening::ShorterLogWins, scenario(2, 1, 1, 0).with(|s| s.faults.put_backs = 1));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_comparing_log_lengths_without_their_epochs_is_found() {
    let scenario = scenario(2, 2, 1, 1).with(|s| s.faults.put_backs = 1);
    is_needed(Weakening::LengthWithoutEpoch, scenario);
}

#[test]
fn survivors_that_do_not_sync_with_the_fence_are_found() {
    is_needed(Weakening::FenceWithoutSync, without_capacity(2, 1, 1, 2));
}

#[test]
fn a_restarted_member_that_reads_is_found() {
    is_needed(Weakening::RestartedReads, scenario(2, 1, 1, 0));
}

#[test]
fn a_restarted_member_that_accepts_batches_is_found() {
    is_needed(Weakening::RestartedStores, scenario(2, 2, 1, 0));
}

#[test]
fn a_returning_member_that_keeps_what_the_others_do_not_have_is_found() {
    is_needed(Weakening::ReturnedKeepsItsEnd, scenario(2, 1, 0, 1));
}

#[test]
fn a_returning_member_that_copies_before_it_accepts_the_fence_is_found() {
    is_needed(Weakening::CopyBeforeFence, scenario(2, 1, 0, 1));
}

#[test]
fn acknowledging_in_a_sealed_epoch_is_found() {
    is_needed(Weakening::AcknowledgedWhenSealed, scenario(2, 1, 0, 1));
}

#[test]
fn a_write_that_is_passed_on_twice_is_found() {
    is_needed(Weakening::WriteIsPassedOnAgain, scenario(2, 2, 0, 0));
}
