//! The scenarios in which no order of events violates a guarantee, outside the known windows.

use super::{
    scenario::{
        Incident::{
            CancelDrain, Checkpoint, Crash, Forget, LateReport, MastersRollback, Outage, Reset,
            Revert, Rollback, Vacuum, Write,
        },
        Scenario, Window,
    },
    search::Search,
};
use crate::explore::{Found, explore};

/// The state limit of a search.
pub(super) const LIMIT: usize = 8_000_000;

pub(super) fn holds(scenario: Scenario) {
    match explore(&mut Search::new(scenario), LIMIT) {
        Found::Nothing { states, depth } => eprintln!("{states} states, depth {depth}"),
        Found::TooMany { states, depth } => panic!("over {states} states, depth {depth}"),
        Found::Violation { promise, trace } => panic!("{promise}:\n{}", trace.join("\n")),
    }
}

#[test]
fn crashes_and_outages_raise_no_alarm_and_need_no_operator() {
    holds(Scenario::new(2, &[Write, Crash, Outage]).with_slow_syncs());
    holds(Scenario::new(2, &[Write, Crash, Crash]));
    holds(Scenario::new(2, &[Write, Crash]).with_spare());
    holds(Scenario::new(1, &[Write, Crash]).with_drain());
}

#[test]
fn a_cancelled_drain_leaves_no_replica_behind() {
    holds(Scenario::new(1, &[Write, Write, CancelDrain]).with_drain());
}

#[test]
fn checkpoints_vacuums_and_late_reports_raise_no_alarm() {
    holds(Scenario::new(2, &[Write, Write, Crash, Vacuum]));
    holds(Scenario::new(2, &[Write, Crash, Checkpoint, LateReport]));
}

#[test]
fn a_rollback_alone_loses_nothing_even_after_the_mark() {
    holds(Scenario::new(2, &[Write, Write, Rollback, Vacuum]).strict_about(Window::AfterMark));
    holds(
        Scenario::new(2, &[Write, Write, Rollback, Checkpoint])
            .with_slow_syncs()
            .strict_about(Window::AfterMark),
    );
    holds(Scenario::new(3, &[Write, Rollback]).strict_about(Window::AfterMark));
}

#[test]
fn a_second_rollback_during_the_repair_loses_nothing() {
    holds(Scenario::new(2, &[Write, Write, Rollback, Rollback]));
}

#[test]
fn a_rollback_during_a_drain_loses_nothing() {
    holds(Scenario::new(1, &[Write, Write, Rollback]).with_drain());
}

#[test]
fn a_reverted_process_loses_nothing() {
    holds(Scenario::new(2, &[Write, Write, Revert]));
    holds(Scenario::new(1, &[Write, Write, Revert, Crash]));
    holds(Scenario::new(2, &[Write, Revert, Crash]));
    holds(Scenario::new(2, &[Write, Revert, Outage]));
}

#[test]
fn a_volume_recovers_without_a_forgotten_server() {
    holds(Scenario::new(2, &[Write, Write, Forget]).with_spare());
    holds(Scenario::new(1, &[Write, Forget]).with_drain());
}

#[test]
fn a_second_reset_can_choose_what_the_first_set_aside() {
    holds(Scenario::new(1, &[Write, Reset, Reset]).with_drain());
}

#[test]
fn a_reset_after_a_rollback_of_the_masters_loses_nothing() {
    holds(Scenario::new(2, &[Write, Write, MastersRollback, Reset]));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_crashes_and_outages_with_a_spare_need_no_operator() {
    holds(Scenario::new(2, &[Write, Crash, Outage]).with_spare());
    holds(Scenario::new(2, &[Write, Crash, Crash]).with_spare());
    holds(Scenario::new(1, &[Write, Crash, Outage]).with_drain());
    holds(Scenario::new(2, &[Write, Crash]).with_drain());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_crashes_and_outages_of_three_members_need_no_operator() {
    holds(Scenario::new(3, &[Write, Crash, Outage]));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_rollback_a_crash_and_an_outage_lose_nothing() {
    holds(Scenario::new(2, &[Write, Rollback, Crash, Outage]));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_rollback_and_a_crash_lose_nothing() {
    holds(Scenario::new(2, &[Write, Write, Rollback, Crash, Vacuum]));
    holds(Scenario::new(2, &[Write, Rollback, Crash]).with_spare());
    holds(Scenario::new(3, &[Write, Rollback, Crash]));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_revert_and_another_fault_lose_nothing() {
    holds(Scenario::new(2, &[Write, Write, Write, Revert, Outage]));
    holds(Scenario::new(2, &[Write, Write, Revert, Crash]));
    holds(Scenario::new(2, &[Write, Write, Revert, Reset]));
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_forgotten_servers_may_return_at_any_time() {
    holds(Scenario::new(2, &[Write, Rollback, Forget]).with_spare());
    holds(Scenario::new(2, &[Write, Crash, Forget]).with_spare());
    holds(Scenario::new(2, &[Write, Forget, Forget, Reset]));
    holds(Scenario::new(1, &[Write, Crash, Forget]).with_drain());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_resets_keep_every_history() {
    holds(Scenario::new(2, &[Write, Rollback, Reset, Reset]));
    holds(Scenario::new(2, &[Write, Rollback, Crash, Reset]));
    holds(Scenario::new(2, &[Write, Write, Rollback, Reset, Vacuum]));
    holds(Scenario::new(1, &[Write, Rollback, Reset]).with_drain());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_rollback_of_the_masters_and_other_faults_lose_nothing() {
    holds(Scenario::new(2, &[Write, MastersRollback, Crash, Outage]));
    holds(Scenario::new(2, &[Write, MastersRollback, Rollback, Reset]));
    holds(Scenario::new(1, &[Write, MastersRollback, Crash, Reset]).with_drain());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_masters_that_have_lost_epochs_discard_no_write() {
    holds(Scenario::new(1, &[Write, MastersRollback, Outage, Crash]).with_drain());
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_cancelled_drain_and_another_event_lose_nothing() {
    for other in [CancelDrain, Crash, Outage, Vacuum, Reset, Revert, MastersRollback] {
        holds(Scenario::new(1, &[Write, CancelDrain, other]).with_drain());
    }
}
