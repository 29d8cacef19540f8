//! The guarantees that must hold in every state and for every step.

use dulse_shared::wire::{CodingStage, Conversion, VolumeConfig};

use super::{
    scenario::{DATA_SHARDS, Operation},
    search::Search,
    servers::read_base,
    tables::{active, generation_id, generation_index, listed, members_of, shards_of},
    world::{
        ConfigId, Evidence, GENERATIONS, Health, Message, Replica, SERVERS, SHARDS, ShardAt, Step,
        Version, World,
    },
};
use crate::tables::index_of;

pub(super) const UNREADABLE: &str = "no member can read a live needle after tolerated losses";
pub(super) const WRONG_VERSION: &str = "a replica has another version than the acknowledged one";
pub(super) const DELETED_RETURNS: &str = "a deleted needle returns";
pub(super) const TOLERANCE_LOWERED: &str = "a planned step lowers fault tolerance";
pub(super) const TWO_CONTENTS: &str = "a shard id has two contents";
pub(super) const USED_SHARD_DISCARDED: &str = "restored masters discard a shard that is in use";
const MEMBER_STRANDED: &str = "a member is stranded although the masters are up to date";

const ALL_SERVERS: u8 = (1 << SERVERS) - 1;

/// How many arbitrary losses the volume survives, capped at one, as with two replicas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Tolerance {
    Lost,
    NoLoss,
    OneLoss,
}

fn tolerance(survives_with: impl Fn(u8) -> bool) -> Tolerance {
    if (0..SERVERS).all(|lost| survives_with(ALL_SERVERS & !(1 << lost))) {
        Tolerance::OneLoss
    } else if survives_with(ALL_SERVERS) {
        Tolerance::NoLoss
    } else {
        Tolerance::Lost
    }
}

impl Search {
    pub(super) fn broken_promise(
        &self,
        before: &World,
        step: Step,
        after: &World,
        evidence: Evidence,
    ) -> Option<&'static str> {
        let acknowledged = self.acknowledged(after);
        let mut replicas = after.servers.iter().filter_map(|server| server.replica);
        if replicas.any(|replica| replica.log == after.writes && replica.version != acknowledged) {
            return Some(if acknowledged.is_none() { DELETED_RETURNS } else { WRONG_VERSION });
        }
        let mut is_duplicate = false;
        let removes_data = match step {
            Step::Store { .. } if has_two_contents(after) => return Some(TWO_CONTENTS),
            Step::Send(Message::Discard { shard, config })
            | Step::Deliver(Message::Discard { shard, config }) => {
                if before.is_restored && self.is_in_use(before, shard, config) {
                    return Some(USED_SHARD_DISCARDED);
                }
                is_duplicate = self.holder_has(after, shard, config);
                true
            }
            Step::Swap { .. } | Step::Copy { .. } | Step::DiscardSurplus { .. } => true,
            _ => false,
        };
        if !after.is_beyond_tolerance && !after.is_restored && !self.is_readable(after) {
            return Some(UNREADABLE);
        }
        // A stranded member stops its volume, so only restored masters may cause one.
        if self.scenario.removed.is_empty() && !after.is_restored && self.has_stranded_member(after)
        {
            return Some(MEMBER_STRANDED);
        }
        let is_checked = removes_data && !is_duplicate && evidence == Evidence::Current;
        (is_checked && self.lowers_tolerance(before, after)).then_some(TOLERANCE_LOWERED)
    }

    /// Whether the scenario has run to its end, so that a search which finds nothing is not vacuous.
    pub(super) fn is_finished(&self, world: &World) -> bool {
        let config = self.tables.config(world.config);
        usize::from(world.operations) == self.scenario.operations.len()
            && usize::from(world.writes) == self.scenario.writes.len()
            && config.coding.as_ref().is_none_or(|coding| coding.stage == CodingStage::Coded)
            && active(&config).map(|generation| generation_index(generation.id))
                == self.final_base()
            && members_of(&config).all(|server| world.replica(server).is_some())
            && active(&config).is_none_or(|it| config.members.len() > it.code.parity_shards())
            && self.is_idle(world)
    }

    fn final_base(&self) -> Option<u8> {
        let operations = &self.scenario.operations;
        let encodings = operations.iter().filter(|it| matches!(it, Operation::Encode(_))).count();
        let generations = encodings as u8 + u8::from(self.scenario.coded.is_some());
        generations.checked_sub(1).filter(|_| operations.last() != Some(&Operation::Decode))
    }

    fn acknowledged(&self, world: &World) -> Version {
        self.scenario.version_after(world.writes)
    }

    /// Whether `content` includes every live needle.
    fn is_current(&self, world: &World, content: Version) -> bool {
        self.acknowledged(world).is_none_or(|version| content == Some(version))
    }

    fn has_stranded_member(&self, world: &World) -> bool {
        let config = self.tables.config(world.config);
        let mut replicas =
            config.holders().filter_map(|it| world.server(index_of(it.server)).replica);
        replicas.any(|replica| {
            self.conversion(Replica { config: world.config, ..replica }) == Conversion::Stranded
        })
    }

    /// Whether some replica can serve the volume. Members of the last writable epoch count, because
    /// the next seal takes them back.
    fn is_readable(&self, world: &World) -> bool {
        let config = self.tables.config(world.config);
        let mut replicas =
            config.holders().filter_map(|it| world.server(index_of(it.server)).replica);
        replicas.any(|replica| self.can_serve(world, &config, replica, ALL_SERVERS))
    }

    /// Whether a replica can read every live needle from `servers`, if need be after a switch.
    fn can_serve(
        &self,
        world: &World,
        config: &VolumeConfig,
        replica: Replica,
        servers: u8,
    ) -> bool {
        let successor = active(config).filter(|_| !self.scenario.needs_immediate_reads);
        replica.log == world.writes
            && replica.base.is_none_or(|base| {
                let generation = listed(config, base).or(successor);
                let content = generation.and_then(|it| read_base(world, it, servers));
                content.is_some_and(|content| self.is_current(world, content))
            })
    }

    /// Whether the shard's assigned holder has it intact. A copy on another server adds tolerance
    /// only by accident.
    fn holder_has(&self, world: &World, shard: ShardAt, decided_in: ConfigId) -> bool {
        let current = self.tables.config(world.config);
        let is_listed = listed(&current, shard.generation).is_some();
        let config = if is_listed { current } else { self.tables.config(decided_in) };
        let at =
            listed(&config, shard.generation).and_then(|it| shards_of(it).nth(shard.number.into()));
        at.and_then(|at| world.shard(at)).is_some_and(|file| file.health == Health::Intact)
    }

    /// Whether a step lowers the fault tolerance, either of the data that can be served or of the
    /// data on disk.
    fn lowers_tolerance(&self, before: &World, after: &World) -> bool {
        let served = |world: &World| {
            let config = self.tables.config(world.config);
            tolerance(|servers| {
                replicas_on(world, servers)
                    .any(|replica| self.can_serve(world, &config, replica, servers))
            })
        };
        let stored = |world: &World| tolerance(|servers| self.is_stored(world, servers));
        stored(after) < stored(before) || (!after.is_restored && served(after) < served(before))
    }

    fn is_stored(&self, world: &World, servers: u8) -> bool {
        let has_shard = |generation: usize, number: usize| {
            let shards =
                among(servers).filter_map(|at| world.server(at).shards[generation][number]);
            shards
                .filter(|shard| shard.health == Health::Intact)
                .any(|shard| self.is_current(world, shard.version))
        };
        let is_decodable = |generation| {
            (0..SHARDS).filter(|number| has_shard(generation, *number)).count() >= DATA_SHARDS
        };
        replicas_on(world, servers)
            .any(|replica| replica.base.is_none() && self.is_current(world, replica.version))
            || (0..GENERATIONS).any(is_decodable)
    }

    /// Whether a reachable replica depends on a shard file, and will not learn of a replacement from the
    /// configuration that discards it. A non-member whose epoch the restored masters have reused counts as
    /// behind them, because its report does not show the difference.
    fn is_in_use(&self, world: &World, shard: ShardAt, decided_in: ConfigId) -> bool {
        let decided = self.tables.config(decided_in);
        let is_moved = listed(&decided, shard.generation).is_some();
        (0..SERVERS).filter_map(|at| Some((at, world.replica(at)?))).any(|(server, replica)| {
            let config = self.tables.config(replica.config);
            let is_member = members_of(&decided).any(|member| member == server);
            let is_behind =
                config.epoch < decided.epoch || (config.epoch == decided.epoch && !is_member);
            let reads_here = listed(&config, shard.generation)
                .is_none_or(|generation| shards_of(generation).any(|at| at == shard));
            let is_switching = replica.output.is_some()
                && self.conversion(replica) == Conversion::Switch(generation_id(shard.generation));
            let is_stub = replica.base == Some(shard.generation);
            reads_here && if is_behind { is_stub && !is_moved } else { is_stub || is_switching }
        })
    }
}

fn among(servers: u8) -> impl Iterator<Item = u8> {
    (0..SERVERS).filter(move |server| servers & 1 << server != 0)
}

fn replicas_on(world: &World, servers: u8) -> impl Iterator<Item = Replica> {
    among(servers).filter_map(|server| world.server(server).replica)
}

fn has_two_contents(world: &World) -> bool {
    world.servers.iter().any(|server| {
        let mut shards = server.shards.iter().flatten().zip(world.first_contents.iter().flatten());
        shards.any(|(shard, first)| {
            shard.zip(*first).is_some_and(|(shard, first)| shard.version != first)
        })
    })
}
