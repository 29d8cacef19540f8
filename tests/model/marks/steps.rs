//! The steps that servers, the leader and clients take without a fault.

use super::{
    masters::Topology,
    scenario::{Incident, Rule, Window},
    search::{Search, Steps, offer},
    tables::{Input, NO_STATUS, Proposal},
    world::{Step, World, has, servers_where},
};
use crate::world::bit;

impl Search {
    /// Adds the steps that are certain to happen eventually. A volume must recover by these alone.
    pub(super) fn certain_steps(&mut self, world: &World, steps: &mut Steps) {
        for (slot, number) in world.messages().iter().enumerate() {
            offer(steps, Step::Deliver(*number), self.deliver(world, slot));
        }
        for at in (0..self.scenario.servers).filter(|at| !has(world.forgotten, *at)) {
            if self.scenario.has_slow_syncs {
                offer(steps, Step::Sync(at), self.act_observed(world, at, Input::Sync));
            }
            if has(world.reverted, at) {
                offer(steps, Step::NoticeRevert(at), self.notice_revert(world, at));
            }
            if !self.is_registered(world, at) {
                let mut next = *world;
                next.runs[at] = self.machine(world, at).run;
                offer(steps, Step::Register(at), Some(next));
            } else if !world.is_lost {
                offer(steps, Step::Poll(at), self.poll(world, at));
                offer(steps, Step::RemoveSurplus(at), self.remove_surplus(world, at));
            }
        }
        self.plan(world, world.forgotten, false, steps);
    }

    /// Adds the timeouts: a primary with uncommitted writes requests a new epoch, and a joiner
    /// repeats its request when it is polled.
    pub(super) fn timeouts(&mut self, world: &World, steps: &mut Steps) {
        for at in 0..self.scenario.servers {
            let machine = self.machine(world, at);
            if machine.is_primary && !machine.is_stuck && machine.committed != machine.writes {
                offer(steps, Step::TimeOut(at), self.act(world, at, Input::NoteStuck));
            } else if !has(world.forgotten, at) && !world.is_lost && !self.has_messages(world, at) {
                let next = self.act(world, at, Input::Configure { masters: world.masters });
                let next = next.map(|next| self.settle(next));
                offer(steps, Step::TimeOut(at), next.filter(|next| self.has_messages(next, at)));
            }
        }
    }

    fn has_messages(&self, world: &World, to: usize) -> bool {
        world.messages().iter().any(|number| self.connection(*number).1 == to)
    }

    /// The steps that may never happen.
    pub(super) fn possible_steps(&mut self, world: &World, steps: &mut Steps) {
        for at in 0..self.scenario.servers {
            offer(steps, Step::Write(at), self.write(world, at));
            offer(
                steps,
                Step::Checkpoint(at),
                self.maintain(world, at, Incident::Checkpoint, Input::Checkpoint),
            );
            offer(
                steps,
                Step::Vacuum(at),
                self.maintain(world, at, Incident::Vacuum, Input::Vacuum),
            );
            if self.is_registered(world, at) && !has(world.forgotten, at) && !world.is_lost {
                self.heartbeat(world, at, steps);
            }
        }
        if let Some(commit) = world.late_report {
            let next = World { late_report: None, ..*world };
            offer(steps, Step::DeliverReport, self.propose(&next, Proposal::Raise { commit }));
        }
        let named = self.volume(world).named & !world.forgotten;
        let sets = (0..bit(self.scenario.servers)).filter(|set| world.forgotten & !set == 0);
        for unreachable in sets {
            let mut outages = 0..(unreachable & named).count_ones();
            if let Some(next) = outages.try_fold(*world, |next, _| next.spend(Incident::Outage)) {
                self.plan(&next, unreachable, false, steps);
                self.plan(&next, unreachable, true, steps);
            }
        }
    }

    pub(super) fn is_registered(&self, world: &World, at: usize) -> bool {
        world.runs[at] == self.machine(world, at).run
    }

    fn write(&mut self, world: &World, at: usize) -> Option<World> {
        let machine = self.machine(world, at);
        let is_excused = has(world.reverted, at) && self.scenario.excuses(Window::RevertedWrites);
        if !machine.is_primary || machine.is_stuck || is_excused {
            return None;
        }
        let write = u8::try_from(self.count(world, Incident::Write)).unwrap();
        let mut next = world.spend(Incident::Write)?;
        if machine.epoch < self.reset_epoch(world) {
            next.ledger.abandoned |= 1 << write;
        }
        self.act_observed(&next, at, Input::Write(write))
    }

    fn maintain(
        &mut self,
        world: &World,
        at: usize,
        incident: Incident,
        input: Input,
    ) -> Option<World> {
        self.act(&world.spend(incident)?, at, input).filter(|next| next.machines != world.machines)
    }

    /// A heartbeat reports a commit. The response to a run's first heartbeat carries the mark.
    fn heartbeat(&mut self, world: &World, at: usize, steps: &mut Steps) {
        let machine = self.machine(world, at);
        // An idle replica can get the mark with the next poll instead, to the same effect.
        if machine.awaits_mark && (machine.serves_reads || self.has_messages(world, at)) {
            let input = Input::Learn { masters: world.masters };
            offer(steps, Step::LearnMark(at), self.act(world, at, input));
        }
        // The masters ignore a heartbeat whose number they have seen.
        let Some(commit) = machine.commit.filter(|_| !has(world.reverted, at)) else { return };
        let Some(raised) = self.propose(world, Proposal::Raise { commit }) else { return };
        offer(steps, Step::RaiseMark(at), Some(raised));
        let delayed = World { late_report: Some(commit), ..*world };
        offer(steps, Step::DelayReport(at), delayed.spend(Incident::LateReport));
    }

    /// The leader sends the mark and the configuration. `None` if neither side learns of a change.
    pub(super) fn poll(&mut self, world: &World, at: usize) -> Option<World> {
        let mut next = self.act(world, at, Input::Configure { masters: world.masters })?;
        let status = self.machine(&next, at).status;
        next.polls[at] = status;
        (status != world.polls[at] || status != self.machine(world, at).status).then_some(next)
    }

    fn notice_revert(&mut self, world: &World, at: usize) -> Option<World> {
        if self.scenario.keeps(Rule::RevertEndsRun) {
            return self.restart(world, at, world.machines[at], 0);
        }
        let next = World { reverted: world.reverted & !bit(at), ..*world };
        self.act(&next, at, Input::Learn { masters: world.masters })
    }

    /// Removes a surplus replica. The order may be based on reports that a member sent before it
    /// was rolled back.
    fn remove_surplus(&mut self, world: &World, at: usize) -> Option<World> {
        let volume = self.volume(world);
        let current = servers_where(|at| {
            self.tables.status(world.polls[at]).is_some_and(|it| it.report.epoch.0 == volume.epoch)
        });
        let is_due = volume.is_writable && (volume.members | bit(at)) & !current == 0;
        if !is_due || has(volume.members, at) {
            return None;
        }
        let member = world.machines[volume.members.trailing_zeros() as usize];
        let must_be_contained = self.must_be_contained(world, at);
        let input = Input::RemoveSurplus { masters: world.masters, member, must_be_contained };
        let mut next = self.act(world, at, input)?;
        next.polls[at] = NO_STATUS;
        Some(next)
    }

    fn topology(&self, world: &World, unreachable: u8, waits: bool) -> Topology {
        let with_replica = servers_where(|at| {
            if self.is_registered(world, at) {
                self.machine(world, at).status != NO_STATUS
            } else {
                world.polls[at] != NO_STATUS
            }
        });
        let stuck = servers_where(|at| {
            let machine = self.machine(world, at);
            machine.is_stuck && machine.epoch == self.volume(world).epoch
        });
        let is_stuck = stuck & !unreachable != 0;
        let is_draining = self.is_draining(world);
        Topology { runs: world.runs, unreachable, with_replica, is_stuck, is_draining, waits }
    }

    fn plan(&mut self, world: &World, unreachable: u8, waits: bool, steps: &mut Steps) {
        if world.is_lost {
            return;
        }
        let topology = self.topology(world, unreachable, waits);
        let planned = self.propose(world, Proposal::Plan { topology, polls: world.polls });
        let Some(mut next) = planned else { return };
        // Do not spend an outage that changes no plan.
        let is_offered = steps.iter().any(|other| {
            other.state.masters == next.masters
                && other.state.budget.left(Incident::Outage) >= next.budget.left(Incident::Outage)
        });
        if is_offered {
            return;
        }
        let volume = self.volume(&next);
        if volume.open_epoch == volume.epoch && !self.volume(world).is_writable {
            self.note_open(&mut next);
        }
        offer(steps, Step::Plan { masters: next.masters, unreachable }, Some(next));
    }
}
