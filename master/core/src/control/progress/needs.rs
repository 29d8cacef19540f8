//! The copies of replicas and shards that a volume needs, and how far they have come. Does no I/O.

use std::collections::BTreeMap;

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    id::ServerId,
    wire::{Coding, CodingJobState, CodingTask, DiskType, ShardId, VolumeConfig, VolumeState},
};

use crate::{
    cluster::boards::CodingSurvey,
    control::replication::{awaited_member, is_being_created},
    topology::{Topology, has_healthy_replica},
};

/// A number of copies, and their total size.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Amount {
    pub(super) copies: usize,
    pub(super) bytes: u64,
}

impl Amount {
    const fn add(&mut self, copies: usize, bytes_each: u64) {
        self.copies += copies;
        self.bytes += copies as u64 * bytes_each;
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Need {
    pub(super) repairs: Amount,
    pub(super) moves: Amount,
    /// The type of disk that the copy needs.
    pub(super) disk: DiskType,
    /// The server that sends the volume's next replica.
    pub(super) source: Option<ServerId>,
    /// The server that receives a copy now. `None` while the volume waits for its turn.
    pub(super) target: Option<ServerId>,
    /// The bytes that have arrived. `None` while the target reports none, as during an installation.
    pub(super) done_bytes: Option<u64>,
    /// The bytes that the volume's other erasure coding jobs have processed. A drain may wait for them.
    pub(super) converted_bytes: u64,
    /// Whether the copy waits on purpose, for a server that may return.
    pub(super) is_deferred: bool,
    /// Whether the target is too old to report its progress.
    pub(super) is_unreported: bool,
    pub(super) shard_error: Option<(ServerId, String)>,
}

/// What the leader knows at one moment.
pub(super) struct Inputs<'a> {
    pub(super) state: &'a ClusterState,
    pub(super) topology: &'a Topology,
    pub(super) survey: &'a CodingSurvey,
    pub(super) shard_moves: &'a BTreeMap<ShardId, ServerId>,
    pub(super) now_secs: u64,
}

impl Inputs<'_> {
    /// `None` if the volume needs no copy, or has no replica to copy from.
    pub(super) fn need_of(&self, config: &VolumeConfig) -> Option<Need> {
        let Self { state, topology, .. } = *self;
        if is_being_created(state, topology, config) {
            return None;
        }
        let (source, _) = topology.reports_of(config).next()?;
        let disk = config.disk.clone();
        let mut need =
            Need { disk, source: Some(source.id), done_bytes: Some(0), ..Need::default() };
        self.add_replicas(config, &mut need);
        self.add_shards(config, &mut need);
        (need.repairs.copies + need.moves.copies > 0).then_some(need)
    }

    fn add_replicas(&self, config: &VolumeConfig, need: &mut Need) {
        let Self { state, topology, .. } = *self;
        let id = config.id;
        let repaired = match config.state {
            VolumeState::Repairing { target } => Some(target),
            _ => None,
        };
        let sound = || {
            topology.reports_of(config).map(|(server, _)| server).filter(|server| {
                has_healthy_replica(server, id)
                    && !server.is_stale(config)
                    && Some(server.id) != repaired
            })
        };
        let Some(size_bytes) = sound().next().map(|source| source.volumes[&id].size_bytes) else {
            return;
        };
        let missing = config.log_copies().saturating_sub(sound().count());
        let staying = sound().filter(|server| !state.is_leaving(id, server.id)).count();
        let moving = config.log_copies().saturating_sub(staying + missing);
        if missing + moving == 0 {
            return;
        }
        need.repairs.add(missing, size_bytes);
        need.moves.add(moving, size_bytes);
        need.is_deferred = awaited_member(config, state, topology, self.now_secs).is_some();
        let target = repaired.or_else(|| topology.staged.targets.get(&id).copied());
        let Some(target) = target.and_then(|id| topology.server(id)) else { return };
        need.target = if topology.staged.paused.contains(&id) { None } else { Some(target.id) };
        need.is_unreported = target.details.copies.is_none();
        let received_bytes = target.details.copy_state(id).and_then(|copy| copy.received_bytes);
        let stored_bytes = || Some(target.volumes.get(&id)?.size_bytes);
        need.done_bytes = received_bytes.or_else(stored_bytes);
    }

    fn add_shards(&self, config: &VolumeConfig, need: &mut Need) {
        let Some(generation) = config.coding.as_deref().and_then(Coding::active) else { return };
        let view = self.survey.view(config);
        let shards = view.facts.shards.iter().filter(|(_, it)| it.id.generation == generation.id);
        let Some(shard_bytes) = shards.map(|(_, shard)| shard.size_bytes).max() else { return };
        let mut is_holder_away = false;
        for (number, holder) in generation.holders.iter().enumerate() {
            match view.shard(generation, number).filter(|shard| !shard.is_corrupt) {
                None => {
                    need.repairs.add(1, shard_bytes);
                    is_holder_away |= !self.survey.responded.contains(holder);
                }
                Some(shard) => {
                    let is_moved = self.shard_moves.get(&shard.id).is_some_and(|to| to != holder);
                    let is_leaving = is_moved || self.state.leaving.contains(holder);
                    need.moves.add(is_leaving.into(), shard_bytes);
                }
            }
        }
        for (server, job) in &view.facts.jobs {
            match (job.task, &job.state) {
                (CodingTask::Rebuild { .. }, CodingJobState::Running { done_bytes, .. }) => {
                    need.target = Some(*server);
                    need.done_bytes = need.done_bytes.map(|bytes| bytes + done_bytes);
                }
                (_, CodingJobState::Running { done_bytes, .. }) => {
                    need.converted_bytes += done_bytes
                }
                (_, CodingJobState::Failed { error }) => {
                    need.shard_error = Some((*server, error.clone()));
                }
                (_, CodingJobState::Done) => {}
            }
        }
        // The shard repair delay may still run. A missing shard has a finding for an operator anyway.
        need.is_deferred |= is_holder_away && need.target.is_none() && need.shard_error.is_none();
    }
}
