//! Decides which shard is rebuilt next, and on which server. Repair, drain and balance all result
//! in the same rebuild order.
//!
//! A volume has one rebuild at a time: adopting the rebuilt shard begins an epoch, which would
//! invalidate a second rebuild.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use dulse_master_raft::cluster_state::Recoding;
use dulse_shared::{
    clock::{BootTime, Clock},
    id::{ServerId, VolumeId},
    wire::{
        Coding, CodingJobState, CodingStage, CodingTask, Generation, ShardId, VolumeConfig,
        VolumeState,
    },
};

use super::{
    balance::shard_targets,
    cluster_view::ClusterView,
    schedule::{is_membership_stable, may_begin_conversion},
    sites::{ShardSites, other_holders},
    stalled_decoding::StalledDecoding,
};
use crate::{
    cluster::boards::{CodingBoard, CodingSurvey, is_rebuilding, spare_shards},
    placement::{ServerCapacity, is_forgotten},
    plan::coding::{CodingView, adopt_shard},
};

/// The maximum number of shards that one server rebuilds at a time.
const REBUILDS_AT_ONCE: usize = 2;
/// The minimum time between two rebuild orders for one shard.
const RETRY_PAUSE: Duration = Duration::from_secs(3);
/// The minimum time between rebuilds of a shard that has pages which could not be reconstructed. A
/// retry may succeed once another holder has returned.
const LOST_PAGES_PAUSE: Duration = Duration::from_secs(3_600);
/// How long a shard's holder may be absent, with no failure domain to replace it, before the volume
/// gets a narrower code.
const NARROWING_DELAY: Duration = Duration::from_secs(24 * 3_600);

pub(super) enum Repair {
    Rebuild { server: ServerId, generation: Generation, task: CodingTask },
    Recode(Recoding),
}

/// The reason for rebuilding a shard. The variants are ordered from most to least urgent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum RebuildReason {
    Lost,
    Corrupt,
    Draining,
    Balancing(ServerId),
}

/// The leader's state for shard repair, kept between rounds.
#[derive(Default)]
pub(super) struct ShardRepairState {
    absent_since: BTreeMap<ServerId, BootTime>,
    ordered_at: BTreeMap<ShardId, BootTime>,
}

/// The inputs and the working state for planning one round of shard repair.
struct Planner<'a> {
    cluster_view: ClusterView<'a>,
    survey: &'a CodingSurvey,
    board: &'a CodingBoard,
    clock: &'a Clock,
    memory: &'a mut ShardRepairState,
    rebuilding: HashMap<ServerId, usize>,
    /// Whether a volume may still be converted to a narrower code in this round. Only one may, so
    /// that the next sees the space that it takes.
    may_narrow: bool,
}

impl ShardRepairState {
    /// Plans the next repair step for each volume that needs one, starting with the volumes that
    /// have the fewest spare shards.
    pub(super) fn plan(
        &mut self,
        cluster_view: ClusterView<'_>,
        survey: &CodingSurvey,
        board: &CodingBoard,
        clock: &Clock,
    ) -> Vec<(VolumeId, Repair)> {
        let now = clock.boot();
        self.absent_since.retain(|server, _| !survey.responded.contains(server));
        self.ordered_at.retain(|_, at| now.since(*at) < LOST_PAGES_PAUSE);
        let mut rebuilding = HashMap::new();
        for (server, job) in survey.volumes.values().flat_map(|facts| &facts.jobs) {
            *rebuilding.entry(*server).or_default() += usize::from(is_rebuilding(job));
        }
        let configs = survey.volumes.keys().filter_map(|id| cluster_view.state.volume(*id));
        let mut generations: Vec<(usize, &VolumeConfig, &Generation)> = configs
            .filter_map(|config| {
                let generation = config.coding.as_deref()?.active()?;
                Some((spare_shards(&survey.view(config), generation)?, config, generation))
            })
            .collect();
        generations.sort_by_key(|(spare, ..)| *spare);
        let may_narrow = may_begin_conversion(cluster_view, survey)
            && is_membership_stable(cluster_view, board.settings(), now);
        let mut planner =
            Planner { cluster_view, survey, board, clock, memory: self, rebuilding, may_narrow };
        let planned = generations.into_iter().filter_map(|(_, config, generation)| {
            Some((config.id, planner.next_step(&survey.view(config), generation)?))
        });
        planned.collect()
    }
}

/// Why a draining server's shard can neither be moved nor be dropped by converting to a narrower
/// code. `None` if nothing blocks the drain.
pub(crate) fn drain_obstacle(
    cluster_view: ClusterView<'_>,
    survey: &CodingSurvey,
    config: &VolumeConfig,
    server: ServerId,
) -> Option<String> {
    if let Some(stalled) = StalledDecoding::of(cluster_view, survey, config) {
        return Some(stalled.to_string());
    }
    let coding = config.coding.as_deref().filter(|coding| coding.stage == CodingStage::Coded)?;
    let generation = coding.active()?;
    let sites = ShardSites::of(cluster_view.state, cluster_view.topology, config);
    if sites.domain_count() < generation.code.total_shards() {
        return cluster_view.narrow(config, coding, &sites).err();
    }
    let number = generation.holders.iter().position(|holder| *holder == server)?;
    let shard = survey.view(config).shard(generation, number)?;
    let targets = shard_targets(cluster_view, config, shard.id, shard.size_bytes);
    targets.is_empty().then(|| "no failure domain without a shard has space for one".to_owned())
}

impl Planner<'_> {
    fn next_step(&mut self, view: &CodingView<'_>, generation: &Generation) -> Option<Repair> {
        if let Some(coding) = adoption(view, generation) {
            return Some(Repair::Recode(self.cluster_view.recoding(view.config, Some(coding))));
        }
        let shard = |number| ShardId { volume: view.config.id, generation: generation.id, number };
        let shards = (0..generation.code.total_shards() as u8).map(shard);
        let mut needs: Vec<(RebuildReason, ShardId)> =
            shards.filter_map(|shard| Some((self.need(view, generation, shard)?, shard))).collect();
        if needs.is_empty() || view.facts.jobs.iter().any(|(_, job)| is_rebuilding(job)) {
            return None;
        }
        needs.sort_unstable();
        let sites =
            ShardSites::of(self.cluster_view.state, self.cluster_view.topology, view.config);
        let placed = needs.iter().find_map(|(need, shard)| {
            Some((*shard, self.target(view, generation, &sites, *need, *shard)?))
        });
        let Some((shard, server)) = placed else {
            return self.narrow(view, generation, &sites, &needs).map(Repair::Recode);
        };
        let now = self.clock.boot();
        let running = self.rebuilding.entry(server).or_default();
        let is_recent =
            self.memory.ordered_at.get(&shard).is_some_and(|at| now.since(*at) < RETRY_PAUSE);
        if is_recent || *running >= REBUILDS_AT_ONCE {
            return None;
        }
        *running += 1;
        self.memory.ordered_at.insert(shard, now);
        let task = CodingTask::Rebuild { number: shard.number, epoch: view.config.epoch };
        Some(Repair::Rebuild { server, generation: generation.clone(), task })
    }

    fn need(
        &mut self,
        view: &CodingView<'_>,
        generation: &Generation,
        id: ShardId,
    ) -> Option<RebuildReason> {
        let holder = *generation.holders.get(usize::from(id.number))?;
        let Some(shard) = view.shard(generation, id.number.into()) else {
            let is_lost = self.survey.responded.contains(&holder) || self.is_given_up(holder);
            return is_lost.then_some(RebuildReason::Lost);
        };
        let mut moves = self.board.moves.lock();
        if moves.get(&id) == Some(&holder) {
            moves.remove(&id);
        }
        if self.cluster_view.state.leaving.contains(&holder) {
            Some(RebuildReason::Draining)
        } else if shard.is_corrupt
            || (shard.lost_pages > 0 && !self.memory.ordered_at.contains_key(&id))
        {
            Some(RebuildReason::Corrupt)
        } else {
            moves.get(&id).copied().map(RebuildReason::Balancing)
        }
    }

    fn absent_for(&mut self, server: ServerId) -> Duration {
        let now = self.clock.boot();
        now.since(*self.memory.absent_since.entry(server).or_insert(now))
    }

    /// Whether the shards of an unresponsive server should be rebuilt elsewhere. A rebuild reads k
    /// times their size, so a server that may be restarting is waited for.
    fn is_given_up(&mut self, server: ServerId) -> bool {
        let ClusterView { state, topology } = self.cluster_view;
        let is_replaced = topology.server(server).is_some_and(|gone| {
            topology.alive().any(|other| other.id != server && other.url == gone.url)
        });
        let is_awaited =
            state.awaited.get(&server).is_some_and(|until| self.clock.wall_secs() < *until);
        let is_overdue = self.absent_for(server) >= self.board.settings().shard_repair_delay;
        is_replaced || is_forgotten(state, topology, server) || (is_overdue && !is_awaited)
    }

    /// Chooses the server on which to rebuild a shard: its current holder, a server that has an
    /// older file of it, or the best server in an unused failure domain. Servers that have just
    /// failed to rebuild it come last.
    fn target(
        &self,
        view: &CodingView<'_>,
        generation: &Generation,
        sites: &ShardSites,
        need: RebuildReason,
        id: ShardId,
    ) -> Option<ServerId> {
        let holder = *generation.holders.get(usize::from(id.number))?;
        let others = other_holders(self.cluster_view.topology, generation, holder);
        let sizes =
            view.facts.shards.iter().filter(|(_, shard)| shard.id.generation == generation.id);
        let shard_bytes = sizes.map(|(_, shard)| shard.size_bytes).max()?;
        let has_failed = |server| {
            let mut jobs = view.facts.jobs.iter().filter(|(at, _)| *at == server);
            jobs.any(|(_, job)| {
                matches!(
                    (job.task, &job.state),
                    (CodingTask::Rebuild { .. }, CodingJobState::Failed { .. })
                )
            })
        };
        let mut capacities = sites.ranked(&others);
        let usable_bytes = |capacity: &ServerCapacity| match need {
            // The new file replaces the corrupt one.
            RebuildReason::Corrupt if capacity.server == holder => capacity.reclaim_bytes,
            RebuildReason::Lost => capacity.repair_bytes,
            _ => capacity.new_replica_bytes,
        };

        capacities.retain(|capacity| shard_bytes <= usable_bytes(capacity));
        capacities.retain(|capacity| {
            let racks = others.iter().map(|(_, rack)| *rack).chain([&*capacity.rack]);
            // A shard in the wrong rack is better than none.
            let keeps_racks = need <= RebuildReason::Corrupt || sites.survives_racks(generation.code, racks);
            let is_meant =
                !matches!(need, RebuildReason::Balancing(to) if to != capacity.server || has_failed(to));
            let is_free =
                capacity.server == holder || !generation.holders.contains(&capacity.server);
            keeps_racks && is_meant && is_free && self.survey.responded.contains(&capacity.server)
        });
        let has_file =
            |server| view.facts.shards.iter().any(|(at, shard)| (*at, shard.id) == (server, id));
        capacities.sort_by_key(|capacity| {
            let adds_dependency = sites.adds_dependency(capacity, &others, generation.code);
            (
                has_failed(capacity.server),
                capacity.server != holder,
                adds_dependency,
                !has_file(capacity.server),
            )
        });
        if capacities.is_empty() {
            self.board.moves.lock().remove(&id);
        }
        capacities.first().map(|capacity| capacity.server)
    }

    /// Plans the conversion to a narrower code, or back to replicas, for a volume that has
    /// permanently lost a failure domain.
    fn narrow(
        &mut self,
        view: &CodingView<'_>,
        generation: &Generation,
        sites: &ShardSites,
        needs: &[(RebuildReason, ShardId)],
    ) -> Option<Recoding> {
        let ClusterView { state, topology } = self.cluster_view;
        let config = view.config;
        let may_change =
            |coding: &&Coding| matches!(coding.stage, CodingStage::Coded | CodingStage::Switching);
        let coding = config.coding.as_deref().filter(may_change).filter(|_| self.may_narrow)?;
        let mut homeless =
            needs.iter().filter_map(|(_, id)| generation.holders.get(usize::from(id.number)));
        let is_for_good = homeless.any(|holder| {
            state.leaving.contains(holder)
                || is_forgotten(state, topology, *holder)
                || (!self.survey.responded.contains(holder)
                    && self.absent_for(*holder) >= NARROWING_DELAY)
        });
        let domains = sites.domain_count();
        let now = self.clock.boot();
        let is_backoff_over = self.board.is_backoff_over(config.id, RETRY_PAUSE, now);
        if !is_for_good || domains >= generation.code.total_shards() || !is_backoff_over {
            return None;
        }
        // There are enough domains for the volume's missing members, so wait for their repair.
        if config.state != VolumeState::Writable && domains >= config.log_copies() {
            return None;
        }
        let planned = self.cluster_view.narrow(config, coding, sites);
        self.may_narrow = planned.is_err();
        planned.map_err(|error| self.board.note_obstacle(config.id, error, now)).ok()
    }
}

/// Returns the coding state that adopts a shard which was rebuilt on another server. `None` if
/// there is no such shard, or the current holder has a better one.
fn adoption(view: &CodingView<'_>, generation: &Generation) -> Option<Coding> {
    let mut shards =
        view.facts.shards.iter().filter(|(_, shard)| shard.id.generation == generation.id);
    shards.find_map(|(server, shard)| {
        let old = view.shard(generation, shard.id.number.into());
        let is_better = shard.is_intact() || old.is_none_or(|old| !old.is_intact());
        is_better.then(|| adopt_shard(view, *server, shard))?
    })
}
