//! One state of the model: servers, messages in flight, the leader's knowledge and the clients'
//! history. Also applies the immediate consequences of each step.

use std::fmt;

use dulse_shared::wire::VolumeState;
use dulse_volume::replica::MessageBody;

use crate::{
    explore::{Model, Next},
    intern::fold,
    monitor::Monitor,
    scenario::{Faults, NEEDLES, Scenario, Write},
    server::Server,
    tables::{InFlight, Out, SERVERS, Stimulus, Tables, first_config, index_of, server_id},
};

/// The maximum number of messages in flight.
const NET: usize = 16;
/// The violation that is reported if an acknowledgement is not linearizable.
const RESPONSE: &str = "an acknowledged write cannot be explained";

/// One state of the model, as indexes into [`Tables`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct World {
    pub(crate) servers: [u32; SERVERS],
    pub(crate) config: u32,
    /// The leader's latest report from each server, or 0 for none.
    pub(crate) reports: [u16; SERVERS],
    pub(crate) monitor: u32,
    /// The messages in flight, ordered by sender and receiver and then by time. Free slots are 0.
    pub(crate) net: [u16; NET],
    /// Writes that were sent, and those that were forwarded twice.
    pub(crate) started: u8,
    pub(crate) repeated: u8,
    /// Servers that hold a lease.
    pub(crate) leases: u8,
    /// Nonzero while servers that accepted this epoch may still serve reads, under an earlier
    /// leader or without one.
    pub(crate) old_epoch: u8,
    /// Servers whose directory was rolled back, and that have not been repaired since.
    pub(crate) put_back: u8,
    /// Whether a connection broke in this epoch.
    pub(crate) is_stuck: bool,
    /// Whether the first server's replica is still to be moved.
    pub(crate) is_leaving: bool,
    /// Whether this leader has heard that the staged copy is ready.
    pub(crate) is_ready: bool,
    /// The remaining fault budget.
    pub(crate) left: Faults,
}

/// A step between two states.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Label {
    Write(u8, usize),
    Deliver(u16),
    Lose(u16),
    Server(&'static str, usize),
    Crash(usize, usize),
    Plan(u32, u8),
    Leader(&'static str),
    Read(usize, usize, Option<u8>),
    End,
}

/// A search with its tables.
pub(crate) struct Search {
    pub(crate) tables: Tables,
}

pub(crate) type Steps = Vec<Next<World, Label>>;

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Write(write, at) => write!(f, "a client sends write {write} to server {at}"),
            Self::Server(what, at) => write!(f, "server {at} {what}"),
            Self::Crash(at, left) => write!(f, "server {at} is restarted, way {left}"),
            Self::Read(at, needle, found) => write!(f, "server {at}: needle {needle} is {found:?}"),
            Self::Leader(what) => f.write_str(what),
            Self::End => f.write_str("nothing more happens"),
            Self::Deliver(_) | Self::Lose(_) | Self::Plan(..) => write!(f, "{self:?}"),
        }
    }
}

/// The bit set of one server or write.
pub(crate) const fn bit(number: usize) -> u8 {
    1 << number
}

impl World {
    /// The first message of each connection. Only these can be delivered, because connections keep
    /// order.
    pub(crate) fn first_messages(&self, tables: &Tables) -> impl Iterator<Item = u16> + use<> {
        let mut first = [0; NET];
        let mut last = (u8::MAX, u8::MAX);
        for (slot, number) in first.iter_mut().zip(self.net).take_while(|(_, number)| *number != 0)
        {
            let InFlight { from, to, .. } = *tables.message(number);
            if (from, to) != last {
                *slot = number;
            }
            last = (from, to);
        }
        first.into_iter().filter(|number| *number != 0)
    }

    /// Removes a message that was delivered or lost. An equal message may remain.
    pub(crate) fn taking(mut self, tables: &Tables, number: u16) -> Self {
        let at = self.net.iter().position(|other| *other == number);
        self.net[at.unwrap()] = 0;
        self.order(tables);
        self
    }

    /// Removes the messages for which `is_gone` is true.
    pub(crate) fn without(mut self, tables: &Tables, is_gone: impl Fn(&InFlight) -> bool) -> Self {
        let mut is_changed = false;
        for slot in self.net.iter_mut().filter(|slot| **slot != 0) {
            if is_gone(tables.message(*slot)) {
                *slot = 0;
                is_changed = true;
            }
        }
        if is_changed {
            self.order(tables);
        }
        self
    }

    fn send(&mut self, message: u16, tables: &Tables) {
        assert_eq!(self.net[NET - 1], 0, "more messages than there is room for");
        self.net[NET - 1] = message;
        self.order(tables);
    }

    /// The sort is stable: messages between two servers keep their order.
    fn order(&mut self, tables: &Tables) {
        self.net.sort_by_key(|number| match number {
            0 => (u8::MAX, u8::MAX),
            number => (tables.message(*number).from, tables.message(*number).to),
        });
    }
}

impl Search {
    pub(crate) fn new(scenario: Scenario) -> Self {
        Self { tables: Tables::new(scenario) }
    }

    pub(crate) const fn scenario(&self) -> &Scenario {
        &self.tables.scenario
    }

    /// Applies a stimulus and its immediate consequences. Returns the new state, and whether the
    /// history is still linearizable.
    fn act(&mut self, world: &World, at: usize, stimulus: Stimulus) -> Option<(World, bool)> {
        let done = self.tables.act(world.servers[at], stimulus)?;
        let mut next = *world;
        next.servers[at] = done.server;
        let mut can_be = true;
        for out in done.outs.iter() {
            match out {
                Out::Send(message) => next.send(*message, &self.tables),
                Out::Response(write) => match self.tables.response(next.monitor, *write) {
                    Some(monitor) => next.monitor = monitor,
                    None => can_be = false,
                },
                Out::Copy(from) => {
                    let copy = Stimulus::Copy(next.servers[usize::from(*from)]);
                    next = self.act(&next, at, copy).map_or(next, |(copied, _)| copied);
                }
            }
        }
        let facts = self.tables.facts(next.servers[at]);
        // The leader learns of a restart when the server requests the configuration, and grants a
        // lease to a server that has accepted the newest one.
        let is_known = self.tables.run_of(next.reports[at]) == facts.run;
        if is_known || matches!(stimulus, Stimulus::Configure(_)) {
            next.reports[at] = facts.report;
            if facts.epoch == self.tables.epoch(next.config) {
                next.leases |= bit(at);
            }
        }
        Some((next, can_be))
    }

    /// Adds the step that applies a stimulus to a server, if it is possible.
    pub(crate) fn step(
        &mut self,
        found: &mut Steps,
        world: &World,
        step: Label,
        at: usize,
        stimulus: Stimulus,
    ) {
        if let Some((next, can_be)) = self.act(world, at, stimulus) {
            self.push(found, step, next, (!can_be).then_some(RESPONSE));
        }
    }

    /// Adds a step, after dropping messages of past epochs and taking all harmless steps.
    pub(crate) fn push(
        &mut self,
        found: &mut Steps,
        step: Label,
        mut state: World,
        mut breaks: Option<&'static str>,
    ) {
        for at in 0..self.scenario().servers() {
            let epoch = self.tables.facts(state.servers[at]).epoch;
            let is_void = |message: &InFlight| {
                usize::from(message.to) == at && message.message.epoch.0 < epoch
            };
            state = state.without(&self.tables, is_void);
        }
        while let Some((at, stimulus)) = self.harmless(&mut state) {
            if let Stimulus::Deliver(number) = stimulus {
                state = state.taking(&self.tables, number);
            }
            let (next, can_be) = self.act(&state, at, stimulus).unwrap();
            state = next;
            breaks = breaks.or((!can_be).then_some(RESPONSE));
        }
        found.push(Next { step, state, breaks });
    }

    /// Finds a step that can be taken at once, which keeps the search small. Such a step is
    /// unobservable, or only allows more reads.
    fn harmless(&mut self, world: &mut World) -> Option<(usize, Stimulus)> {
        let config = world.config;
        let servers = 0..self.scenario().servers();
        if world.left.crashes == 0 && world.left.put_backs == 0 {
            for at in servers.clone() {
                world.servers[at] = self.tables.without_disk(world.servers[at]);
                // A slow sync is equivalent to a delayed message.
                if self.tables.act(world.servers[at], Stimulus::Sync).is_some() {
                    return Some((at, Stimulus::Sync));
                }
            }
        }
        if self.scenario().weakened.is_some() {
            return None;
        }
        for at in servers {
            let facts = self.tables.facts(world.servers[at]);
            let is_known = self.tables.run_of(world.reports[at]) == facts.run;
            if is_known && facts.is_outside && facts.epoch < self.tables.epoch(config) {
                return Some((at, Stimulus::Configure(config)));
            }
        }
        world.first_messages(&self.tables).find_map(|number| {
            let InFlight { to, message, .. } = self.tables.message(number);
            let at = usize::from(*to);
            let facts = self.tables.facts_of(world.servers[at]);
            let is_harmless = match &message.word {
                MessageBody::Batch { run, .. } => run.count == 0,
                MessageBody::Follow { .. } => true,
                MessageBody::Stored { .. } => !facts.is_primary,
                MessageBody::Parted { .. } => false,
            };
            let is_there = facts.epoch == message.epoch.0;
            (is_there && is_harmless).then_some((at, Stimulus::Deliver(number)))
        })
    }

    /// Whether the volume is writable and every write is committed, as required in a final state.
    fn is_well(&self, world: &World) -> bool {
        let config = self.tables.configs.value(world.config);
        let mut last = config.last_writable.iter().flat_map(|last| &last.members);
        if last.all(|member| world.put_back & bit(index_of(member.server).into()) != 0) {
            // Not guaranteed: the only remaining replica is outdated.
            return true;
        }
        let is_settled = |at: usize| {
            let server = self.tables.servers.value(world.servers[at]);
            !config.members.contains(&server.me) || server.core.committed() == server.core.log().end
        };
        config.state == VolumeState::Writable && (0..self.scenario().servers()).all(is_settled)
    }
}

impl Model for Search {
    type State = World;
    type Step = Label;

    fn start(&mut self) -> World {
        let config = first_config(self.scenario().members);
        let scenario = self.scenario().clone();
        let mut servers = [0; SERVERS];
        let mut reports = [0; SERVERS];
        for (at, number) in servers.iter_mut().enumerate() {
            *number = self.tables.servers.number(Server::new(server_id(at), &config));
            if at < scenario.members {
                reports[at] = self.tables.facts(*number).report;
            }
        }
        let monitors: [Monitor; NEEDLES] = std::array::from_fn(|needle| {
            let writes = scenario.writes.iter().enumerate();
            let deletes = writes.filter(|(_, write)| **write == Write::Delete(needle));
            Monitor::new(true, deletes.fold(0, |set, (write, _)| set | bit(write)))
        });
        World {
            servers,
            config: self.tables.configs.number(config),
            reports,
            monitor: self.tables.monitors.number(monitors),
            net: [0; NET],
            started: 0,
            repeated: 0,
            leases: bit(scenario.members) - 1,
            old_epoch: 0,
            put_back: 0,
            is_stuck: false,
            is_leaving: scenario.moves,
            is_ready: false,
            left: scenario.faults,
        }
    }

    fn fingerprint(&self, world: &World) -> u64 {
        let Faults { crashes, put_backs, seals, compactions, leaders, losses, cancellations } =
            world.left;
        let small = [
            world.started | world.repeated << 4,
            world.leases,
            world.old_epoch,
            world.put_back | u8::from(world.is_stuck) << 7,
            crashes | put_backs << 4,
            seals | compactions << 4,
            leaders | losses << 4,
            cancellations | u8::from(world.is_leaving) << 4 | u8::from(world.is_ready) << 5,
        ];
        let pair = |high: u32, low: u32| u64::from(high) << 32 | u64::from(low);
        let shorts = |words: &[u16]| words.iter().fold(0, |all, word| all << 16 | u64::from(*word));
        let words = [
            u64::from_le_bytes(small),
            pair(world.servers[0], world.servers[1]),
            pair(world.servers[2], world.servers[3]),
            pair(world.config, world.monitor),
            shorts(&world.reports),
        ];
        let print = words.into_iter().fold(0, fold);
        fold(world.net.chunks(4).map(shorts).fold(print, fold), 1)
    }

    fn describe(&self, step: &Label) -> String {
        match step {
            Label::Deliver(number) | Label::Lose(number) => {
                let InFlight { from, to, message, .. } = self.tables.message(*number);
                let hears = if matches!(step, Label::Lose(_)) { "never hears" } else { "hears" };
                let epoch = message.epoch.0;
                let word = &message.word;
                format!("server {to} {hears} from server {from}, epoch {epoch}: {word:?}")
            }
            Label::Plan(config, lost) => {
                let config = self.tables.configs.value(*config);
                let members = config.members.iter().map(|m| (index_of(m.server), m.run.0));
                let members: Vec<(u8, u64)> = members.collect();
                let epoch = config.epoch.0;
                let state = config.state;
                format!("epoch {epoch}: {state:?}, members and runs {members:?}, lost {lost:#b}")
            }
            step => step.to_string(),
        }
    }

    fn steps(&mut self, world: &World, found: &mut Steps) {
        self.clients(world, found);
        self.network(world, found);
        self.servers(world, found);
        self.restarts(world, found);
        self.leader(world, found);
        self.leases(world, found);
        self.staging(world, found);
        if found.is_empty() {
            let stuck = (!self.is_well(world)).then_some("the volume is stuck");
            let breaks = stuck.or_else(|| self.unfinished_move(world));
            found.extend(breaks.map(|_| Next { step: Label::End, state: *world, breaks }));
        }
    }
}
