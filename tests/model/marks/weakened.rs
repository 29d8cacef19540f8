//! Each rule is needed and each window is real: without the rule or the excuse, some order of
//! events violates a guarantee.

use super::{
    cases::{LIMIT, holds},
    promises::{DESTROYED, FALSELY_SET_ASIDE, FALSELY_STALE, HIDDEN, NEEDS_OPERATOR},
    scenario::{
        Incident::{Crash, Forget, LateReport, Outage, Reset, Revert, Rollback, Write},
        Rule, Scenario, Window,
    },
    search::Search,
};
use crate::explore::{Found, explore_for};

fn breaks(scenario: Scenario, promise: &'static str) {
    match explore_for(&mut Search::new(scenario), LIMIT, Some(promise)) {
        Found::Violation { trace, .. } => eprintln!("{promise}:\n  {}", trace.join("\n  ")),
        other => panic!("no order shows that {promise}: {other:?}"),
    }
}

/// Asserts that `promise` is violated without the rule, and that the same scenario holds with it.
fn is_needed(rule: Rule, scenario: Scenario, promise: &'static str) {
    breaks(scenario.without(rule), promise);
    holds(scenario);
}

#[test]
fn without_marks_a_rollback_and_a_restart_overwrite_the_current_replica() {
    let scenario = Scenario::new(2, &[Write, Rollback, Crash]);
    is_needed(Rule::Marks, scenario, DESTROYED);
}

#[test]
fn without_marks_a_reverted_server_hides_later_writes() {
    let scenario = Scenario::new(1, &[Write, Revert]);
    is_needed(Rule::Marks, scenario, HIDDEN);
}

#[test]
fn a_planner_that_keeps_a_stale_member_waits_forever() {
    let scenario = Scenario::new(2, &[Write, Rollback, Outage]);
    is_needed(Rule::PlannerSkipsStale, scenario, NEEDS_OPERATOR);
}

#[test]
fn half_a_repair_must_not_make_a_survivor() {
    let scenario = Scenario::new(2, &[Write, Write, Rollback, Outage]);
    is_needed(Rule::StaleUntilMember, scenario, DESTROYED);
}

#[test]
fn an_open_must_raise_the_mark() {
    let scenario = Scenario::new(1, &[Write, Rollback]).with_drain();
    is_needed(Rule::OpenRaisesMark, scenario, HIDDEN);
}

#[test]
fn a_mark_on_an_uncommitted_record_raises_a_false_alarm() {
    let scenario = Scenario::new(2, &[Write]);
    is_needed(Rule::OnlyCommitsAreReported, scenario, FALSELY_STALE);
}

#[test]
fn a_report_of_an_earlier_epoch_must_not_undo_a_reset() {
    let scenario = Scenario::new(1, &[Write, Rollback, Reset, LateReport]);
    is_needed(Rule::ReportNeedsCurrentEpoch, scenario, FALSELY_STALE);
}

#[test]
fn records_from_before_a_reset_must_not_pass_for_an_uncommitted_tail() {
    let scenario = Scenario::new(2, &[Write, Rollback, Reset]);
    is_needed(Rule::ResetIsRecorded, scenario, DESTROYED);
}

#[test]
fn a_transfer_must_compare_the_logs() {
    let scenario = Scenario::new(2, &[Write, Rollback, Reset]);
    is_needed(Rule::TransferCompares, scenario, DESTROYED);
}

#[test]
fn the_removal_of_a_surplus_replica_must_compare_the_logs() {
    let scenario = Scenario::new(1, &[Write, Reset]).with_drain();
    is_needed(Rule::SurplusCompares, scenario, DESTROYED);
}

#[test]
fn keeping_every_tail_raises_a_false_alarm() {
    let scenario = Scenario::new(2, &[Write, Outage]).with_spare();
    is_needed(Rule::UncommittedTailIsTrashed, scenario, FALSELY_SET_ASIDE);
}

#[test]
fn the_tail_of_a_single_replica_must_not_pass_for_uncommitted() {
    let scenario = Scenario::new(1, &[Write, Rollback]).with_drain();
    is_needed(Rule::SingleReplicaIsContained, scenario, DESTROYED);
}

#[test]
fn keeping_the_tail_of_a_drained_replica_raises_a_false_alarm() {
    let scenario = Scenario::new(1, &[Write]).with_drain();
    is_needed(Rule::SourceMayHaveTail, scenario, FALSELY_SET_ASIDE);
}

#[test]
fn the_replicas_of_a_lost_volume_must_be_kept() {
    let scenario = Scenario::new(1, &[Write, Forget, Reset]);
    is_needed(Rule::LostVolumeIsKept, scenario, DESTROYED);
}

#[test]
fn a_reverted_process_must_not_resume_an_epoch_that_it_has_forgotten() {
    let scenario = Scenario::new(1, &[Write, Write, Revert]).with_drain();
    is_needed(Rule::RevertEndsRun, scenario, DESTROYED);
}

#[test]
fn a_rollback_to_the_mark_and_an_outage_can_lose_later_writes() {
    let scenario = Scenario::new(2, &[Write, Rollback, Outage]);
    breaks(scenario.strict_about(Window::AfterMark), DESTROYED);
}

#[test]
fn a_reverted_primary_that_writes_before_it_notices_can_hide_marked_writes() {
    let scenario = Scenario::new(1, &[Write, Write, Revert]);
    breaks(scenario.strict_about(Window::RevertedWrites), HIDDEN);
}

#[test]
fn a_stale_single_replica_serves_reads_until_a_master_answers() {
    let scenario = Scenario::new(1, &[Write, Rollback]);
    breaks(scenario.strict_about(Window::EarlyReads), HIDDEN);
}
