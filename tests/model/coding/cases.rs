//! With every safety condition in place, no order of events violates a guarantee.

use super::{
    scenario::{
        Operation::{Decode, Encode, Resume},
        SHARED, SHIFTED, Scenario, WIDE,
        Write::{Delete, Overwrite},
    },
    search::Search,
};
use crate::explore::{Found, explore};

/// The state limit of a search that runs by default.
pub(super) const LIMIT: usize = 1_000_000;

/// The state limit of the larger searches.
pub(super) const DEEP_LIMIT: usize = 6_000_000;

/// Explores all states, and asserts that none violates a guarantee and at least one completes the
/// scenario.
pub(super) fn holds_within(limit: usize, scenario: Scenario) {
    let mut search = Search::new(scenario);
    match explore(&mut search, limit) {
        Found::Nothing { states, depth } => eprintln!("{states} states, depth {depth}"),
        Found::Violation { promise, trace } => panic!("{promise}:\n  {}", trace.join("\n  ")),
        too_many @ Found::TooMany { .. } => panic!("{too_many:?}"),
    }
    assert!(search.has_finished, "no order of events completes {:?}", search.scenario);
}

fn holds(scenario: Scenario) {
    holds_within(LIMIT, scenario);
}

#[test]
fn encoding_survives_a_loss_among_writes() {
    let scenario = Scenario::replicated(&[Encode(SHARED)]).writing(&[Overwrite, Delete]);
    holds(scenario.with(|f| (f.losses, f.late_commits, f.miscodings) = (1, 1, 1)));
}

#[test]
fn a_grown_log_survives_two_losses_and_three_give_no_wrong_version() {
    holds(Scenario::replicated(&[Encode(WIDE)]).writing(&[Delete]).with(|f| f.losses = 3));
}

#[test]
fn changing_the_code_survives_losses() {
    holds(Scenario::coded(WIDE, &[Encode(SHIFTED)]).with(|f| f.losses = 2));
}

#[test]
fn decoding_may_begin_and_be_undone_in_any_stage() {
    holds(Scenario::replicated(&[Encode(SHARED), Decode, Resume]).with(|f| f.losses = 1));
}

#[test]
fn a_member_may_return_after_a_vacuum() {
    holds(Scenario::coded(SHARED, &[Encode(SHIFTED)]).with(|f| f.absences = 1));
}

#[test]
fn a_member_may_return_after_decoding_and_encoding() {
    let scenario = Scenario::coded(SHARED, &[Decode, Encode(SHIFTED)]).writing(&[Overwrite]);
    holds(scenario.with(|f| f.moves = 1));
}

#[test]
fn a_deposed_leader_discards_nothing_that_is_needed() {
    let scenario = Scenario::coded(SHARED, &[Encode(SHIFTED)]);
    holds(scenario.with(|f| (f.depositions, f.rebuilds) = (1, 1)));
}

#[test]
fn old_reports_end_no_stage_early() {
    holds(Scenario::replicated(&[Encode(SHARED), Decode]).with(|f| f.old_polls = 1));
}

#[test]
fn restored_masters_keep_a_generation_that_they_do_not_know() {
    holds(Scenario::replicated(&[Encode(SHARED)]).writing(&[Delete]).with(|f| f.restores = 1));
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn encoding_decoding_and_encoding_again_survive_a_loss() {
    let scenario = Scenario::replicated(&[Encode(SHARED), Decode, Encode(SHIFTED)])
        .writing(&[Overwrite, Delete]);
    holds_within(DEEP_LIMIT, scenario.with(|f| (f.losses, f.late_commits) = (1, 1)));
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn a_stub_of_a_retired_generation_may_be_admitted() {
    let scenario = Scenario::coded(SHARED, &[Encode(SHIFTED)]);
    holds_within(DEEP_LIMIT, scenario.with(|f| (f.moves, f.losses) = (2, 1)));
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn a_vacuum_may_be_decoded_and_resumed() {
    let scenario = Scenario::coded(SHARED, &[Encode(SHIFTED), Decode, Resume]);
    holds_within(DEEP_LIMIT, scenario.with(|f| (f.losses, f.delays) = (1, 1)));
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn a_grown_log_may_shrink_again() {
    let scenario = Scenario::replicated(&[Encode(WIDE), Decode]);
    holds_within(DEEP_LIMIT, scenario.with(|f| (f.losses, f.restarts) = (2, 1)));
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn shards_move_under_a_deposed_leader_and_old_reports() {
    let scenario = Scenario::coded(SHARED, &[]);
    holds_within(
        DEEP_LIMIT,
        scenario.with(|f| {
            (f.rebuilds, f.delays, f.depositions, f.old_polls, f.corruptions) = (2, 1, 1, 1, 1)
        }),
    );
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn shards_are_repaired_during_a_vacuum() {
    let scenario = Scenario::coded(SHARED, &[Encode(SHIFTED)]);
    holds_within(DEEP_LIMIT, scenario.with(|f| (f.rebuilds, f.losses, f.delays) = (1, 1, 1)));
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn restored_masters_may_know_other_members() {
    let scenario = Scenario::replicated(&[Encode(SHARED)]).writing(&[Overwrite]);
    holds_within(DEEP_LIMIT, scenario.with(|f| (f.restores, f.moves) = (1, 1)));
}

#[test]
fn restored_masters_may_know_other_members_and_holders() {
    let scenario = Scenario::coded(SHARED, &[]);
    holds(scenario.with(|f| (f.restores, f.moves, f.rebuilds) = (1, 1, 1)));
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn restored_masters_may_know_an_older_generation() {
    let scenario =
        Scenario::coded(SHARED, &[Decode, Encode(SHIFTED)]).writing(&[Overwrite, Delete]);
    holds_within(DEEP_LIMIT, scenario.with(|f| f.restores = 1));
}
