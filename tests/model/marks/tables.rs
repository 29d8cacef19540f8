//! Interns the values that states refer to, and memoizes the product's code on them.

use std::rc::Rc;

use dulse_shared::wire::{Epoch, Incarnation, Member, VolumeState};
use dulse_volume::replica::{Disposal, Event, Message, MessageBody, Reads, Segment};

use super::{
    machine::{Commit, Machine, Status},
    masters::{Masters, Topology},
    scenario::Scenario,
    world::{SERVERS, servers_where},
};
use crate::{
    intern::{FastMap, Interner},
    server::{Output, Server},
    tables::{InFlight, Out, index_of, server_id},
};

/// The number of the status of a server without a replica, or of one that was never polled.
pub(super) const NO_STATUS: u32 = 0;

/// An input to a machine.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Input {
    Write(u8),
    Sync,
    Deliver(u16),
    Learn { masters: u32 },
    Configure { masters: u32 },
    Transfer { source: u32 },
    RemoveSurplus { masters: u32, member: u32, must_be_contained: bool },
    Trash,
    NoteStuck,
    DisconnectClients,
    Checkpoint,
    Vacuum,
    Restart { run: u8, lost_records: usize },
    PutBack(usize),
}

/// An input to the masters.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Proposal {
    Plan { topology: Topology, polls: [u32; SERVERS] },
    Raise { commit: u32 },
    Reset { epoch: u64, at: usize, status: u32 },
}

/// The cached properties of a machine that the search reads in every state.
#[derive(Clone, Copy, Debug)]
pub(super) struct MachineFacts {
    pub(super) run: u8,
    /// The replica's epoch, or 0 without a replica.
    pub(super) epoch: u64,
    pub(super) status: u32,
    pub(super) commit: Option<u32>,
    pub(super) is_primary: bool,
    pub(super) is_outside: bool,
    pub(super) is_stuck: bool,
    pub(super) is_stale: bool,
    pub(super) awaits_mark: bool,
    pub(super) serves_reads: bool,
    /// Bit sets of writes: in the replica, committed there, and in any of the machine's files.
    pub(super) writes: u8,
    pub(super) committed: u8,
    pub(super) kept: u8,
    pub(super) set_aside_count: usize,
}

/// The cached properties of the masters' state that the search reads in every state.
#[derive(Clone, Copy, Debug)]
pub(super) struct VolumeFacts {
    pub(super) epoch: u64,
    pub(super) open_epoch: u64,
    pub(super) is_writable: bool,
    pub(super) marked: u8,
    /// Sets of servers: the members, those with the repair target, and the members of the last open epoch.
    pub(super) members: u8,
    pub(super) named: u8,
    pub(super) last_open: u8,
}

/// The machine after an input, and its outputs.
type Reaction = (u32, Rc<[Out]>);

#[derive(Default)]
pub(super) struct Tables {
    machines: Interner<Machine>,
    pub(super) masters: Interner<Masters>,
    statuses: Interner<Status>,
    commits: Interner<Commit>,
    messages: Interner<InFlight>,
    pub(super) machine_facts: Vec<MachineFacts>,
    pub(super) volume_facts: Vec<VolumeFacts>,
    reactions: FastMap<(u32, Input), Option<Reaction>>,
    decisions: FastMap<(u32, Proposal), Option<u32>>,
}

impl Tables {
    pub(super) fn message(&self, number: u16) -> &InFlight {
        self.messages.value(u32::from(number) - 1)
    }

    pub(super) fn status(&self, number: u32) -> Option<Status> {
        number.checked_sub(1).map(|number| *self.statuses.value(number))
    }

    pub(super) fn number_machine(&mut self, machine: Machine, scenario: &Scenario) -> u32 {
        let number = self.machines.number(machine);
        if number as usize == self.machine_facts.len() {
            let machine = self.machines.value(number);
            let replica = machine.replica.as_ref();
            let is = |test: fn(&Server) -> bool| replica.is_some_and(test);
            let writes = replica.map_or(0, |it| it.disk.writes());
            self.machine_facts.push(MachineFacts {
                run: u8::try_from(machine.me.run.0).unwrap(),
                epoch: replica.map_or(0, |it| it.accepted.epoch.0),
                status: machine.status().map_or(NO_STATUS, |it| self.statuses.number(it) + 1),
                commit: machine.commit(scenario).map(|it| self.commits.number(it)),
                is_primary: is(|it| it.core.is_primary()),
                is_outside: is(Server::is_outside),
                is_stuck: machine.stuck_in.is_some()
                    && !is(|it| matches!(it.accepted.state, VolumeState::ReadOnly { .. })),
                is_stale: is(|it| it.core.is_stale()),
                awaits_mark: is(|it| it.disk.standing.is_some() && it.core.mark().is_none()),
                serves_reads: is(|it| it.core.reads(true) != Reads::Refused),
                writes,
                committed: replica.map_or(0, |it| it.disk.writes_before(it.core.committed())),
                kept: machine.set_aside.iter().fold(writes, |set, disk| set | disk.writes()),
                set_aside_count: machine.set_aside.len(),
            });
        }
        number
    }

    pub(super) fn number_masters(&mut self, masters: Masters) -> u32 {
        let number = self.masters.number(masters);
        if number as usize == self.volume_facts.len() {
            let Masters { config, marked, .. } = self.masters.value(number);
            let set = |members: &[Member]| members.iter().map(|it| 1 << index_of(it.server)).sum();
            let last = config.last_writable.as_ref().unwrap();
            self.volume_facts.push(VolumeFacts {
                epoch: config.epoch.0,
                open_epoch: last.epoch.0,
                is_writable: config.state == VolumeState::Writable,
                marked: *marked,
                members: set(&config.members),
                named: servers_where(|at| config.names(server_id(at))),
                last_open: set(&last.members),
            });
        }
        number
    }

    /// Applies an input to a machine. `None` if the input is not possible.
    pub(super) fn react(
        &mut self,
        machine: u32,
        input: Input,
        scenario: &Scenario,
    ) -> Option<Reaction> {
        if let Some(reaction) = self.reactions.get(&(machine, input)) {
            return reaction.clone();
        }
        let mut changed = self.machines.value(machine).clone();
        let reaction = self.apply(&mut changed, input, scenario).map(|mut outputs| {
            if !scenario.has_slow_syncs {
                outputs.extend(changed.replica.as_mut().and_then(Server::sync).unwrap_or_default());
            }
            let from = index_of(changed.me.server);
            let outs = outputs
                .into_iter()
                .flat_map(split_batch)
                .map(|output| Out::of(from, output, &mut self.messages))
                .collect();
            (self.number_machine(changed, scenario), outs)
        });
        self.reactions.insert((machine, input), reaction.clone());
        reaction
    }

    fn apply(
        &self,
        machine: &mut Machine,
        input: Input,
        scenario: &Scenario,
    ) -> Option<Vec<Output>> {
        let mark = |masters| self.masters.value(masters).volume_mark();
        match input {
            Input::Write(write) => return machine.replica.as_mut()?.write(write, None),
            Input::Sync => return machine.replica.as_mut()?.sync(),
            Input::Deliver(number) => {
                let InFlight { from, message, records, .. } = self.message(number).clone();
                let event = Event::Received { from: server_id(from.into()), message };
                return Some(machine.replica.as_mut()?.step(event, &records, None));
            }
            Input::Configure { masters } => {
                return machine.configure(self.masters.value(masters), scenario);
            }
            Input::Transfer { source } => {
                return machine.transfer(self.machines.value(source), scenario);
            }
            Input::Learn { masters } => machine.learn(mark(masters)),
            Input::RemoveSurplus { masters, member, must_be_contained } => {
                let member = self.machines.value(member);
                machine.remove_surplus(mark(masters), member, must_be_contained, scenario)?;
            }
            Input::Trash => machine.dispose(Disposal::Trash),
            Input::NoteStuck => machine.note_stuck(),
            Input::DisconnectClients => machine.disconnect_clients(),
            Input::Checkpoint => machine.replica.as_mut()?.fence(),
            Input::Vacuum => machine.vacuum()?,
            Input::Restart { run, lost_records } => {
                machine.restart(Incarnation(run.into()), lost_records)?
            }
            Input::PutBack(index) => machine.put_back(index),
        }
        Some(Vec::new())
    }

    /// Applies a proposal to the masters. `None` if it changes nothing.
    pub(super) fn decide(
        &mut self,
        masters: u32,
        proposal: Proposal,
        scenario: &Scenario,
    ) -> Option<u32> {
        if let Some(decision) = self.decisions.get(&(masters, proposal)) {
            return *decision;
        }
        let before = self.masters.value(masters);
        let after = match proposal {
            Proposal::Plan { topology, polls } => {
                before.plan(topology, &polls.map(|poll| self.status(poll)), scenario)
            }
            Proposal::Raise { commit } => before.raise(*self.commits.value(commit), scenario),
            Proposal::Reset { epoch, at, status } => {
                self.status(status).map(|chosen| before.reset(Epoch(epoch), at, chosen, scenario))
            }
        };
        let decision = after.map(|after| self.number_masters(after));
        self.decisions.insert((masters, proposal), decision);
        decision
    }
}

/// Sends each record by itself, so that a repair can stop halfway.
fn split_batch(output: Output) -> Vec<Output> {
    let Output::Send(to, message, records) = &output else { return vec![output] };
    let MessageBody::Batch { run: whole @ Segment { count: 2.., .. }, committed } = message.word
    else {
        return vec![output];
    };
    let single = |(offset, record): (u64, &u8)| {
        let run = Segment { first: whole.first.after(offset), count: 1, ..whole };
        let word = MessageBody::Batch { run, committed };
        Output::Send(*to, Message { epoch: message.epoch, word }, vec![*record])
    };
    (0..).zip(records).map(single).collect()
}
