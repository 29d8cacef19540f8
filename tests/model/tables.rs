//! Interns the values that states refer to, and memoizes the product's code on them.

use std::{collections::BTreeMap, rc::Rc};

use dulse_master_core::{
    placement::ReplicaTarget,
    plan::{
        replication::{CopyView, VolumeView, plan_epoch},
        staging::target_for_epoch,
    },
};
use dulse_master_raft::cluster_state::{ClusterState, Command, VolumeChange};
use dulse_shared::{
    id::{Collection, LogIndex, ServerId, Ttl, VolumeId},
    wire::{DiskType, Epoch, Incarnation, LogReport, LogTip, VolumeConfig, VolumeState},
};
use dulse_volume::replica::{Event, Message, MessageBody};

use crate::{
    intern::{FastMap, Interner},
    monitor::{Monitor, Outcome},
    scenario::{Elsewhere, NEEDLES, Scenario, Weakening},
    server::{Output, Server},
};

/// The maximum number of servers.
pub(crate) const SERVERS: usize = 4;

/// A message in flight, with the records that it refers to.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct InFlight {
    pub(crate) from: u8,
    pub(crate) to: u8,
    pub(crate) message: Message,
    pub(crate) records: Vec<u8>,
}

/// An input to a server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Stimulus {
    Write(u8),
    /// The write is repeated, and no client waits for its response.
    Repeat(u8),
    Deliver(u16),
    Sync,
    Configure(u32),
    /// Copies the file of the server with this number.
    Copy(u32),
    /// Copies that file before the receiver has accepted the epoch that orders the copy.
    CopyEarly(u32),
    /// Stages the committed log of the server with this number.
    Stage(u32),
    Compact,
    KeepOlder,
}

/// An output of a server, in interned form.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Out {
    Send(u16),
    Response(u8),
    Copy(u8),
}

impl Out {
    pub(crate) fn of(from: u8, output: Output, messages: &mut Interner<InFlight>) -> Self {
        match output {
            Output::Send(to, message, records) => {
                let in_flight = InFlight { from, to: index_of(to), message, records };
                Self::Send(u16::try_from(messages.number(in_flight) + 1).unwrap())
            }
            Output::Response(write) => Self::Response(write),
            Output::Copy(from) => Self::Copy(index_of(from)),
        }
    }
}

/// The result of a stimulus: the new server state and its outputs.
#[derive(Clone, Debug)]
pub(crate) struct Done {
    pub(crate) server: u32,
    pub(crate) outs: Rc<[Out]>,
}

/// The part of a state on which a plan depends.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct PlanKey {
    pub(crate) config: u32,
    pub(crate) reports: [u16; SERVERS],
    /// Bit sets of the servers that the leader considers failed, and of those that may hold a
    /// lease.
    pub(crate) lost: u8,
    pub(crate) leased: u8,
    pub(crate) is_stuck: bool,
    pub(crate) is_leaving: bool,
    pub(crate) is_ready: bool,
}

/// See [`Tables::facts`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Facts {
    pub(crate) epoch: u64,
    pub(crate) run: u64,
    pub(crate) is_primary: bool,
    /// Whether the server neither stores nor serves anything in its epoch.
    pub(crate) is_outside: bool,
    pub(crate) report: u16,
}

pub(crate) struct Tables {
    pub(crate) scenario: Scenario,
    pub(crate) servers: Interner<Server>,
    pub(crate) configs: Interner<VolumeConfig>,
    reports: Interner<LogReport>,
    pub(crate) monitors: Interner<[Monitor; NEEDLES]>,
    messages: Interner<InFlight>,
    facts: Vec<Facts>,
    done: FastMap<(u32, Stimulus), Option<Done>>,
    crashes: FastMap<u32, Rc<[u32]>>,
    diskless: FastMap<u32, u32>,
    reads: FastMap<(u32, bool), [Option<Option<u8>>; NEEDLES]>,
    heard: FastMap<(u32, u8, u8), Option<u32>>,
    plans: FastMap<PlanKey, Option<u32>>,
}

pub(crate) fn server_id(at: usize) -> ServerId {
    ServerId::from_u128(at as u128 + 1)
}

pub(crate) fn index_of(server: ServerId) -> u8 {
    u8::try_from(server.as_u128() - 1).unwrap()
}

/// A new volume on the first `count` servers, as the product creates it.
pub(crate) fn first_config(count: usize) -> VolumeConfig {
    let mut state = ClusterState::default();
    let members = (0..count).map(|at| (server_id(at), Incarnation(1)));
    state.apply(&Command::CreateVolumes {
        collection: Collection::default(),
        placement: format!("00{}", count - 1).parse().unwrap(),
        ttl: Ttl::NONE,
        disk: DiskType::default(),
        members: vec![members.collect()],
    });
    state.volume(VolumeId::new(1).unwrap()).unwrap().clone()
}

/// The configuration once the masters have committed `command`.
pub(crate) fn config_after(config: &VolumeConfig, command: &Command) -> VolumeConfig {
    let mut state = ClusterState::default();
    state.volumes.insert(config.id, config.clone().into());
    state.apply(command);
    state.volume(config.id).unwrap().clone()
}

impl Tables {
    pub(crate) fn new(scenario: Scenario) -> Self {
        Self {
            scenario,
            servers: Interner::default(),
            configs: Interner::default(),
            reports: Interner::default(),
            monitors: Interner::default(),
            messages: Interner::default(),
            facts: Vec::new(),
            done: FastMap::default(),
            crashes: FastMap::default(),
            diskless: FastMap::default(),
            reads: FastMap::default(),
            heard: FastMap::default(),
            plans: FastMap::default(),
        }
    }

    /// Applies a stimulus to a server. `None` if it is not possible.
    pub(crate) fn act(&mut self, server: u32, stimulus: Stimulus) -> Option<Done> {
        if let Some(done) = self.done.get(&(server, stimulus)) {
            return done.clone();
        }
        let mut changed = self.servers.value(server).clone();
        let done = self.apply(&mut changed, stimulus).map(|outputs| {
            let from = index_of(changed.me.server);
            let outs = outputs
                .into_iter()
                .map(|output| Out::of(from, output, &mut self.messages))
                .collect();
            Done { server: self.servers.number(changed), outs }
        });
        self.done.insert((server, stimulus), done.clone());
        done
    }

    fn apply(&self, server: &mut Server, stimulus: Stimulus) -> Option<Vec<Output>> {
        let Scenario { weakened, writes, .. } = &self.scenario;
        match stimulus {
            Stimulus::Write(write) => server.write(write, *weakened),
            Stimulus::Repeat(write) => {
                let is_taken = server.core.is_primary();
                is_taken.then(|| server.step(Event::Write { count: 1 }, &[write], *weakened))
            }
            Stimulus::Deliver(number) => Some(self.deliver(server, number)),
            Stimulus::Sync => server.sync(),
            Stimulus::Configure(config) => Some(self.configure(server, config)),
            Stimulus::Copy(from) => {
                let from = self.servers.value(from);
                (from.accepted.epoch == server.accepted.epoch).then(|| {
                    *server = server.copied(from);
                    let again = Event::Configured(Box::new(server.accepted.clone()));
                    server.step(again, &[], *weakened)
                })
            }
            Stimulus::CopyEarly(from) => {
                *server = server.copied(self.servers.value(from));
                Some(Vec::new())
            }
            Stimulus::Stage(from) => server.stage(self.servers.value(from)).then(Vec::new),
            Stimulus::Compact => server.compact(writes).then(Vec::new),
            Stimulus::KeepOlder => server.keep_older().then(Vec::new),
        }
    }

    fn deliver(&self, server: &mut Server, number: u16) -> Vec<Output> {
        let InFlight { from, message, records, .. } = self.message(number).clone();
        let mut message = message;
        if let (Some(Weakening::GapIsTaken), MessageBody::Batch { run, .. }) =
            (self.scenario.weakened, &mut message.word)
        {
            run.first = server.core.log().end;
        }
        let mut from = vec![server_id(from.into())];
        if self.scenario.is(Weakening::MajorityIsEnough)
            && matches!(message.word, MessageBody::Stored { .. })
        {
            from = (0..self.scenario.servers()).map(server_id).collect();
        }
        let mut outputs = Vec::new();
        for from in from {
            let event = Event::Received { from, message: message.clone() };
            outputs.extend(server.step(event, &records, self.scenario.weakened));
        }
        outputs
    }

    fn configure(&self, server: &mut Server, config: u32) -> Vec<Output> {
        let mut config = self.configs.value(config).clone();
        if self.scenario.is(Weakening::AcknowledgedWhenSealed)
            && let Some(last) = &mut config.last_writable
        {
            last.epoch = config.epoch;
        }
        if self.scenario.is(Weakening::RestartedStores) && config.state == VolumeState::Writable {
            for member in &mut config.members {
                if member.server == server.me.server {
                    member.run = server.me.run;
                }
            }
        }
        server.install(&config);
        server.step(Event::Configured(Box::new(config)), &[], self.scenario.weakened)
    }

    /// Looks up a message. Numbers start at 1.
    pub(crate) fn message(&self, number: u16) -> &InFlight {
        self.messages.value(u32::from(number) - 1)
    }

    /// Computes and caches the properties of a server that the search reads most often.
    pub(crate) fn facts(&mut self, server: u32) -> Facts {
        while self.facts.len() < self.servers.len() {
            let server = self.servers.value(u32::try_from(self.facts.len()).unwrap());
            let report = server.core.report();
            self.facts.push(Facts {
                report: u16::try_from(self.reports.number(report) + 1).unwrap(),
                epoch: server.accepted.epoch.0,
                run: server.me.run.0,
                is_primary: server.core.is_primary(),
                is_outside: server.is_outside(),
            });
        }
        self.facts[server as usize]
    }

    /// The cached properties of a server. [`Tables::facts`] must have been called for it.
    pub(crate) fn facts_of(&self, server: u32) -> Facts {
        self.facts[server as usize]
    }

    /// Interns a report. Numbers start at 1.
    pub(crate) fn report(&mut self, report: LogReport) -> u16 {
        u16::try_from(self.reports.number(report) + 1).unwrap()
    }

    pub(crate) fn reported(&self, number: u16) -> Option<LogReport> {
        let number = u32::from(number).checked_sub(1)?;
        Some(*self.reports.value(number))
    }

    /// The run of the server that sent a report, or 0 if there is no report.
    pub(crate) fn run_of(&self, report: u16) -> u64 {
        self.reported(report).map_or(0, |report| report.run.0)
    }

    pub(crate) fn epoch(&self, config: u32) -> u64 {
        self.configs.value(config).epoch.0
    }

    /// The possible states of a server after a crash.
    pub(crate) fn crash(&mut self, server: u32) -> Rc<[u32]> {
        if let Some(left) = self.crashes.get(&server) {
            return left.clone();
        }
        let left = self.servers.value(server).crashes();
        let left: Rc<[u32]> = left.into_iter().map(|server| self.servers.number(server)).collect();
        self.crashes.insert(server, left.clone());
        left
    }

    /// The server with its crash state normalized, for when no crash can happen any more.
    pub(crate) fn without_disk(&mut self, server: u32) -> u32 {
        if let Some(without) = self.diskless.get(&server) {
            return *without;
        }
        let mut changed = self.servers.value(server).clone();
        changed.forget_disk();
        let without = self.servers.number(changed);
        self.diskless.insert(server, without);
        self.diskless.insert(without, without);
        without
    }

    /// The result of reading each needle at a server.
    pub(crate) fn reads(&mut self, server: u32, has_lease: bool) -> [Option<Option<u8>>; NEEDLES] {
        let servers = &self.servers;
        let Scenario { writes, weakened, .. } = &self.scenario;
        *self.reads.entry((server, has_lease)).or_insert_with(|| {
            let server = servers.value(server);
            std::array::from_fn(|needle| server.read(needle, has_lease, writes, *weakened))
        })
    }

    /// The monitors after a write was sent.
    pub(crate) fn invoke(&mut self, monitor: u32, write: u8) -> u32 {
        let needle = self.scenario.writes[usize::from(write)].needle();
        let mut changed = *self.monitors.value(monitor);
        changed[needle].invoke(write.into());
        self.monitors.number(changed)
    }

    /// The monitors after a write was acknowledged; `None` if that is not linearizable.
    pub(crate) fn response(&mut self, monitor: u32, write: u8) -> Option<u32> {
        let needle = self.scenario.writes[usize::from(write)].needle();
        self.observe(monitor, 100, write, |monitors| {
            monitors[needle].respond(write.into(), Outcome::Done)
        })
    }

    /// The monitors after a read; `None` if that is not linearizable.
    pub(crate) fn observe_read(
        &mut self,
        monitor: u32,
        needle: usize,
        found: Option<u8>,
    ) -> Option<u32> {
        let what = found.unwrap_or(99);
        self.observe(monitor, u8::try_from(needle).unwrap(), what, |monitors| {
            monitors[needle].read(found.map(|write| Some(usize::from(write))))
        })
    }

    fn observe(
        &mut self,
        monitor: u32,
        kind: u8,
        what: u8,
        change: impl FnOnce(&mut [Monitor; NEEDLES]) -> bool,
    ) -> Option<u32> {
        if let Some(heard) = self.heard.get(&(monitor, kind, what)) {
            return *heard;
        }
        let mut changed = *self.monitors.value(monitor);
        let heard = change(&mut changed).then(|| self.monitors.number(changed));
        self.heard.insert((monitor, kind, what), heard);
        heard
    }

    /// The next configuration that the leader commits, if it differs.
    pub(crate) fn plan(&mut self, key: PlanKey) -> Option<u32> {
        if let Some(planned) = self.plans.get(&key) {
            return *planned;
        }
        let config = self.configs.value(key.config).clone();
        let command = self.command(&key, &config);
        let planned = command.map(|command| self.configs.number(config_after(&config, &command)));
        self.plans.insert(key, planned.filter(|next| *next != key.config));
        self.plans[&key]
    }

    fn command(&self, key: &PlanKey, config: &VolumeConfig) -> Option<Command> {
        let heard = |at: usize| Some((server_id(at), self.reported(key.reports[at])?));
        let heard: BTreeMap<ServerId, LogReport> =
            (0..self.scenario.servers()).filter_map(heard).collect();
        let is_renewed = |server: &ServerId| config.is_to_be_renewed(*server, heard[server].run);
        if let Some(server) = heard.keys().copied().find(is_renewed) {
            let run = heard[&server].run;
            let volumes = vec![config.id];
            return Some(Command::RenewEpochs { server, run, volumes });
        }
        let has = |set: u8, server: ServerId| set & 1 << index_of(server) != 0;
        let copy = |server: ServerId| CopyView {
            run: heard.get(&server).map_or(Incarnation(1), |report| report.run),
            is_present: !has(key.lost, server),
            is_leaving: key.is_leaving && server == server_id(0),
            may_have_lease: has(key.leased, server),
            report: heard.get(&server).map(|report| self.weakened_report(*report)),
        };
        let spare = server_id(self.scenario.members);
        let room = match self.scenario.elsewhere {
            Elsewhere::Later => ReplicaTarget::Later,
            Elsewhere::Spare if !has(key.lost, spare) && !config.has_member(spare) => {
                ReplicaTarget::On(spare)
            }
            Elsewhere::Nowhere | Elsewhere::Spare => ReplicaTarget::Nowhere,
        };
        let servers = (0..self.scenario.servers()).map(server_id);
        let known = servers.filter(|server| heard.contains_key(server) || config.names(*server));
        let copies = known.map(|server| (server, copy(server))).collect();
        let mut view = VolumeView { config, copies, room, is_stuck: key.is_stuck };
        if self.scenario.stages {
            // The model never removes a surplus replica, so a former target continues with its own.
            view.room = target_for_epoch(&view, key.is_ready || heard.contains_key(&spare));
        }
        Some(Command::ChangeVolumes { volumes: vec![self.weakened_plan(view)?] })
    }

    fn weakened_plan(&self, mut view: VolumeView<'_>) -> Option<VolumeChange> {
        let leaving = server_id(0);
        let is_open = view.config.state == VolumeState::Writable;
        if self.scenario.is(Weakening::LeavingMemberIsNotAwaited) && is_open {
            view.copies.entry(leaving).and_modify(|replica| replica.report = None);
        }
        plan_epoch(&view, &[])
    }

    fn weakened_report(&self, mut report: LogReport) -> LogReport {
        let Some(LogTip { epoch, end }) = report.tip else { return report };
        report.tip = Some(match self.scenario.weakened {
            Some(Weakening::ShorterLogWins) => {
                LogTip { epoch: Epoch(100 - epoch.0), end: LogIndex(100 - end.0) }
            }
            Some(Weakening::LengthWithoutEpoch) => LogTip { epoch: Epoch(0), end },
            _ => LogTip { epoch, end },
        });
        report
    }
}
