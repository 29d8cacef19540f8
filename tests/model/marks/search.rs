//! A scenario as a model to explore: its first state, and what follows at once from each step.

use std::hash::{Hash, Hasher};

use dulse_shared::wire::VolumeState;
use dulse_volume::replica::MessageBody;

use super::{
    machine::Machine,
    masters::Masters,
    scenario::{Incident, Rule, Scenario},
    tables::{Input, MachineFacts, Proposal, Tables, VolumeFacts},
    world::{SERVERS, Step, World, has},
};
use crate::{
    explore::{Model, Next},
    intern::Fold,
    tables::{InFlight, Out, index_of},
};

pub(super) type Steps = Vec<Next<World, Step>>;

/// Adds a step, if it is possible.
pub(super) fn offer(steps: &mut Steps, step: Step, next: Option<World>) {
    steps.extend(next.map(|state| Next { step, state, breaks: None }));
}

pub(super) struct Search {
    pub(super) scenario: Scenario,
    pub(super) tables: Tables,
}

impl Search {
    pub(super) fn new(scenario: Scenario) -> Self {
        Self { scenario, tables: Tables::default() }
    }

    pub(super) fn machine(&self, world: &World, at: usize) -> MachineFacts {
        self.tables.machine_facts[world.machines[at] as usize]
    }

    pub(super) fn volume(&self, world: &World) -> VolumeFacts {
        self.tables.volume_facts[world.masters as usize]
    }

    /// How often the incident has happened.
    pub(super) fn count(&self, world: &World, incident: Incident) -> u64 {
        self.scenario.budget.left(incident) - world.budget.left(incident)
    }

    /// Whether the first server is being drained.
    pub(super) fn is_draining(&self, world: &World) -> bool {
        self.scenario.drains && self.count(world, Incident::CancelDrain).is_multiple_of(2)
    }

    /// Whether a surplus replica on server `at` goes to the trash only if the member has every record.
    pub(super) fn must_be_contained(&self, world: &World, at: usize) -> bool {
        let is_source = at == 0 && self.is_draining(world);
        self.scenario.members == 1 && !(is_source && self.scenario.keeps(Rule::SourceMayHaveTail))
    }

    pub(super) fn act(&mut self, world: &World, at: usize, input: Input) -> Option<World> {
        let (machine, outs) = self.tables.react(world.machines[at], input, &self.scenario)?;
        let mut next = *world;
        next.machines[at] = machine;
        for out in outs.iter() {
            match *out {
                Out::Send(number) => {
                    let is_ahead = |other: &u16| self.connection(*other) <= self.connection(number);
                    next.insert_message(next.messages().partition_point(is_ahead), number);
                }
                Out::Response(write) => next.ledger.acknowledged |= 1 << write,
                Out::Copy(from) => {
                    let source = next.machines[usize::from(from)];
                    let copied = self.act(&next, at, Input::Transfer { source });
                    next = copied.or_else(|| self.act(&next, at, Input::NoteStuck))?;
                }
            }
        }
        Some(next)
    }

    /// Applies an input to a machine. A leader that knew the replica's status learns the new one at
    /// once, because a late poll affects its plans in the same way as a late input.
    pub(super) fn act_observed(&mut self, world: &World, at: usize, input: Input) -> Option<World> {
        let mut next = self.act(world, at, input)?;
        if world.polls[at] == self.machine(world, at).status {
            next.polls[at] = self.machine(&next, at).status;
        }
        Some(next)
    }

    pub(super) fn propose(&mut self, world: &World, proposal: Proposal) -> Option<World> {
        let masters = self.tables.decide(world.masters, proposal, &self.scenario)?;
        Some(World { masters, ..*world })
    }

    /// The sender and the receiver of a message.
    pub(super) fn connection(&self, number: u16) -> (usize, usize) {
        let InFlight { from, to, .. } = *self.tables.message(number);
        (from.into(), to.into())
    }

    /// Delivers a message, unless an earlier one on its connection is pending or the receiver has
    /// not accepted its epoch.
    pub(super) fn deliver(&mut self, world: &World, slot: usize) -> Option<World> {
        let number = world.net[slot];
        let (from, to) = self.connection(number);
        let is_first = slot == 0 || self.connection(world.net[slot - 1]) != (from, to);
        let is_due = self.tables.message(number).message.epoch.0 == self.machine(world, to).epoch;
        if !is_first || !is_due || has(world.forgotten, to) {
            return None;
        }
        let mut next = *world;
        next.remove_message(slot);
        self.act_observed(&next, to, Input::Deliver(number))
    }

    /// Drops the messages of past epochs, and takes the harmless steps at once. This keeps the search small.
    pub(super) fn settle(&mut self, mut world: World) -> World {
        let epochs: [u64; SERVERS] = std::array::from_fn(|at| self.machine(&world, at).epoch);
        world.drop_messages(|number| {
            let InFlight { to, message, .. } = self.tables.message(number);
            message.epoch.0 < epochs[usize::from(*to)]
        });
        let next = self.harmless_delivery(&world).or_else(|| self.harmless_poll(&world));
        next.map_or(world, |next| self.settle(next))
    }

    /// Delivers a message that changes no replica. A joiner may still act on a divergence point once it has the mark.
    fn harmless_delivery(&mut self, world: &World) -> Option<World> {
        (0..world.messages().len()).find_map(|slot| {
            let body = &self.tables.message(world.net[slot]).message.word;
            if matches!(body, MessageBody::Parted { .. }) {
                return None;
            }
            self.deliver(world, slot).filter(|next| next.machines == world.machines)
        })
    }

    /// Polls again a replica that has no role in its own epoch and is not a member of the new one.
    fn harmless_poll(&mut self, world: &World) -> Option<World> {
        let volume = self.volume(world);
        let at = (0..self.scenario.servers).find(|at| {
            let machine = self.machine(world, *at);
            machine.is_outside
                && machine.epoch < volume.epoch
                && machine.status == world.polls[*at]
                && !has(volume.members | world.forgotten, *at)
        });
        self.poll(world, at.filter(|_| !world.is_lost)?)
    }

    fn describe_epoch(&self, masters: u32) -> String {
        let Masters { config, mark, .. } = self.tables.masters.value(masters);
        let kind = match config.state {
            VolumeState::Repairing { target } => format!("Repair {} from", index_of(target)),
            _ if self.tables.volume_facts[masters as usize].open_epoch == config.epoch.0 => {
                "Open".to_owned()
            }
            _ => "Seal".to_owned(),
        };
        let members: Vec<u8> = config.members.iter().map(|it| index_of(it.server)).collect();
        format!(
            "{kind} {members:?} in epoch {}, mark at {}",
            config.epoch.0, mark.position.tip.end.0
        )
    }
}

impl Model for Search {
    type State = World;
    type Step = Step;

    fn start(&mut self) -> World {
        let masters = Masters::new(&self.scenario);
        let mut world =
            World { runs: [1; SERVERS], budget: self.scenario.budget, ..World::default() };
        for at in 0..SERVERS {
            let machine = Machine::new(at, &masters, &self.scenario);
            world.machines[at] = self.tables.number_machine(machine, &self.scenario);
            world.polls[at] = self.machine(&world, at).status;
        }
        World { masters: self.tables.number_masters(masters), ..world }
    }

    fn fingerprint(&self, world: &World) -> u64 {
        let mut hasher = Fold::default();
        world.hash(&mut hasher);
        hasher.finish()
    }

    fn steps(&mut self, world: &World, steps: &mut Steps) {
        self.certain_steps(world, steps);
        if steps.is_empty() {
            self.timeouts(world, steps);
        }
        if steps.is_empty() {
            offer(steps, Step::Rest, Some(*world));
        }
        self.possible_steps(world, steps);
        self.fault_steps(world, steps);
        for next in steps {
            next.state = self.settle(next.state);
            self.note_overtaken_reset(&mut next.state);
            next.breaks = self.broken_promise(world, next.step, &next.state);
        }
    }

    fn describe(&self, step: &Step) -> String {
        match *step {
            Step::Deliver(number) => {
                let InFlight { from, to, message, records } = self.tables.message(number);
                let body = match &message.word {
                    MessageBody::Batch { committed, .. } => {
                        format!("writes {records:?}, commit index {}", committed.0)
                    }
                    MessageBody::Parted { at, .. } => format!("diverged at {at:?}"),
                    other => format!("{other:?}"),
                };
                format!("Deliver from {from} to {to} in epoch {}: {body}", message.epoch.0)
            }
            Step::Plan { masters, unreachable } => {
                format!("{}, unreachable {unreachable:#b}", self.describe_epoch(masters))
            }
            other => other.to_string(),
        }
    }
}
