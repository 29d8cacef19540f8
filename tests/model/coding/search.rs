//! A scenario as a model to explore: its first state, and every step from a state.

use std::hash::{Hash, Hasher};

use dulse_master_raft::cluster_state::NextEpoch;
use dulse_shared::wire::{Coding, CodingStage};

use super::{
    leader::{Planner, new_generation, recoding},
    scenario::{Holders, Rule, Scenario},
    tables::{Tables, generation_index, member, shards_of},
    world::{Evidence, Health, Message, Replica, Shard, Step, World},
};
use crate::{
    explore::{Model, Next},
    intern::Fold,
    tables::index_of,
};

/// The steps from one state, each with the evidence on which it was decided.
pub(super) type Steps = Vec<(Step, World, Evidence)>;

/// Adds a step, if it is possible, that is decided on current evidence.
pub(super) fn offer(steps: &mut Steps, step: Step, next: Option<World>) {
    steps.extend(next.map(|next| (step, next, Evidence::Current)));
}

pub(super) struct Search {
    pub(super) scenario: Scenario,
    pub(super) tables: Tables,
    pub(super) planner: Planner,
    /// Whether some order completes all operations and writes, and leaves nothing to clean up.
    pub(super) has_finished: bool,
}

impl Search {
    pub(super) fn new(scenario: Scenario) -> Self {
        let (tables, planner) = Default::default();
        Self { scenario, tables, planner, has_finished: false }
    }

    pub(super) fn keeps(&self, rule: Rule) -> bool {
        self.scenario.keeps(rule)
    }

    /// Commits a generation and stores its shards. Returns the number of members.
    fn start_coded(&self, world: &mut World, holders: Holders) -> u8 {
        let generation = new_generation(0, holders, member(world, 0));
        let shard = Shard { assigned_in: 1, version: Some(0), health: Health::Intact };
        shards_of(&generation).for_each(|at| world.set_shard(at, Some(shard)));
        let coding = Coding { stage: CodingStage::Coded, generations: vec![generation] };
        let coded = recoding(&self.tables.config(world.config), Some(coding));
        let sealed = self.tables.recode(world.config, self.tables.number_recoding(coded));
        let count = self.tables.config(sealed).log_copies() as u8;
        let members = (0..count).map(|server| member(world, server)).collect();
        world.config = self.tables.next_epoch(sealed, members, NextEpoch::Open);
        count
    }

    fn describe_recoding(&self, number: u32) -> String {
        let recoding = self.tables.recoding(number);
        let coding = recoding.coding.as_ref().map_or("Replicated".to_owned(), |coding| {
            let generations = coding.generations.iter().map(|generation| {
                let holders: Vec<u8> = generation.holders.iter().copied().map(index_of).collect();
                format!(" {}:{holders:?}", generation_index(generation.id))
            });
            format!("{:?}{}", coding.stage, generations.collect::<String>())
        });
        format!("{coding} after epoch {}", recoding.epoch.0)
    }

    fn describe_message(&self, message: Message) -> String {
        let (what, config) = match message {
            Message::Propose(number) => return self.describe_recoding(number),
            Message::Encode { server, config } => (format!("Encode on {server}"), config),
            Message::Verify { server, config } => (format!("Verify on {server}"), config),
            Message::Rebuild { shard, config } => (format!("Rebuild {shard:?}"), config),
            Message::Discard { shard, config } => (format!("Discard {shard:?}"), config),
        };
        format!("{what}, decided in epoch {}", self.tables.epoch(config))
    }
}

impl Model for Search {
    type State = World;
    type Step = Step;

    fn start(&mut self) -> World {
        let config = self.tables.first_config();
        let mut world = World { config, faults: self.scenario.faults, ..World::default() };
        let coded = self.scenario.coded;
        let members = coded.map_or(2, |holders| self.start_coded(&mut world, holders));
        let config = world.config;
        let base = coded.map(|_| 0);
        let replica = Replica { config, log: 0, version: Some(0), base, output: None };
        (0..members).for_each(|server| world.set_replica(server, replica));
        world
    }

    fn fingerprint(&self, world: &World) -> u64 {
        let mut hasher = Fold::default();
        world.hash(&mut hasher);
        hasher.finish()
    }

    fn steps(&mut self, world: &World, found: &mut Vec<Next<World, Step>>) {
        self.has_finished = self.has_finished || self.is_finished(world);
        let mut steps = Steps::with_capacity(32);
        self.leader_steps(world, &mut steps);
        self.server_steps(world, &mut steps);
        self.replication_steps(world, &mut steps);
        self.fault_steps(world, &mut steps);
        for (step, mut state, evidence) in steps {
            self.drop_outdated_proposals(&mut state);
            let breaks = self.broken_promise(world, step, &state, evidence);
            found.push(Next { step, state, breaks });
        }
    }

    fn describe(&self, step: &Step) -> String {
        match *step {
            Step::Operate { recoding } => format!("Operate: {}", self.describe_recoding(recoding)),
            Step::Send(message) => self.describe_message(message),
            Step::Delay(message) => format!("Delay: {}", self.describe_message(message)),
            Step::Deliver(message) => format!("Deliver: {}", self.describe_message(message)),
            other => other.to_string(),
        }
    }
}
