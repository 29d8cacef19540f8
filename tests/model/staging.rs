//! Moves with a staged copy: the steps that they add, and the scenarios in which a vacuum, a
//! cancellation, a new leader or a crash falls between any two of them.
//!
//! The model is more lenient than the product. A copy may be of any age when the leader considers
//! it ready, a vacuum is never postponed, and a cancelled copy stays until a repair installs it.

use crate::{
    cases::{SMALL, holds},
    scenario::{
        Elsewhere, Faults, Scenario, Weakening,
        Write::{self, Delete, Put},
    },
    tables::{Stimulus, server_id},
    weakened::{is_needed, is_needed_for},
    world::{Label, Search, Steps, World},
};

const UNANSWERED: &str = "a move without faults leaves a write unanswered";

impl Search {
    pub(crate) fn staging(&mut self, world: &World, found: &mut Steps) {
        if !self.scenario().stages {
            return;
        }
        if let Some(cancellations) = world.left.cancellations.checked_sub(1) {
            let mut next = World { is_leaving: false, ..*world };
            next.left.cancellations = cancellations;
            self.push(found, Label::Leader("the move is cancelled"), next, None);
        }
        let target = self.scenario().members;
        let has_replica = world.reports[target] != 0;
        if has_replica {
            return;
        }
        for source in 0..target {
            let stimulus = Stimulus::Stage(world.servers[source]);
            self.step(
                found,
                world,
                Label::Server("fetches a staged copy", target),
                target,
                stimulus,
            );
        }
        if !world.is_ready && self.tables.servers.value(world.servers[target]).staged.is_some() {
            let next = World { is_ready: true, ..*world };
            self.push(found, Label::Leader("the leader hears that the copy is ready"), next, None);
        }
    }

    /// Whether a primary holds writes back because the move's target has become a member. The
    /// leader orders this in each poll, together with the newest configuration.
    pub(crate) fn is_handing_over(&self, world: &World, at: usize) -> bool {
        let accepted = &self.tables.servers.value(world.servers[at]).accepted;
        let is_ordered = world.is_leaving || accepted.epoch.0 < self.tables.epoch(world.config);
        world.is_ready
            && is_ordered
            && accepted.members.len() > self.scenario().members
            && !self.scenario().is(Weakening::WritesDuringHandover)
    }

    /// The guarantee about moves that is violated if `world` is a final state, if any.
    pub(crate) fn unfinished_move(&self, world: &World) -> Option<&'static str> {
        let scenario = self.scenario();
        if !scenario.stages {
            return None;
        }
        let faults = |it: Faults| (it.crashes, it.seals, it.losses, it.leaders);
        let mut servers = world.servers[..scenario.servers()].iter();
        let has_clients = servers.any(|server| self.tables.servers.value(*server).clients != 0);
        if has_clients && faults(world.left) == faults(scenario.faults) {
            return Some(UNANSWERED);
        }
        let is_member = self.tables.configs.value(world.config).has_member(server_id(0));
        (world.is_leaving && is_member).then_some("the move never ends")
    }
}

/// A scenario in which the primary's replica moves to a spare server.
fn staged_move(members: usize, writes: &[Write], faults: Faults) -> Scenario {
    Scenario {
        elsewhere: Elsewhere::Spare,
        moves: true,
        stages: true,
        ..Scenario::new(members, writes, faults)
    }
}

const PUT_AND_DELETE: [Write; 2] = [Put(0), Delete(0)];
const NO_DEATH: Faults = Faults {
    crashes: 0,
    put_backs: 0,
    seals: 0,
    compactions: 1,
    leaders: 1,
    losses: 0,
    cancellations: 1,
};
const RESTART: Faults = Faults { crashes: 1, ..NO_DEATH };
const LOSS: Faults = Faults { seals: 1, ..NO_DEATH };
/// The state limit of a search in which a server dies.
const LARGE: usize = 10_000_000;

#[test]
fn the_only_replica_moves_with_a_vacuum_a_cancellation_and_a_new_leader() {
    holds("1 member is staged", staged_move(1, &PUT_AND_DELETE, NO_DEATH), SMALL);
}

#[test]
fn one_of_two_replicas_moves_with_a_vacuum_a_cancellation_and_a_new_leader() {
    holds("1 of 2 members is staged", staged_move(2, &[Put(0)], NO_DEATH), SMALL);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_one_of_two_replicas_moves_during_a_put_and_a_delete() {
    holds("1 of 2 members is staged, 2 writes", staged_move(2, &PUT_AND_DELETE, NO_DEATH), SMALL);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_server_dies_at_each_step_of_a_move_of_the_only_replica() {
    for faults in [RESTART, LOSS] {
        holds("1 member is staged, a death", staged_move(1, &PUT_AND_DELETE, faults), LARGE);
    }
    let both = Faults { seals: 1, ..RESTART };
    holds("1 member is staged, two deaths", staged_move(1, &[Put(0)], both), LARGE);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_server_dies_at_each_step_of_a_move_of_one_of_two_replicas() {
    for faults in [RESTART, LOSS] {
        holds("1 of 2 members is staged, a death", staged_move(2, &[Put(0)], faults), LARGE);
    }
}

#[test]
fn a_staged_copy_that_does_not_catch_up_is_found() {
    is_needed(Weakening::StagedCopyIsComplete, staged_move(1, &[Put(0)], Faults::default()));
}

#[test]
fn a_source_that_takes_writes_until_it_leaves_is_found() {
    let scenario = staged_move(1, &[Put(0)], Faults::default());
    is_needed_for(UNANSWERED, Weakening::WritesDuringHandover, scenario);
}

#[test]
fn a_seal_before_the_leaving_member_has_accepted_the_open_epoch_is_found() {
    let scenario = staged_move(2, &[Put(0)], Faults::default());
    is_needed_for(UNANSWERED, Weakening::LeavingMemberIsNotAwaited, scenario);
}
