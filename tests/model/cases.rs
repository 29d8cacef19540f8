//! The scenarios in which no order of events violates a guarantee.

use crate::{
    explore::{Found, explore},
    scenario::{
        Elsewhere::{Nowhere, Spare},
        Faults, Scenario,
        Write::{self, Delete, Put},
    },
    world::Search,
};

/// The state limits of a default search, and of a search that takes minutes and gigabytes.
pub(crate) const SMALL: usize = 5_000_000;
const DEEP: usize = 100_000_000;

/// Explores every state of a scenario. Panics with the shortest trace to a violation.
pub(crate) fn holds(name: &str, scenario: Scenario, limit: usize) {
    match explore(&mut Search::new(scenario), limit) {
        Found::Nothing { states, depth } => eprintln!("{name}: {states} states, depth {depth}"),
        Found::TooMany { states, depth } => panic!("{name}: over {states} states, depth {depth}"),
        Found::Violation { promise, trace } => {
            panic!("{name}: {promise}:\n{}", trace.join("\n"));
        }
    }
}

const TWO_PUTS: [Write; 2] = [Put(0); 2];

fn faults(crashes: u8, seals: u8) -> Faults {
    Faults { crashes, seals, ..Faults::default() }
}

fn with_put_back(faults: Faults) -> Faults {
    Faults { put_backs: 1, ..faults }
}

fn with_compaction(faults: Faults) -> Faults {
    Faults { compactions: 1, ..faults }
}

fn with_new_leader(faults: Faults) -> Faults {
    Faults { leaders: 1, ..faults }
}

#[test]
fn two_puts_on_two_members_with_a_second_loss() {
    holds("2 members, second loss", Scenario::new(2, &TWO_PUTS, faults(1, 2)), SMALL);
}

#[test]
fn two_puts_on_two_members_that_are_restarted_twice() {
    holds("2 members, two crashes", Scenario::new(2, &TWO_PUTS, faults(2, 1)), SMALL);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_an_older_directory_of_the_sequencer_is_put_back() {
    let scenario = Scenario::new(2, &TWO_PUTS, with_put_back(faults(1, 1)));
    holds("2 members, the first put back", scenario, SMALL);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_an_older_directory_of_a_follower_is_put_back() {
    let scenario = Scenario::new(2, &TWO_PUTS, with_put_back(faults(1, 1)));
    holds("2 members, the second put back", scenario.with(|s| s.put_back = 1), SMALL);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_put_a_delete_and_another_needle_with_a_compaction() {
    let writes = [Put(0), Delete(0), Put(1)];
    let scenario = Scenario::new(2, &writes, with_compaction(faults(1, 1)));
    holds("2 members, two needles, compaction", scenario, SMALL);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_copy_is_made_on_a_spare_and_another_server_is_lost() {
    let scenario = Scenario::new(2, &[Put(0)], faults(1, 2)).with(|s| s.elsewhere = Spare);
    holds("2 members and a spare", scenario, SMALL);
}

#[test]
fn a_spare_copies_the_whole_file_behind_a_compaction() {
    let scenario = Scenario::new(2, &[Put(0), Delete(0)], with_compaction(faults(0, 1)));
    holds("2 members and a spare, compaction", scenario.with(|s| s.elsewhere = Spare), SMALL);
}

#[test]
fn two_puts_on_two_members_without_capacity_for_a_new_replica() {
    let scenario = Scenario::new(2, &TWO_PUTS, faults(1, 1)).with(|s| s.elsewhere = Nowhere);
    holds("2 members, no room", scenario, SMALL);
}

#[test]
fn two_puts_on_two_members_with_a_change_of_leader() {
    let scenario = Scenario::new(2, &TWO_PUTS, with_new_leader(faults(1, 1)));
    holds("2 members, new leader", scenario.with(|s| s.elsewhere = Nowhere), SMALL);
}

#[test]
fn a_connection_breaks() {
    let faults = Faults { losses: 1, ..faults(1, 1) };
    holds("2 members, a lost message", Scenario::new(2, &TWO_PUTS, faults), SMALL);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_the_only_copy_moves_to_another_server() {
    let scenario = Scenario::new(1, &TWO_PUTS, with_new_leader(faults(1, 1)));
    holds("1 member moves", scenario.with(|s| (s.elsewhere, s.moves) = (Spare, true)), SMALL);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_two_puts_on_three_members_with_a_crash_and_a_loss() {
    holds("3 members", Scenario::new(3, &TWO_PUTS, faults(1, 1)), SMALL);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_put_on_three_members_with_a_second_loss() {
    holds("3 members, second loss", Scenario::new(3, &[Put(0)], faults(1, 2)), SMALL);
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn deep_two_members_with_two_of_each() {
    holds("2 members, two of each", Scenario::new(2, &TWO_PUTS, faults(2, 2)), DEEP);
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn deep_two_members_one_of_which_is_put_back_and_a_second_loss() {
    for put_back in [0, 1] {
        let scenario = Scenario::new(2, &TWO_PUTS, with_put_back(faults(1, 2)));
        holds("2 members, put back", scenario.with(|s| s.put_back = put_back), DEEP);
    }
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn deep_two_needles_and_a_compaction_with_two_crashes() {
    let writes = [Put(0), Delete(0), Put(1)];
    let scenario = Scenario::new(2, &writes, with_compaction(faults(2, 1)));
    holds("2 members, two needles, compaction", scenario, DEEP);
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn deep_a_spare_a_second_loss_and_a_new_leader() {
    let scenario = Scenario::new(2, &[Put(0)], with_new_leader(faults(1, 2)));
    holds("2 members and a spare, new leader", scenario.with(|s| s.elsewhere = Spare), DEEP);
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn deep_one_of_two_copies_moves() {
    let scenario = Scenario::new(2, &[Put(0)], faults(1, 1));
    holds("2 members, one moves", scenario.with(|s| (s.elsewhere, s.moves) = (Spare, true)), DEEP);
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn deep_three_members_one_of_which_is_put_back() {
    let scenario = Scenario::new(3, &[Put(0)], with_put_back(faults(1, 1)));
    holds("3 members, put back", scenario, DEEP);
}

#[test]
#[ignore = "minutes: run by scripts/check model-deep"]
fn deep_three_members_and_a_compaction() {
    let scenario = Scenario::new(3, &[Put(0), Delete(0)], with_compaction(faults(1, 1)));
    holds("3 members, compaction", scenario, DEEP);
}
