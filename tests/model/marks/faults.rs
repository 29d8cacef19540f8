//! Crashes, rollbacks and the operator's commands. Each can happen at any moment, also during a repair.

use super::{
    scenario::{Incident, Rule},
    search::{Search, Steps, offer},
    tables::{Input, NO_STATUS, Proposal},
    world::{SERVERS, Snapshot, Step, World, has, servers_where},
};
use crate::world::bit;

/// A reset takes its epoch from the clock, so it skips all that plans can reach.
pub(super) const EPOCHS_PER_RESET: u64 = 40;

impl Search {
    pub(super) fn fault_steps(&mut self, world: &World, steps: &mut Steps) {
        for at in 0..self.scenario.servers {
            if has(world.forgotten, at) {
                offer(steps, Step::Return(at), self.come_back(world, at));
                continue;
            }
            if self.machine(world, at).status != NO_STATUS {
                self.crash(world, at, steps);
                offer(steps, Step::Forget(at), self.forget(world, at));
            }
            for set_aside in (0..self.machine(world, at).set_aside_count).map(Some).chain([None]) {
                offer(steps, Step::Reset { at, set_aside }, self.reset(world, at, set_aside));
            }
        }
        offer(steps, Step::CancelDrain, world.spend(Incident::CancelDrain));
        let next = World { snapshot: None, ..*world };
        match world.snapshot {
            None => self.take_snapshot(world, steps),
            Some(Snapshot::Disk { at, machine }) => {
                offer(
                    steps,
                    Step::RestoreDisk(at.into()),
                    self.restore_disk(&next, at.into(), machine),
                );
            }
            Some(Snapshot::Memory { at, machine }) => {
                offer(
                    steps,
                    Step::RestoreMemory(at.into()),
                    self.restore_memory(&next, at.into(), machine),
                );
            }
            Some(Snapshot::Masters(masters)) => {
                offer(steps, Step::RestoreMasters, self.restore_masters(&next, masters))
            }
        }
    }

    fn crash(&mut self, world: &World, at: usize, steps: &mut Steps) {
        let Some(world) = world.spend(Incident::Crash) else { return };
        for lost_records in 0.. {
            let Some(next) = self.restart(&world, at, world.machines[at], lost_records) else {
                return;
            };
            offer(steps, Step::Crash { at, lost_records }, Some(next));
        }
    }

    /// Begins the server's next run, on the disk of `machine`.
    pub(super) fn restart(
        &mut self,
        world: &World,
        at: usize,
        machine: u32,
        lost_records: usize,
    ) -> Option<World> {
        let run = self.machine(world, at).run + 1;
        let mut next = World { reverted: world.reverted & !bit(at), ..*world };
        next.machines[at] = machine;
        next.drop_messages(|number| self.connection(number).1 == at);
        self.act(&next, at, Input::Restart { run, lost_records })
    }

    fn take_snapshot(&mut self, world: &World, steps: &mut Steps) {
        let with = |snapshot| Some(World { snapshot: Some(snapshot), ..*world });
        for (at, machine) in (0..).zip(world.machines).take(self.scenario.servers) {
            if world.budget.left(Incident::Rollback) > 0 {
                // Drop the in-memory state, so that equal disks are interned as one machine.
                let stop = Input::Restart { run: 0, lost_records: 0 };
                let (machine, _) = self.tables.react(machine, stop, &self.scenario).unwrap();
                offer(steps, Step::CopyDisk(at.into()), with(Snapshot::Disk { at, machine }));
            }
            if world.budget.left(Incident::Revert) > 0 {
                // Connections do not survive a revert.
                let (machine, _) =
                    self.tables.react(machine, Input::DisconnectClients, &self.scenario).unwrap();
                offer(steps, Step::CopyMemory(at.into()), with(Snapshot::Memory { at, machine }));
            }
        }
        if world.budget.left(Incident::MastersRollback) > 0 {
            offer(steps, Step::CopyMasters, with(Snapshot::Masters(world.masters)));
        }
    }

    fn restore_disk(&mut self, world: &World, at: usize, machine: u32) -> Option<World> {
        let mut next = self.restart(&world.spend(Incident::Rollback)?, at, machine, 0)?;
        let is_mere_crash =
            self.restart(world, at, world.machines[at], 0)?.machines == next.machines;
        self.note_rollback(world, at, &mut next);
        (!is_mere_crash).then_some(next)
    }

    /// Reverts a server to a memory snapshot of the same run. The masters refuse the heartbeats of
    /// an earlier run.
    fn restore_memory(&self, world: &World, at: usize, machine: u32) -> Option<World> {
        let mut next = world.spend(Incident::Revert)?;
        next.machines[at] = machine;
        next.reverted |= bit(at);
        next.drop_messages(|number| self.connection(number).1 == at);
        self.note_rollback(world, at, &mut next);
        let is_same_run = self.machine(&next, at).run == self.machine(world, at).run;
        (is_same_run && machine != world.machines[at]).then_some(next)
    }

    fn restore_masters(&self, world: &World, masters: u32) -> Option<World> {
        let next = World { masters, polls: [NO_STATUS; SERVERS], late_report: None, ..*world };
        let mut next = next.spend(Incident::MastersRollback)?;
        next.ledger.are_masters_behind |= self.volume(&next).epoch < self.volume(world).epoch;
        (masters != world.masters).then_some(next)
    }

    /// Forgets a server. The volume is lost if no other server has a replica.
    fn forget(&self, world: &World, at: usize) -> Option<World> {
        let mut next = world.spend(Incident::Forget)?;
        next.forgotten |= bit(at);
        let with_replica = servers_where(|at| self.machine(world, at).status != NO_STATUS);
        next.is_lost |= with_replica & !next.forgotten == 0;
        Some(next)
    }

    fn come_back(&mut self, world: &World, at: usize) -> Option<World> {
        let next = World { forgotten: world.forgotten & !bit(at), ..*world };
        let is_deleted = world.is_lost && !self.scenario.keeps(Rule::LostVolumeIsKept);
        if is_deleted { self.act(&next, at, Input::Trash) } else { Some(next) }
    }

    /// The epoch of the latest reset, or 0.
    pub(super) fn reset_epoch(&self, world: &World) -> u64 {
        self.count(world, Incident::Reset) * EPOCHS_PER_RESET
    }

    fn reset(&mut self, world: &World, at: usize, set_aside: Option<usize>) -> Option<World> {
        let mut next = world.spend(Incident::Reset).filter(|_| self.is_registered(world, at))?;
        if let Some(index) = set_aside {
            next = self.act(&next, at, Input::PutBack(index))?;
        }
        let epoch = self.reset_epoch(&next);
        let status = self.machine(&next, at).status;
        next = self.propose(&next, Proposal::Reset { epoch, at, status })?;
        next.is_lost = false;
        self.note_reset(&mut next, at);
        Some(next)
    }
}
