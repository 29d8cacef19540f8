//! This master's in-memory state for erasure coding: the latest poll of the servers and, on the
//! leader, recent failures and planned moves. None of it is replicated. Take its locks after those
//! of the topology and the cluster state.

use std::{
    borrow::Borrow,
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::backoff::doubled;
use dulse_shared::{
    clock::BootTime,
    id::{ServerId, VolumeId},
    wire::{
        CodingJob, CodingJobState, CodingReport, CodingStage, CodingTask, ErasurePolicy,
        Generation, Incarnation, ShardId, ShardReport, VolumeConfig,
    },
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    config::MasterOptions,
    plan::coding::{CodingView, VolumeFacts},
};

/// The maximum backoff between two attempts at erasure coding work on a volume.
const MAX_PAUSE: Duration = Duration::from_secs(20 * 60);

/// The pause after an attempt that could not begin. It is short, because such an attempt costs
/// nothing and space may be freed at any moment.
const OBSTACLE_PAUSE: Duration = Duration::from_secs(3);

/// The erasure coding settings from this master's command line.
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
    /// Returns the effective erasure coding policy, given the flag and the cluster's default.
    pub(crate) fn policy(&self, state: &ClusterState) -> ErasurePolicy {
        match self.policy {
            Some(policy) => policy,
            None if state.codes_by_default => ErasurePolicy::Auto,
            None => ErasurePolicy::Off,
        }
    }
}

/// The shards, coding jobs and replicas that the volume servers reported in one poll.
#[derive(Debug, Default)]
pub struct CodingSurvey {
    /// The run of every server that was alive at the time of the poll.
    pub(crate) runs: BTreeMap<ServerId, Incarnation>,
    pub(crate) responded: BTreeSet<ServerId>,
    /// The servers that have an unusable data directory, whose shards may still come back.
    pub(crate) troubled: BTreeSet<ServerId>,
    /// What was reported about each volume that is erasure-coded, or has shards or coding jobs.
    pub volumes: BTreeMap<VolumeId, VolumeFacts>,
    pub shard_bytes: BTreeMap<ServerId, u64>,
    nothing: VolumeFacts,
}

impl CodingSurvey {
    pub(crate) fn new(
        state: &ClusterState,
        runs: BTreeMap<ServerId, Incarnation>,
        reports: &[impl Borrow<CodingReport>],
    ) -> Self {
        let mut survey = Self { runs, ..Self::default() };
        let coded = state.configs().filter(|config| config.coding.is_some());
        survey.volumes.extend(coded.map(|config| (config.id, VolumeFacts::default())));
        for report in reports.iter().map(Borrow::<CodingReport>::borrow) {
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
        for report in reports.iter().map(Borrow::<CodingReport>::borrow) {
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

    /// Whether the replica on `server`, which is not a member, may be moved to the trash. It may be
    /// the last full replica, so it stays until the members and their shards are confirmed intact.
    /// A stub may also be dropped during decoding, which may need its server for a full replica.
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

    /// Whether the replica on `server` may replace all other replicas. A stub whose shards are
    /// incomplete may not replace a replica that has different data.
    pub fn may_keep_only(&self, config: &VolumeConfig, server: ServerId) -> bool {
        let view = self.view(config);
        let Some(base) = view.facts.replicas.get(&server).and_then(|replica| replica.base) else {
            return true;
        };
        let generation = config.coding.as_deref().and_then(|coding| coding.generation(base));
        generation.is_some_and(|generation| view.is_complete(generation))
            || view.facts.replicas.values().all(|replica| replica.base == Some(base))
    }

    /// Whether an erasure-coded volume can never be read again: no full replica is known, and more
    /// shards than its code tolerates are missing from running servers or are on servers that are
    /// `gone`. The poll may still list a server that is gone.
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

/// When and why the last attempt at erasure coding work on a volume failed.
#[derive(Clone, Debug)]
pub struct FailedAttempt {
    pub at: BootTime,
    pub error: String,
    /// The number of consecutive failures before this one.
    repeats: u32,
    /// Whether the attempt had started work, which is now lost. Only such failures increase the
    /// backoff.
    had_begun: bool,
}

#[derive(Debug, Default)]
pub struct CodingBoard {
    settings: OnceLock<CodingSettings>,
    survey: Mutex<Arc<CodingSurvey>>,
    survey_number: AtomicU64,
    pub failures: Mutex<BTreeMap<VolumeId, FailedAttempt>>,
    /// The planned shard moves: the target server of each shard.
    pub moves: Mutex<BTreeMap<ShardId, ServerId>>,
    /// Wakes the erasure coding coordinator for an immediate round.
    pub wake: Notify,
}

impl CodingBoard {
    pub(crate) fn configure(&self, settings: CodingSettings) {
        self.settings.get_or_init(|| settings);
    }

    pub fn settings(&self) -> CodingSettings {
        self.settings.get().copied().unwrap_or_else(|| MasterOptions::default().into())
    }

    pub fn survey(&self) -> Arc<CodingSurvey> {
        self.survey.lock().clone()
    }

    pub fn publish(&self, survey: Arc<CodingSurvey>) {
        *self.survey.lock() = survey;
        self.survey_number.fetch_add(1, Ordering::Release);
    }

    /// The number of surveys so far. A poll that finds nothing new publishes none.
    pub(crate) fn survey_number(&self) -> u64 {
        self.survey_number.load(Ordering::Acquire)
    }

    /// Requests that a shard be rebuilt on the server `to`, and wakes the coordinator.
    pub(crate) fn move_shard(&self, shard: ShardId, to: ServerId) {
        self.moves.lock().insert(shard, to);
        self.wake.notify_one();
    }

    /// Whether a volume's backoff has elapsed. The backoff is `pause` after one failure, and
    /// doubles with each further one.
    pub(crate) fn is_backoff_over(&self, volume: VolumeId, pause: Duration, now: BootTime) -> bool {
        self.failures.lock().get(&volume).is_none_or(|failure| {
            let backoff = doubled(pause, failure.repeats, MAX_PAUSE);
            now.since(failure.at) >= if failure.had_begun { backoff } else { OBSTACLE_PAUSE }
        })
    }

    /// Records the failure of an attempt that had started work.
    pub(crate) fn note_failure(&self, volume: VolumeId, error: String, at: BootTime) {
        self.note(volume, error, at, true);
    }

    /// Records why an attempt could not begin. This does not increase the backoff.
    pub fn note_obstacle(&self, volume: VolumeId, error: String, at: BootTime) {
        self.note(volume, error, at, false);
    }

    /// Records a failed attempt, and logs the error unless it repeats the volume's previous one.
    fn note(&self, volume: VolumeId, error: String, at: BootTime, had_begun: bool) {
        let mut failures = self.failures.lock();
        let repeats = failures
            .get(&volume)
            .map_or(0, |before| before.repeats.saturating_add(before.had_begun.into()));
        let before =
            failures.insert(volume, FailedAttempt { at, error: error.clone(), repeats, had_begun });
        if before.is_none_or(|before| before.error != error) {
            tracing::warn!("erasure coding of volume {volume}: {error}");
        }
    }
}

/// Whether the job is a running rebuild of a shard.
pub(crate) fn is_rebuilding(job: &CodingJob) -> bool {
    matches!((job.task, &job.state), (CodingTask::Rebuild { .. }, CodingJobState::Running { .. }))
}

/// How many more shards are present than are needed to read the data. `None` if there are too few
/// to rebuild any.
pub(crate) fn spare_shards(view: &CodingView<'_>, generation: &Generation) -> Option<usize> {
    let numbers = 0..generation.code.total_shards();
    let present = numbers.filter(|number| view.shard(generation, *number).is_some()).count();
    present.checked_sub(generation.code.data_shards())
}
