//! The oracle: the guarantees that every step must keep, and the ledger of what the known windows
//! excuse.

use super::{
    faults::EPOCHS_PER_RESET,
    scenario::{Incident, Window},
    search::Search,
    tables::NO_STATUS,
    world::{Ledger, SERVERS, Step, World, has, servers_where},
};
use crate::world::bit;

pub(super) const DESTROYED: &str = "the last copy of an acknowledged write is discarded";
pub(super) const HIDDEN: &str = "a replica serves the current epoch without an acknowledged write";
pub(super) const FALSELY_STALE: &str =
    "a member of the last open epoch is stale, but never went back";
pub(super) const FALSELY_SET_ASIDE: &str = "files are set aside without a rollback or a reset";
pub(super) const NEEDS_OPERATOR: &str = "the volume does not recover, although a member is intact";
const ENDLESS: &str = "epochs never end";

impl Search {
    pub(super) fn broken_promise(
        &self,
        before: &World,
        step: Step,
        world: &World,
    ) -> Option<&'static str> {
        let is_rollback = matches!(step, Step::RestoreDisk(_) | Step::RestoreMemory(_));
        let discarded = self.kept(before) & !self.kept(world);
        let excused = match step {
            Step::RemoveSurplus(at) if self.must_be_contained(before, at) => 0,
            _ => world.ledger.exposed,
        };
        if !is_rollback && discarded & world.ledger.acknowledged & !excused != 0 {
            Some(DESTROYED)
        } else if world.ledger.are_masters_behind {
            None
        } else if (0..SERVERS).any(|at| self.hides_write(world, at)) {
            Some(HIDDEN)
        } else if (0..SERVERS).any(|at| self.is_falsely_stale(world, at)) {
            Some(FALSELY_STALE)
        } else if self.is_falsely_set_aside(world) {
            Some(FALSELY_SET_ASIDE)
        } else if step == Step::Rest && self.needs_operator(world) {
            Some(NEEDS_OPERATOR)
        } else {
            (self.volume(world).epoch + 1).is_multiple_of(EPOCHS_PER_RESET).then_some(ENDLESS)
        }
    }

    /// The writes in any file outside the trash.
    fn kept(&self, world: &World) -> u8 {
        (0..SERVERS).fold(0, |set, at| set | self.machine(world, at).kept)
    }

    fn hides_write(&self, world: &World, at: usize) -> bool {
        let Ledger { acknowledged, exposed, abandoned, .. } = world.ledger;
        let machine = self.machine(world, at);
        let is_early = machine.awaits_mark || has(world.reverted, at);
        machine.serves_reads
            && machine.epoch == self.volume(world).epoch
            && !(is_early && self.scenario.excuses(Window::EarlyReads))
            && acknowledged & !(exposed | abandoned | machine.writes) != 0
    }

    /// Whether a replica is stale without cause. A repaired replica is correctly stale until it
    /// learns that the epoch has opened. So is one that lacks a revived write, once the mark covers
    /// that write.
    fn is_falsely_stale(&self, world: &World, at: usize) -> bool {
        let machine = self.machine(world, at);
        let volume = self.volume(world);
        machine.is_stale
            && machine.epoch >= volume.open_epoch
            && volume.marked & world.ledger.revived & !machine.writes == 0
            && has(volume.last_open & !world.ledger.rolled_back, at)
    }

    /// Whether files were set aside without cause. After a cancelled drain, an uncommitted write
    /// that no replica has is a cause too.
    fn is_falsely_set_aside(&self, world: &World) -> bool {
        let causes = [Incident::Rollback, Incident::Revert, Incident::Reset];
        let in_place = (0..SERVERS).fold(0, |set, at| set | self.machine(world, at).writes);
        let is_excused = |at: usize| {
            self.count(world, Incident::CancelDrain) > 0
                && self.machine(world, at).kept & !in_place != 0
        };
        (0..SERVERS).any(|at| self.machine(world, at).set_aside_count > 0 && !is_excused(at))
            && causes.into_iter().all(|cause| self.count(world, cause) == 0)
    }

    /// Whether the volume has failed to recover by itself. At rest, all members must serve the same
    /// committed log, which is writable if there are enough servers. A cancelled drain must leave
    /// no replica behind.
    fn needs_operator(&self, world: &World) -> bool {
        let volume = self.volume(world);
        let intact = volume.last_open & !world.ledger.rolled_back & !world.forgotten;
        let unusable = world.forgotten | u8::from(self.is_draining(world));
        let has_capacity =
            self.scenario.servers - unusable.count_ones() as usize >= self.scenario.members;
        let members =
            || (0..SERVERS).filter(|at| has(volume.members, *at)).map(|at| self.machine(world, at));
        let writes = members().fold(0, |set, member| set | member.writes);
        let is_served =
            members().all(|it| it.serves_reads && !it.is_stuck && it.committed == writes);
        let with_replica = servers_where(|at| self.machine(world, at).status != NO_STATUS);
        let has_leftover = self.count(world, Incident::CancelDrain) > 0
            && with_replica & !volume.members & !world.forgotten != 0;
        let has_recovered = is_served && !has_leftover && (volume.is_writable || !has_capacity);
        intact != 0 && !world.is_lost && !has_recovered
    }

    pub(super) fn note_rollback(&self, before: &World, at: usize, world: &mut World) {
        let had = self.machine(before, at).writes;
        let left = self.machine(world, at).writes;
        world.ledger.rolled_back |= bit(at);
        if self.volume(world).marked & !left == 0 && self.scenario.excuses(Window::AfterMark) {
            world.ledger.exposed |= had & !left;
            world.ledger.revived |= left & !had;
        }
    }

    pub(super) fn note_open(&self, world: &mut World) {
        let volume = self.volume(world);
        let as_polled = servers_where(|at| self.machine(world, at).status == world.polls[at]);
        // A reverted process keeps its run, so what it sent before can still change the other logs.
        if self.count(world, Incident::Revert) == 0 {
            world.ledger.rolled_back &= !(volume.members & as_polled);
        }
        world.ledger.exposed &= !volume.marked;
    }

    /// Records a repair that truncated the chosen replica before it learned of the reset. The
    /// replica is then correctly stale, and the operator chooses again.
    pub(super) fn note_overtaken_reset(&self, world: &mut World) {
        let volume = self.volume(world);
        let chosen = self.machine(world, volume.last_open.trailing_zeros() as usize);
        if chosen.epoch < self.reset_epoch(world)
            && volume.marked & !chosen.writes != 0
            && volume.last_open.count_ones() == 1
        {
            world.ledger.rolled_back |= volume.last_open;
        }
    }

    pub(super) fn note_reset(&self, world: &mut World, chosen: usize) {
        let begun = (1 << self.count(world, Incident::Write)) - 1;
        world.ledger.abandoned = begun & !self.volume(world).marked;
        world.ledger.rolled_back &= !bit(chosen);
        world.ledger.are_masters_behind = false;
    }
}
