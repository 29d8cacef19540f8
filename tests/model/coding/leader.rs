//! The leading master: polls the servers, asks the product's plans, and sends what they decide.
//!
//! A condition of a plan is removed by giving the plan facts that always satisfy it.

use std::{cell::RefCell, collections::BTreeMap, rc::Rc};

use dulse_master_core::plan::coding::{
    CodingStep, CodingView, VolumeFacts, adopt_shard, begin_decoding, begin_encoding, plan_coding,
    plan_discards,
};
use dulse_master_raft::cluster_state::Recoding;
use dulse_shared::{
    id::ServerId,
    wire::{
        Coding, CodingJob, CodingJobState, CodingStage, CodingTask, Epoch, Generation, Incarnation,
        Member, ReplicaReport, ShardId, ShardReport, VolumeConfig, VolumeState,
    },
};

use super::{
    scenario::{Holders, Operation, Rule, code_of},
    search::{Search, Steps, offer},
    tables::{active, generation_id, generation_index, is_writable, members_of, shards_of},
    world::{
        ConfigId, Evidence, GENERATIONS, Health, Job, Message, SERVERS, SHARDS, ShardAt, Step,
        World,
    },
};
use crate::{
    intern::{FastMap, Interner},
    tables::{index_of, server_id},
};

/// A server's response to a poll.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Report {
    run: u8,
    /// The replica's accepted epoch and its base.
    replica: Option<(u8, Option<u8>)>,
    /// For each shard, the epoch of its assignment and whether it is corrupt.
    shards: [[Option<(u8, bool)>; SHARDS]; GENERATIONS],
    encodings: [Option<Job>; GENERATIONS],
    verifications: [Option<Job>; GENERATIONS],
}

type Poll = [Option<Report>; SERVERS as usize];

struct Plan {
    messages: Vec<Message>,
    is_settled: bool,
}

/// A cache of the plan for each configuration and poll.
#[derive(Default)]
pub(super) struct Planner {
    polls: RefCell<Interner<Poll>>,
    plans: RefCell<FastMap<(ConfigId, Poll), Rc<Plan>>>,
}

pub(super) fn new_generation(index: u8, holders: Holders, encoder: Member) -> Generation {
    let code = code_of(holders);
    let holders = holders.iter().map(|holder| server_id((*holder).into())).collect();
    Generation { id: generation_id(index), code, encoder, holders }
}

pub(super) fn recoding(config: &VolumeConfig, coding: Option<Coding>) -> Recoding {
    let id = config.id;
    let epoch = config.epoch;
    Recoding { id, epoch, coding, dismissed: Vec::new(), stays_replicated: None }
}

impl Search {
    pub(super) fn leader_steps(&self, world: &World, steps: &mut Steps) {
        self.operator_steps(world, steps);
        let poll = self.poll(world);
        self.decide(world, world.config, &poll, Evidence::Current, steps);
        if let Some(config) = world.old_config.filter(|_| self.scenario.faults.depositions > 0) {
            self.decide(world, config, &poll, Evidence::Current, steps);
        }
        if let Some((number, servers, evidence)) = world.old_poll {
            let old = *self.planner.polls.borrow().value(number);
            let mixed =
                std::array::from_fn(|at| if servers & 1 << at == 0 { poll[at] } else { old[at] });
            self.decide(world, world.config, &mixed, evidence, steps);
        }
        if let Some(next) = world.spend(|faults| &mut faults.old_polls) {
            for servers in (0..SERVERS).map(|server| 1 << server).chain([(1 << SERVERS) - 1]) {
                let kept = std::array::from_fn(|at| poll[at].filter(|_| servers & 1 << at != 0));
                let number = self.planner.polls.borrow_mut().number(kept);
                let old_poll = Some((number, servers, Evidence::Current));
                offer(steps, Step::KeepReports { servers }, Some(World { old_poll, ..next }));
            }
        }
        for (slot, delayed) in world.delayed.iter().enumerate() {
            let Some((message, evidence)) = *delayed else { continue };
            let mut next = *world;
            next.delayed[slot] = None;
            let next = self.deliver(&next, message);
            steps.extend(next.map(|next| (Step::Deliver(message), next, evidence)));
        }
    }

    /// A proposal for an earlier epoch can have no effect, so states that differ only in one are merged.
    pub(super) fn drop_outdated_proposals(&self, world: &mut World) {
        for slot in &mut world.delayed {
            if let Some((Message::Propose(number), _)) = *slot
                && self.commit(world.config, number) == world.config
            {
                *slot = None;
            }
        }
    }

    /// Whether the leader has nothing to do for the volume.
    pub(super) fn is_idle(&self, world: &World) -> bool {
        let plan = self.plan(world.config, &self.poll(world));
        plan.is_settled && plan.messages.is_empty()
    }

    pub(super) fn commit(&self, config: ConfigId, mut number: u32) -> ConfigId {
        if !self.keeps(Rule::ProposeForEpoch) {
            let epoch = self.tables.config(config).epoch;
            let recoding = Recoding::clone(&self.tables.recoding(number));
            number = self.tables.number_recoding(Recoding { epoch, ..recoding });
        }
        self.tables.recode(config, number)
    }

    fn operator_steps(&self, world: &World, steps: &mut Steps) {
        let (done, rest) = self.scenario.operations.split_at(world.operations.into());
        let config = self.tables.config(world.config);
        let mut dismissible = Vec::new();
        let coding = match (rest.first(), config.coding.as_deref()) {
            (Some(Operation::Encode(holders)), _) => {
                let encoded = done.iter().filter(|done| matches!(done, Operation::Encode(_)));
                let index = encoded.count() + usize::from(self.scenario.coded.is_some());
                let generation = new_generation(index as u8, holders, config.members[0]);
                let Some(coding) = begin_encoding(&config, generation) else { return };
                Some(coding)
            }
            (Some(Operation::Decode), Some(coding)) => {
                let may_dismiss = is_writable(&config) || !self.keeps(Rule::DismissWhenWritable);
                if may_dismiss && config.members.len() > config.placement.copies() {
                    dismissible.extend(config.members.iter().map(|member| member.server));
                }
                begin_decoding(coding)
            }
            (Some(Operation::Resume), Some(coding)) if coding.stage == CodingStage::Decoding => {
                Some(Coding { stage: CodingStage::Switching, ..coding.clone() })
            }
            _ => return,
        };
        for dismissed in dismissible.into_iter().map(|server| vec![server]).chain([Vec::new()]) {
            let recoding = Recoding { dismissed, ..recoding(&config, coding.clone()) };
            let recoding = self.tables.number_recoding(recoding);
            let config = self.tables.recode(world.config, recoding);
            let next = World { config, operations: world.operations + 1, ..*world };
            offer(steps, Step::Operate { recoding }, Some(next));
        }
    }

    fn decide(
        &self,
        world: &World,
        config: ConfigId,
        poll: &Poll,
        evidence: Evidence,
        steps: &mut Steps,
    ) {
        let plan = self.plan(config, poll);
        for message in &plan.messages {
            self.send(world, *message, evidence, steps);
        }
        if let Some(next) = world.spend(|faults| &mut faults.rebuilds) {
            for shard in rebuild_targets(&self.tables.config(config), poll) {
                self.send(&next, Message::Rebuild { shard, config }, evidence, steps);
            }
        }
        if config == world.config && (plan.is_settled || !self.keeps(Rule::SurplusWhenSettled)) {
            for server in (0..SERVERS).filter(|server| self.is_surplus(world, *server)) {
                let mut next = *world;
                next.server_mut(server).replica = None;
                steps.push((Step::DiscardSurplus { server }, next, evidence));
            }
        }
    }

    /// Whether the server's replica is surplus, by the conditions that apply to coded and
    /// replicated volumes alike.
    fn is_surplus(&self, world: &World, server: u8) -> bool {
        let config = self.tables.config(world.config);
        let epoch = |server| world.replica(server).map(|replica| self.tables.epoch(replica.config));
        let current = self.tables.epoch(world.config);
        is_writable(&config)
            && epoch(server).is_some_and(|epoch| epoch <= current)
            && members_of(&config).all(|member| member != server && epoch(member) >= Some(current))
    }

    fn send(&self, world: &World, message: Message, evidence: Evidence, steps: &mut Steps) {
        let next = self.deliver(world, message);
        steps.extend(next.map(|next| (Step::Send(message), next, evidence)));
        if let Some(mut next) = world.spend(|faults| &mut faults.delays) {
            next.delayed[usize::from(next.faults.delays)] = Some((message, evidence));
            offer(steps, Step::Delay(message), Some(next));
        }
    }

    fn poll(&self, world: &World) -> Poll {
        std::array::from_fn(|at| {
            let server = &world.servers[at];
            world.is_up(at as u8).then(|| Report {
                run: server.run,
                replica: server
                    .replica
                    .map(|replica| (self.tables.epoch(replica.config), replica.base)),
                shards: server.shards.map(|shards| {
                    shards.map(|shard| {
                        shard.map(|shard| (shard.assigned_in, shard.health == Health::Corrupt))
                    })
                }),
                encodings: server.encodings,
                verifications: server.verifications,
            })
        })
    }

    fn plan(&self, config: ConfigId, poll: &Poll) -> Rc<Plan> {
        let mut plans = self.planner.plans.borrow_mut();
        Rc::clone(
            plans.entry((config, *poll)).or_insert_with(|| Rc::new(self.new_plan(config, poll))),
        )
    }

    fn new_plan(&self, id: ConfigId, poll: &Poll) -> Plan {
        let mut config = VolumeConfig::clone(&self.tables.config(id));
        if !self.keeps(Rule::DecideWhenWritable) {
            config.state = VolumeState::Writable;
        }
        let (runs, mut facts) = facts_of(&config, poll);
        self.falsify_replicas(&config, &mut facts);
        let view = CodingView { config: &config, runs: &runs, facts: &facts };
        let mut messages = Vec::from_iter(self.next_step(id, &view));
        messages.extend(self.adoptions(&view));
        messages.extend(self.discards(id, &view));
        Plan { messages, is_settled: view.is_settled() }
    }

    fn falsify_replicas(&self, config: &VolumeConfig, facts: &mut VolumeFacts) {
        if !self.keeps(Rule::HeedOtherReplicas) {
            facts.replicas.retain(|server, _| config.has_member(*server));
        }
        let coding = config.coding.as_deref();
        let wanted = coding.filter(|coding| coding.stage != CodingStage::Decoding);
        for replica in facts.replicas.values_mut() {
            if !self.keeps(Rule::ReportsOfThisEpoch) {
                replica.epoch = config.epoch;
            }
            if !self.keeps(Rule::AwaitConversions) {
                replica.base = wanted.and_then(Coding::active).map(|generation| generation.id);
            }
        }
    }

    fn next_step(&self, config: ConfigId, view: &CodingView<'_>) -> Option<Message> {
        let facts = self.completed_unless(Rule::CommitWhenComplete, view);
        Some(match plan_coding(&CodingView { facts: &facts, ..*view })? {
            CodingStep::Order { server, task: CodingTask::Encode } => {
                Message::Encode { server: index_of(server), config }
            }
            CodingStep::Order { server, task: CodingTask::Verify } => {
                Message::Verify { server: index_of(server), config }
            }
            CodingStep::Order { task, .. } => panic!("the model has no order for {task:?}"),
            CodingStep::Advance(coding) | CodingStep::Abandon { coding, .. } => {
                Message::Propose(self.tables.number_recoding(recoding(view.config, coding)))
            }
        })
    }

    fn adoptions(&self, view: &CodingView<'_>) -> Vec<Message> {
        let adopt = |&(server, mut shard): &(ServerId, ShardReport)| {
            if !self.keeps(Rule::AdoptInSameEpoch) {
                shard.assigned_in = view.config.epoch;
            }
            let coding = adopt_shard(view, server, &shard)?;
            Some(Message::Propose(self.tables.number_recoding(recoding(view.config, Some(coding)))))
        };
        view.facts.shards.iter().filter_map(adopt).collect()
    }

    fn discards(&self, config: ConfigId, view: &CodingView<'_>) -> Vec<Message> {
        let mut facts = self.completed_unless(Rule::DiscardWhenComplete, view);
        if !self.keeps(Rule::LeaderSparesNewShards) {
            facts.shards.iter_mut().for_each(|(_, shard)| shard.assigned_in = Epoch(0));
        }
        let mut decided_on = view.config.clone();
        if !self.keeps(Rule::DiscardWhenCurrent) {
            decided_on.state = VolumeState::Writable;
            facts.replicas.values_mut().for_each(|replica| replica.epoch = decided_on.epoch);
        }
        let discard = |(server, shard): &(ServerId, ShardReport)| {
            let server = index_of(*server);
            let generation = generation_index(shard.id.generation);
            Message::Discard {
                shard: ShardAt { server, generation, number: shard.id.number },
                config,
            }
        };
        let view = CodingView { config: &decided_on, facts: &facts, ..*view };
        plan_discards(&view).into_iter().map(discard).collect()
    }

    /// The view's facts. If `rule` is removed, every holder appears to have an intact shard.
    fn completed_unless(&self, rule: Rule, view: &CodingView<'_>) -> VolumeFacts {
        let mut facts = view.facts.clone();
        if !self.keeps(rule) {
            let generations = view.config.coding.iter().flat_map(|coding| &coding.generations);
            let intact =
                generations.flat_map(shards_of).map(|at| shard_report(view.config, at, (0, false)));
            facts.shards.splice(0..0, intact);
        }
        facts
    }
}

/// The possible rebuilds: a missing or corrupt shard, or else the last one, on any server that
/// holds no other shard.
fn rebuild_targets(config: &VolumeConfig, poll: &Poll) -> Vec<ShardAt> {
    let Some(generation) = active(config) else { return Vec::new() };
    let is_damaged = |at: &ShardAt| {
        let shards =
            poll[usize::from(at.server)].map(|report| report.shards[usize::from(at.generation)]);
        shards
            .and_then(|shards| shards[usize::from(at.number)])
            .is_none_or(|(_, is_corrupt)| is_corrupt)
    };
    let shards = shards_of(generation);
    let damaged = shards.clone().find(is_damaged);
    let shard = damaged.or(shards.clone().last()).unwrap();
    let is_free =
        |server: &u8| shards.clone().all(|at| at.server != *server || Some(at) == damaged);
    (0..SERVERS).filter(is_free).map(|server| ShardAt { server, ..shard }).collect()
}

fn facts_of(config: &VolumeConfig, poll: &Poll) -> (BTreeMap<ServerId, Incarnation>, VolumeFacts) {
    let mut runs = BTreeMap::new();
    let mut facts = VolumeFacts::default();
    let volume = config.id;
    for (report, server) in poll.iter().zip(0..SERVERS) {
        let Some(report) = report else { continue };
        let id = server_id(server.into());
        runs.insert(id, Incarnation(report.run.into()));
        if let Some((epoch, base)) = report.replica {
            let epoch = Epoch(epoch.into());
            let base = base.map(generation_id);
            let replica =
                ReplicaReport { volume, epoch, base, is_sound: true, wants_vacuum: false };
            facts.replicas.insert(id, replica);
        }
        for (index, generation) in (0..GENERATIONS).zip(0..) {
            for (shard, number) in report.shards[index].iter().zip(0..) {
                let at = ShardAt { server, generation, number };
                facts.shards.extend(shard.map(|shard| shard_report(config, at, shard)));
            }
            let generation = generation_id(generation);
            for (task, jobs) in
                [(CodingTask::Encode, report.encodings), (CodingTask::Verify, report.verifications)]
            {
                let job = jobs[index].map(|job| CodingJob {
                    volume,
                    generation,
                    task,
                    state: job_state(job),
                });
                facts.jobs.extend(job.map(|job| (id, job)));
            }
        }
    }
    (runs, facts)
}

fn shard_report(
    config: &VolumeConfig,
    at: ShardAt,
    (epoch, is_corrupt): (u8, bool),
) -> (ServerId, ShardReport) {
    let id =
        ShardId { volume: config.id, generation: generation_id(at.generation), number: at.number };
    let assigned_in = Epoch(epoch.into());
    (
        server_id(at.server.into()),
        ShardReport { id, assigned_in, size_bytes: 1, is_corrupt, lost_pages: 0 },
    )
}

fn job_state(job: Job) -> CodingJobState {
    match job {
        Job::Running { .. } => CodingJobState::Running { done_bytes: 0, total_bytes: 1 },
        Job::Done => CodingJobState::Done,
        Job::Failed => CodingJobState::Failed { error: String::new() },
    }
}
