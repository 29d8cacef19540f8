//! Removes each safety condition in turn: either a guarantee is violated, or another condition
//! covers it.

use super::{
    cases::{DEEP_LIMIT, LIMIT, holds_within},
    promises::{
        DELETED_RETURNS, TOLERANCE_LOWERED, TWO_CONTENTS, UNREADABLE, USED_SHARD_DISCARDED,
        WRONG_VERSION,
    },
    scenario::{
        Operation::{Decode, Encode},
        Rule, SHARED, SHIFTED, Scenario, WIDE,
        Write::{Delete, Overwrite},
    },
    search::Search,
};
use crate::explore::{Found, explore};

fn breaks(scenario: Scenario, expected: &str) {
    breaks_within(LIMIT, scenario, expected);
}

fn breaks_within(limit: usize, scenario: Scenario, expected: &str) {
    let removed = scenario.removed.clone();
    match explore(&mut Search::new(scenario), limit) {
        Found::Violation { promise, trace } => {
            eprintln!("without {removed:?}, {promise}:\n  {}", trace.join("\n  "));
            assert_eq!(promise, expected);
        }
        other => panic!("nothing breaks without {removed:?}: {other:?}"),
    }
}

/// Asserts that `promise` is violated without the rule, and that the same scenario holds with it.
fn is_needed(rule: Rule, scenario: Scenario, promise: &str) {
    breaks(scenario.clone().without(&[rule]), promise);
    holds_within(LIMIT, scenario);
}

/// Asserts that either rule suffices in this scenario, and that `promise` is violated without both.
fn cover_each_other(rules: [Rule; 2], scenario: &Scenario, promise: &str) {
    breaks(scenario.clone().without(&rules), promise);
    for rule in rules {
        holds_within(LIMIT, scenario.clone().without(&[rule]));
    }
}

fn encoding() -> Scenario {
    Scenario::replicated(&[Encode(SHARED)])
}

fn encoding_and_decoding() -> Scenario {
    Scenario::replicated(&[Encode(SHARED), Decode])
}

fn repeating_an_order() -> Scenario {
    encoding().writing(&[Delete]).with(|f| (f.delays, f.restarts) = (1, 1))
}

fn moving_a_shard(rebuilds: u8, delays: u8) -> Scenario {
    Scenario::coded(SHARED, &[]).with(|f| (f.rebuilds, f.delays) = (rebuilds, delays))
}

#[test]
fn uploads_must_be_refused() {
    let scenario = encoding().writing(&[Overwrite]).without(&[Rule::CompareVersions]);
    is_needed(Rule::RefuseUploads, scenario, WRONG_VERSION);
}

#[test]
fn the_encoder_or_the_leader_must_await_a_writable_epoch() {
    let scenario = encoding().writing(&[Overwrite]).with(|f| f.late_commits = 1);
    let scenario = scenario.without(&[Rule::CompareVersions]);
    cover_each_other(
        [Rule::EncodeWhenWritable, Rule::DecideWhenWritable],
        &scenario,
        WRONG_VERSION,
    );
}

#[test]
fn a_repeated_order_must_be_refused() {
    let scenario = encoding_and_decoding().writing(&[Delete]).with(|f| f.delays = 1);
    is_needed(Rule::EncodeOnce, scenario, TWO_CONTENTS);
}

#[test]
fn a_restarted_encoder_must_refuse_the_order() {
    is_needed(Rule::EncodeInNamedRun, repeating_an_order(), TWO_CONTENTS);
}

/// An encoder that runs once never sends another content.
#[test]
fn a_holder_need_not_compare_descriptors() {
    holds_within(LIMIT, repeating_an_order().without(&[Rule::KeepStoredShard]));
}

#[test]
fn parity_must_be_verified() {
    is_needed(Rule::Verify, encoding().with(|f| f.miscodings = 1), TOLERANCE_LOWERED);
}

#[test]
fn a_pending_generation_must_not_be_used() {
    is_needed(Rule::SwitchWhenCommitted, encoding_and_decoding(), TOLERANCE_LOWERED);
}

#[test]
fn a_switch_must_confirm_all_shards() {
    is_needed(Rule::ConfirmBeforeSwitch, encoding().with(|f| f.corruptions = 1), TOLERANCE_LOWERED);
}

#[test]
fn a_copied_stub_must_confirm_all_shards() {
    let scenario = encoding().with(|f| (f.corruptions, f.copies, f.restarts) = (1, 1, 1));
    is_needed(Rule::ConfirmBeforeCopy, scenario, TOLERANCE_LOWERED);
}

#[test]
fn tombstones_or_the_digest_must_keep_a_needle_deleted() {
    let scenario = encoding().writing(&[Delete]);
    cover_each_other([Rule::AddTombstones, Rule::CompareDigests], &scenario, DELETED_RETURNS);
}

#[test]
fn a_swap_must_recheck_the_configuration() {
    is_needed(Rule::RecheckAtSwap, encoding_and_decoding(), TOLERANCE_LOWERED);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_stranded_stub_must_not_be_admitted() {
    let scenario = Scenario::coded(SHARED, &[Decode]).with(|f| (f.moves, f.losses) = (2, 1));
    is_needed(Rule::StrandedReportsNoTip, scenario, UNREADABLE);
}

#[test]
fn reports_must_be_of_the_current_epoch() {
    is_needed(
        Rule::ReportsOfThisEpoch,
        encoding_and_decoding().with(|f| f.old_polls = 1),
        UNREADABLE,
    );
}

#[test]
fn a_stage_must_end_in_a_writable_epoch() {
    is_needed(
        Rule::DecideWhenWritable,
        encoding_and_decoding().with(|f| f.moves = 1),
        TOLERANCE_LOWERED,
    );
}

#[test]
fn a_stage_must_await_all_conversions() {
    is_needed(Rule::AwaitConversions, Scenario::coded(SHARED, &[Decode]), UNREADABLE);
}

#[test]
fn a_proposal_must_apply_to_its_epoch_only() {
    let scenario = encoding().with(|f| (f.delays, f.absences) = (1, 1));
    is_needed(Rule::ProposeForEpoch, scenario, TOLERANCE_LOWERED);
}

#[test]
fn a_retired_generation_must_outlast_an_incomplete_successor() {
    let scenario = Scenario::coded(SHARED, &[Encode(SHIFTED)]).with(|f| f.corruptions = 1);
    is_needed(Rule::DiscardWhenComplete, scenario, TOLERANCE_LOWERED);
}

#[test]
fn a_moved_shard_must_outlast_a_corrupt_replacement() {
    is_needed(
        Rule::DiscardWhenComplete,
        moving_a_shard(1, 0).with(|f| f.corruptions = 1),
        TOLERANCE_LOWERED,
    );
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_restored_masters_must_heed_replicas_that_are_no_members() {
    let scenario = encoding().with(|f| (f.restores, f.moves) = (1, 1));
    breaks(scenario.without(&[Rule::HeedOtherReplicas]), USED_SHARD_DISCARDED);
}

#[test]
fn restored_masters_must_await_the_members_before_they_discard_a_moved_shard() {
    let scenario = moving_a_shard(2, 0).with(|f| f.restores = 1);
    is_needed(Rule::DiscardWhenCurrent, scenario, USED_SHARD_DISCARDED);
}

/// Otherwise a former member with a shorter log takes over, and the stub and its shards are discarded.
#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn a_stranded_member_must_stop_its_volume() {
    let scenario = encoding().writing(&[Overwrite]).with(|f| (f.restores, f.moves) = (1, 1));
    breaks_within(DEEP_LIMIT, scenario.without(&[Rule::StrandedMemberStays]), TOLERANCE_LOWERED);
}

/// Restored masters can list a generation again that predates an overwrite.
#[test]
fn a_switch_must_compare_versions() {
    let scenario = Scenario::coded(SHARED, &[Decode]).writing(&[Overwrite]);
    is_needed(Rule::CompareVersions, scenario.with(|f| f.restores = 1), WRONG_VERSION);
}

#[test]
fn a_holder_must_spare_a_shard_from_an_older_discard() {
    is_needed(Rule::HolderSparesNewShards, moving_a_shard(2, 1), TOLERANCE_LOWERED);
}

#[test]
fn a_shard_must_be_adopted_in_the_epoch_of_its_order() {
    is_needed(Rule::AdoptInSameEpoch, moving_a_shard(1, 1), TOLERANCE_LOWERED);
}

#[test]
fn a_late_rebuild_must_keep_the_later_assignment() {
    is_needed(Rule::KeepLaterAssignment, moving_a_shard(3, 2), TOLERANCE_LOWERED);
}

#[test]
fn a_surplus_replica_must_outlast_an_unsettled_volume() {
    let scenario =
        Scenario::replicated(&[Encode(SHIFTED)]).with(|f| (f.moves, f.corruptions) = (1, 1));
    is_needed(Rule::SurplusWhenSettled, scenario, TOLERANCE_LOWERED);
}

/// A switch confirms the shards again.
#[test]
fn an_incomplete_generation_may_be_committed() {
    let scenario = encoding().with(|f| (f.corruptions, f.losses) = (1, 1));
    holds_within(LIMIT, scenario.without(&[Rule::CommitWhenComplete]));
}

/// The holder makes the same comparison.
#[test]
fn the_leader_need_not_spare_new_shards() {
    let scenario = moving_a_shard(2, 1).with(|f| f.depositions = 1);
    holds_within(LIMIT, scenario.without(&[Rule::LeaderSparesNewShards]));
}

/// The logs of this model have no uncommitted tail that a conversion could take for committed.
#[test]
fn a_conversion_may_begin_in_a_read_only_epoch() {
    let scenario = Scenario::coded(SHARED, &[Encode(SHIFTED), Decode]).with(|f| f.losses = 1);
    holds_within(LIMIT, scenario.without(&[Rule::ConvertWhenWritable]));
}

/// A dismissed member remains one of the last writable epoch until another opens.
#[test]
fn a_member_may_be_dismissed_in_a_read_only_epoch() {
    let scenario = Scenario::coded(WIDE, &[Decode]).with(|f| (f.restarts, f.losses) = (1, 1));
    holds_within(LIMIT, scenario.without(&[Rule::DismissWhenWritable]));
}

/// A limit of the protocol: a stub of a retired generation is admitted as an equal replica. If the other
/// members are lost before it has switched, nothing is read until it does.
#[test]
#[ignore = "exhaustive"]
fn exhaustive_reads_may_have_to_wait_for_a_returned_member_to_switch() {
    let scenario =
        Scenario::coded(SHARED, &[Encode(SHIFTED)]).with(|f| (f.moves, f.losses) = (2, 1));
    breaks(Scenario { needs_immediate_reads: true, ..scenario }, UNREADABLE);
}
