//! Models how a volume server executes orders and discards, and how a member converts its replica.

use dulse_shared::wire::{CodingStage, Conversion, Generation};

use super::{
    scenario::{DATA_SHARDS, Rule},
    search::{Search, Steps, offer},
    tables::{generation_id, generation_index, is_writable, listed, member, shards_of},
    world::{
        ConfigId, Evidence, GENERATIONS, Health, Job, Message, Output, Replica, SERVERS, Shard,
        ShardAt, Step, Version, World,
    },
};

/// The content that the holders among `servers` can reconstruct. Mixing shards of different
/// contents, or using wrong parity, fails the needle's checksum.
pub(super) fn read_base(world: &World, generation: &Generation, servers: u8) -> Option<Version> {
    let shards = shards_of(generation).filter(|at| servers & 1 << at.server != 0);
    let intact =
        shards.filter_map(|at| world.shard(at)).filter(|shard| shard.health == Health::Intact);
    let versions = intact.map(|shard| shard.version);
    versions
        .clone()
        .find(|version| versions.clone().filter(|other| other == version).count() >= DATA_SHARDS)
}

/// Whether every holder responds that it has an intact shard.
pub(super) fn confirm_shards(world: &World, generation: &Generation) -> bool {
    shards_of(generation).all(|at| {
        world.is_up(at.server)
            && world.shard(at).is_some_and(|shard| shard.health != Health::Corrupt)
    })
}

impl Search {
    pub(super) fn server_steps(&self, world: &World, steps: &mut Steps) {
        for server in (0..SERVERS).filter(|server| world.is_up(*server)) {
            for generation in 0..GENERATIONS {
                let Some(Job::Running { has_stored_first, .. }) =
                    world.server(server).encodings[generation]
                else {
                    continue;
                };
                let store = |world: &World, parity| self.store(world, server, generation, parity);
                offer(steps, Step::Store { encoder: server }, store(world, Health::Intact));
                let faulty =
                    world.spend(|faults| &mut faults.miscodings).filter(|_| has_stored_first);
                let next = faulty.and_then(|world| store(&world, Health::Miscoded));
                offer(steps, Step::StoreWrongParity { encoder: server }, next);
            }
            let Some(replica) = world.replica(server) else { continue };
            match replica.output {
                None => {
                    offer(steps, Step::Convert { server }, self.convert(world, server, replica))
                }
                Some(output) => {
                    let mut next = *world;
                    next.set_replica(server, self.swap(replica, output));
                    steps.push((Step::Swap { server }, next, output.evidence));
                }
            }
        }
    }

    /// Applies a message. `None` if it is refused.
    pub(super) fn deliver(&self, world: &World, message: Message) -> Option<World> {
        match message {
            Message::Propose(number) => {
                let config = self.commit(world.config, number);
                (config != world.config).then_some(World { config, ..*world })
            }
            Message::Encode { server, config } => self.encode(world, server, config),
            Message::Verify { server, config } => self.verify(world, server, config),
            Message::Rebuild { shard, config } => self.rebuild(world, shard, config),
            Message::Discard { shard, config } => {
                let file = world.shard(shard).filter(|_| world.is_up(shard.server))?;
                let is_older = file.assigned_in < self.tables.epoch(config);
                let mut next = *world;
                next.set_shard(shard, None);
                (is_older || !self.keeps(Rule::HolderSparesNewShards)).then_some(next)
            }
        }
    }

    /// The conversion that a replica's accepted configuration requires.
    pub(super) fn conversion(&self, replica: Replica) -> Conversion {
        let config = self.tables.config(replica.config);
        let base = replica.base.map(generation_id);
        match config.coding.as_deref() {
            Some(coding)
                if coding.pending().is_some() && !self.keeps(Rule::SwitchWhenCommitted) =>
            {
                let mut coding = coding.clone();
                coding.stage = CodingStage::Switching;
                Conversion::of(Some(&coding), base)
            }
            coding => Conversion::of(coding, base),
        }
    }

    fn encode(&self, world: &World, server: u8, ordered_in: ConfigId) -> Option<World> {
        let replica = world.replica(server)?;
        let order = self.tables.config(ordered_in);
        let config = self.tables.config(replica.config);
        let generation = order.coding.as_deref()?.pending()?;
        let index = usize::from(generation_index(generation.id));
        let me = member(world, server);
        let is_accepted = config.coding.as_deref()?.pending()?.id == generation.id
            && config.members.contains(&me)
            && (is_writable(&config) || !self.keeps(Rule::EncodeWhenWritable))
            && (generation.encoder == me || !self.keeps(Rule::EncodeInNamedRun))
            && (world.server(server).encodings[index].is_none() || !self.keeps(Rule::EncodeOnce));
        let is_readable = replica.base.is_none_or(|base| {
            listed(&config, base)
                .and_then(|base| read_base(world, base, world.reachable()))
                .is_some()
        });
        let running = Job::Running {
            config: replica.config,
            version: replica.version,
            has_stored_first: false,
        };
        let mut next = *world;
        next.server_mut(server).encodings[index] =
            Some(if is_readable { running } else { Job::Failed });
        is_accepted.then_some(next)
    }

    fn store(&self, world: &World, encoder: u8, index: usize, parity: Health) -> Option<World> {
        let Job::Running { config, version, has_stored_first } =
            world.server(encoder).encodings[index]?
        else {
            return None;
        };
        let mut next = *world;
        let mut job = if has_stored_first {
            Job::Done
        } else {
            Job::Running { config, version, has_stored_first: true }
        };
        let assigned_in = self.tables.epoch(config);
        let config = self.tables.config(config);
        let shards = shards_of(listed(&config, index as u8)?);
        for at in shards.filter(|at| (at.number > 0) == has_stored_first) {
            let is_other = world.shard(at).is_some_and(|shard| shard.version != version);
            if !world.is_up(at.server) || (is_other && self.keeps(Rule::KeepStoredShard)) {
                job = Job::Failed;
                break;
            }
            let health = if usize::from(at.number) < DATA_SHARDS { Health::Intact } else { parity };
            next.set_shard(at, Some(Shard { assigned_in, version, health }));
            next.first_contents[index][usize::from(at.number)].get_or_insert(version);
        }
        next.server_mut(encoder).encodings[index] = Some(job);
        Some(next)
    }

    fn verify(&self, world: &World, server: u8, ordered_in: ConfigId) -> Option<World> {
        let order = self.tables.config(ordered_in);
        let generation = order.coding.as_deref()?.pending()?;
        let index = usize::from(generation_index(generation.id));
        if !world.is_up(server) || world.server(server).verifications[index].is_some() {
            return None;
        }
        let version = read_base(world, generation, world.reachable());
        let is_right =
            |shard: Shard| shard.health == Health::Intact && Some(shard.version) == version;
        let is_verified = shards_of(generation)
            .all(|at| world.is_up(at.server) && world.shard(at).is_some_and(is_right));
        let job = if is_verified || !self.keeps(Rule::Verify) { Job::Done } else { Job::Failed };
        let mut next = *world;
        next.server_mut(server).verifications[index] = Some(job);
        Some(next)
    }

    fn rebuild(&self, world: &World, at: ShardAt, ordered_in: ConfigId) -> Option<World> {
        let order = self.tables.config(ordered_in);
        let version = read_base(world, listed(&order, at.generation)?, world.reachable())?;
        let replaced = world.shard(at).filter(|_| self.keeps(Rule::KeepLaterAssignment));
        let assigned_in =
            self.tables.epoch(ordered_in).max(replaced.map_or(0, |shard| shard.assigned_in));
        let mut next = *world;
        next.set_shard(at, Some(Shard { assigned_in, version, health: Health::Intact }));
        world.is_up(at.server).then_some(next)
    }

    fn convert(&self, world: &World, server: u8, replica: Replica) -> Option<World> {
        let config = self.tables.config(replica.config);
        let may_convert = is_writable(&config) || !self.keeps(Rule::ConvertWhenWritable);
        if !may_convert || !config.members.contains(&member(world, server)) {
            return None;
        }
        let (source, base) = match self.conversion(replica) {
            Conversion::None | Conversion::Stranded => return None,
            Conversion::Decode => (listed(&config, replica.base?)?, None),
            Conversion::Switch(id) => {
                let index = generation_index(id);
                let generation = listed(&config, index)?;
                let is_retired = replica.base.is_some_and(|base| listed(&config, base).is_none());
                if !is_retired
                    && self.keeps(Rule::ConfirmBeforeSwitch)
                    && !confirm_shards(world, generation)
                {
                    return None;
                }
                (generation, Some(index))
            }
        };
        let version = read_base(world, source, world.reachable())?;
        let output = Some(Output { base, version, evidence: Evidence::Current });
        let mut next = *world;
        next.set_replica(server, Replica { output, ..replica });
        Some(next)
    }

    /// The replica after the swap, or as it was if a check fails.
    fn swap(&self, replica: Replica, output: Output) -> Replica {
        let begun =
            output.base.map_or(Conversion::Decode, |base| Conversion::Switch(generation_id(base)));
        let is_wanted = self.conversion(replica) == begun || !self.keeps(Rule::RecheckAtSwap);
        let version = output
            .version
            .filter(|_| replica.version.is_some() || !self.keeps(Rule::AddTombstones));
        let is_equal = match (version, replica.version) {
            (Some(new), Some(old)) => new == old || !self.keeps(Rule::CompareVersions),
            (None, None) => true,
            _ => !self.keeps(Rule::CompareDigests),
        };
        let replica = Replica { output: None, ..replica };
        if is_wanted && is_equal {
            Replica { version, base: output.base, ..replica }
        } else {
            replica
        }
    }
}
