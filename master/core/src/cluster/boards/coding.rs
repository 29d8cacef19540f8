//! What this master knows about shards: the latest poll, and on the leader recent failures and planned moves.
//! None of it is replicated. Its lock comes after those of the topology and the cluster state.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
    time::Duration,
};

use dulse_master_raft::{cluster_state::ClusterState, config::MasterOptions};
use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
    wire::{
        CodingReport, CodingStage, ErasurePolicy, FeatureLevel, Generation, Incarnation, ShardId,
        ShardReport, VolumeConfig,
    },
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::plan::coding::{CodingView, VolumeFacts};

/// The longest pause between two attempts on a volume.
const MAX_PAUSE: Duration = Duration::from_secs(20 * 60);

/// The pause after an attempt that could not begin. It cost nothing, and space may be free any moment.
const OBSTACLE_PAUSE: Duration = Duration::from_secs(3);

/// The flags of this master.
#[derive(Clone, Copy, Debug)]
pub struct CodingSettings {
    pub policy: Option<ErasurePolicy>,
    pub(crate) erasure_after: Duration,
    pub(crate) shard_repair_delay: Duration,
}

impl From<MasterOptions> for CodingSettings {
    fn from(options: MasterOptions) -> Self {
        let MasterOptions { erasure_coding: policy, erasure_after, shard_repair_delay, .. } =
            options;
        Self { policy, erasure_after, shard_repair_delay }
    }
}

impl CodingSettings {
    /// The policy in force.
    pub(crate) fn policy(&self, state: &ClusterState) -> ErasurePolicy {
        match self.policy {
            _ if state.feature_level < FeatureLevel::ERASURE_CODING => ErasurePolicy::Off,
            Some(policy) => policy,
            None if state.codes_by_default => ErasurePolicy::Auto,
            None => ErasurePolicy::Off,
        }
    }
}

/// The responses to one poll.
#[derive(Debug, Default)]
pub struct Survey {
    /// Every server that was alive.
    pub(crate) runs: BTreeMap<ServerId, Incarnation>,
    pub(crate) responded: BTreeSet<ServerId>,
    /// Servers with a data directory that cannot be used. Its shards may return.
    pub(crate) troubled: BTreeSet<ServerId>,
    /// Of the volumes that are coded, or have shards or jobs.
    pub volumes: BTreeMap<VolumeId, VolumeFacts>,
    pub shard_bytes: BTreeMap<ServerId, u64>,
    nothing: VolumeFacts,
}

impl Survey {
    pub(crate) fn new(
        state: &ClusterState,
        runs: BTreeMap<ServerId, Incarnation>,
        reports: &[CodingReport],
    ) -> Self {
        let mut survey = Self { runs, ..Self::default() };
        let coded = state.configs().filter(|config| config.coding.is_some());
        survey.volumes.extend(coded.map(|config| (config.id, VolumeFacts::default())));
        for report in reports {
            survey.responded.insert(report.server);
            for shard in &report.shards {
                survey
                    .volumes
                    .entry(shard.id.volume)
                    .or_default()
                    .shards
                    .push((report.server, *shard));
                *survey.shard_bytes.entry(report.server).or_default() += shard.size_bytes;
            }
            for job in &report.jobs {
                survey
                    .volumes
                    .entry(job.volume)
                    .or_default()
                    .jobs
                    .push((report.server, job.clone()));
            }
        }
        for report in reports {
            for replica in &report.replicas {
                if let Some(facts) = survey.volumes.get_mut(&replica.volume) {
                    facts.replicas.insert(report.server, *replica);
                }
            }
        }
        survey
    }

    pub fn view<'a>(&'a self, config: &'a VolumeConfig) -> CodingView<'a> {
        let facts = self.volumes.get(&config.id).unwrap_or(&self.nothing);
        CodingView { config, runs: &self.runs, facts }
    }

    pub(crate) fn has_shard(&self, server: ServerId, id: ShardId) -> bool {
        let mut shards = self.volumes.get(&id.volume).into_iter().flat_map(|facts| &facts.shards);
        shards.any(|(at, shard)| (*at, shard.id) == (server, id))
    }

    pub fn shard_bytes_of(&self, volume: VolumeId) -> u64 {
        let shards = self.volumes.get(&volume).into_iter().flat_map(|facts| &facts.shards);
        shards.map(|(_, shard)| shard.size_bytes).sum()
    }

    /// Whether a replica that is no member may go to the trash. It may be the last full one. A stub goes during a
    /// decoding too, which may need its server for a full replica.
    pub(crate) fn may_drop_replica(&self, config: &VolumeConfig, server: ServerId) -> bool {
        let (Some(coding), view) = (config.coding.as_deref(), self.view(config)) else {
            return true;
        };
        let is_stub =
            view.facts.replicas.get(&server).is_some_and(|replica| replica.base.is_some());
        view.is_settled() || (coding.stage == CodingStage::Decoding && is_stub)
    }

    /// Whether enough shards were reported to read a coded volume.
    pub fn has_enough_shards(&self, config: &VolumeConfig) -> bool {
        let active = config.coding.as_deref().and_then(|coding| coding.active());
        active.is_some_and(|generation| spare_shards(&self.view(config), generation).is_some())
    }

    /// Whether the replica on `server` may replace all others. A stub of incomplete shards may not replace one
    /// that has other data.
    pub fn may_keep_only(&self, config: &VolumeConfig, server: ServerId) -> bool {
        let view = self.view(config);
        let Some(base) = view.facts.replicas.get(&server).and_then(|replica| replica.base) else {
            return true;
        };
        let generation = config.coding.as_deref().and_then(|coding| coding.generation(base));
        generation.is_some_and(|generation| view.is_complete(generation))
            || view.facts.replicas.values().all(|replica| replica.base == Some(base))
    }

    /// Whether a coded volume can never be read again: more shards than it can lose are missing from running
    /// servers or lie on those that are `gone`, and no full replica is known. The poll may still list a server
    /// that is gone.
    pub fn is_lost(&self, config: &VolumeConfig, gone: impl Fn(ServerId) -> bool) -> bool {
        let view = self.view(config);
        let coded = config.coding.as_deref().filter(|coding| coding.stage == CodingStage::Coded);
        let Some(generation) = coded.and_then(|coding| coding.active()) else { return false };
        let is_lost = |(number, holder): &(usize, &ServerId)| {
            let has_it = |(server, shard): &(ServerId, ShardReport)| {
                (shard.id.generation, usize::from(shard.id.number)) == (generation.id, *number)
                    && !gone(*server)
            };
            !view.facts.shards.iter().any(has_it)
                && ((self.responded.contains(holder) && !self.troubled.contains(holder))
                    || gone(**holder))
        };
        generation.holders.iter().enumerate().filter(is_lost).count()
            > generation.code.parity_shards()
            && view.facts.replicas.iter().all(|(at, replica)| replica.base.is_some() || gone(*at))
    }
}

/// Why the last attempt on a volume failed.
#[derive(Clone, Debug)]
pub struct Failure {
    pub at: BootTime,
    pub error: String,
    /// Failures before this one, in a row.
    repeats: u32,
    /// Whether work was done and lost.
    had_begun: bool,
}

#[derive(Debug, Default)]
pub struct CodingBoard {
    settings: OnceLock<CodingSettings>,
    survey: Mutex<Arc<Survey>>,
    pub failures: Mutex<BTreeMap<VolumeId, Failure>>,
    /// Where a balance wants shards to be.
    pub moves: Mutex<BTreeMap<ShardId, ServerId>>,
    /// Ends the coordinator's pause.
    pub wake: Notify,
}

impl CodingBoard {
    pub(crate) fn configure(&self, settings: CodingSettings) {
        self.settings.get_or_init(|| settings);
    }

    pub fn settings(&self) -> CodingSettings {
        self.settings.get().copied().unwrap_or_else(|| MasterOptions::default().into())
    }

    pub fn survey(&self) -> Arc<Survey> {
        self.survey.lock().clone()
    }

    pub fn publish(&self, survey: Arc<Survey>) {
        *self.survey.lock() = survey;
    }

    /// Has a shard rebuilt on another server.
    pub(crate) fn move_shard(&self, shard: ShardId, to: ServerId) {
        self.moves.lock().insert(shard, to);
        self.wake.notify_one();
    }

    /// Whether a volume may be tried again: `pause` after one failure, and twice as long after each further one.
    pub(crate) fn has_rested(&self, volume: VolumeId, pause: Duration, now: BootTime) -> bool {
        self.failures.lock().get(&volume).is_none_or(|failure| {
            let backoff = pause.saturating_mul(1 << failure.repeats.min(16)).min(MAX_PAUSE);
            now.since(failure.at) >= if failure.had_begun { backoff } else { OBSTACLE_PAUSE }
        })
    }

    /// Remembers an attempt that began and failed.
    pub(crate) fn note_failure(&self, volume: VolumeId, error: String, at: BootTime) {
        self.note(volume, error, at, true);
    }

    /// Remembers why an attempt could not begin.
    pub fn note_obstacle(&self, volume: VolumeId, error: String, at: BootTime) {
        self.note(volume, error, at, false);
    }

    /// Logs the error unless it repeats the last one.
    fn note(&self, volume: VolumeId, error: String, at: BootTime, had_begun: bool) {
        let mut failures = self.failures.lock();
        let repeats = failures
            .get(&volume)
            .map_or(0, |before| before.repeats.saturating_add(before.had_begun.into()));
        let before =
            failures.insert(volume, Failure { at, error: error.clone(), repeats, had_begun });
        if before.is_none_or(|before| before.error != error) {
            tracing::warn!("erasure coding of volume {volume}: {error}");
        }
    }
}

/// The shards beyond the k that are needed. `None` if there are too few to rebuild any.
pub(crate) fn spare_shards(view: &CodingView<'_>, generation: &Generation) -> Option<usize> {
    let numbers = 0..generation.code.total_shards();
    let present = numbers.filter(|number| view.shard(generation, *number).is_some()).count();
    present.checked_sub(generation.code.data_shards())
}
