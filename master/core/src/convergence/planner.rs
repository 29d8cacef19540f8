//! Decides which automatic data movement is due. It performs no I/O.
//!
//! One volume moves at a time. Nothing moves while a repair can proceed. After a server has just
//! failed, only unreadable replicas do.

use std::time::Duration;

use dulse_master_raft::cluster_state::{Move, desired::DesiredState};
use dulse_shared::{
    clock::BootTime,
    id::VolumeId,
    wire::{VolumeConfig, VolumeState},
};

use super::{
    raise::{next_raise, pending_raises},
    separation::crowded_volumes,
    served::{ServedLayout, served_layouts},
    space::{Movable, plan_space},
};
use crate::{
    cluster::{Cluster, boards::CodingSurvey},
    coding::{ClusterView, StalledDecoding, has_shard_work, is_membership_stable},
    control::replication::is_being_created,
    placement::{TargetFinder, can_place, capacities},
    topology::unreadable::{has_readable_member, unreadable_members},
    volume_layout::{Layouts, former_replicas::is_verifying_move},
};

/// The pause after a successful move, in which heartbeats report the freed space.
const SETTLE_PAUSE: Duration = Duration::from_millis(1_200);
/// The pause after a failed move. It is also the longest wait for a source to delete what was
/// moved.
const FAILURE_PAUSE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Step {
    Raise(VolumeId),
    Move(Movable, Move),
}

/// Plans automatic moves and replication raises, one at a time, and holds the leader's state
/// between rounds.
#[derive(Debug, Default)]
pub(crate) struct ConvergencePlanner {
    /// The last move, and when it was last seen under way.
    last_move: Option<(Movable, Move, BootTime)>,
    resumes_at: BootTime,
}

impl ConvergencePlanner {
    pub(crate) fn plan(&mut self, cluster: &Cluster) -> Option<Step> {
        if !cluster.log.leads() {
            *self = Self::default();
            return None;
        }
        let desired = cluster.log.desired();
        let served = served_layouts(cluster);
        let layouts = cluster.layouts();
        let survey = cluster.coding.survey();
        let now = cluster.clock.boot();
        let step = cluster.read(|state, topology| {
            let cluster_view = ClusterView { state, topology };
            if cluster.awaits_members(state, topology)
                || is_copying(cluster_view, &layouts)
                || has_shard_work(&cluster.coding)
            {
                if let Some((.., seen_at)) = &mut self.last_move {
                    *seen_at = now;
                }
                return None;
            }
            self.await_last_move(cluster_view, &survey, now);
            if self.is_moving(now) {
                return None;
            }
            let replacement = replace_unreadable(cluster_view, &layouts);
            if replacement.is_some()
                || !is_membership_stable(cluster_view, cluster.coding.settings(), now)
            {
                return replacement;
            }
            let raise = desired.default_replication.and_then(|default| {
                next_raise(
                    cluster_view,
                    &pending_raises(cluster_view, &desired, default),
                    default.placement,
                )
                .ok()?
            });
            let next_move = || {
                served.iter().find_map(|layout| next_move(cluster_view, &survey, &layouts, layout))
            };
            raise
                .map(Step::Raise)
                .or_else(|| separate_replicas(cluster_view, &desired, &layouts))
                .or_else(next_move)
                .or_else(|| move_for_decoding(cluster_view, &survey))
        });
        if let Some(Step::Move(item, moved)) = step {
            self.last_move = Some((item, moved, now));
        }
        step
    }

    /// Whether the last move, or the pause after it, is not over.
    pub(crate) fn is_moving(&self, now: BootTime) -> bool {
        self.last_move.is_some() || now < self.resumes_at
    }

    /// Clears `last_move` once it has failed or its source has freed the space. A plan made before
    /// that would move one volume too many.
    fn await_last_move(
        &mut self,
        cluster_view: ClusterView<'_>,
        survey: &CodingSurvey,
        now: BootTime,
    ) {
        let Some((item, Move { from, .. }, seen_at)) = self.last_move else { return };
        let config = cluster_view.state.volume(item.volume());
        let (has_failed, has_files) = match item {
            Movable::Replica(id) => (
                config.is_some_and(|config| config.has_member(from)),
                cluster_view.topology.live_report(from, id).is_some(),
            ),
            Movable::Shard(shard) => (
                config.is_some_and(|config| config.has_shard_on(from)),
                survey.has_shard(from, shard),
            ),
        };
        if has_failed || !has_files || now.since(seen_at) >= FAILURE_PAUSE {
            self.last_move = None;
            self.resumes_at = now.plus(if has_failed { FAILURE_PAUSE } else { SETTLE_PAUSE });
        }
    }
}

/// Whether a replica is being moved or repaired, or is about to be. A move has freed no space until its
/// verification has ended.
fn is_copying(cluster_view: ClusterView<'_>, layouts: &Layouts) -> bool {
    let ClusterView { state, topology } = cluster_view;
    let mut finder = TargetFinder::new(state, topology, std::iter::empty());
    let is_repairable = |config: &VolumeConfig| {
        let lacks_replicas = topology.reports_of(config).count() < config.log_copies();
        matches!(config.state, VolumeState::Repairing { .. })
            || (lacks_replicas && finder.has_target(config))
    };
    let is_doubtful = |config: &&VolumeConfig| {
        let is_in_sync = layouts.volumes.get(&config.id).is_some_and(|volume| volume.is_in_sync);
        (!is_in_sync || config.members.len() < config.log_copies())
            && topology.has_replica(config)
            && !is_being_created(state, topology, config)
    };
    let is_under_way = |(id, moved): (&VolumeId, &Move)| {
        state.has_member(*id, moved.from) || is_verifying_move(state, topology, *id)
    };
    state.moves.iter().any(is_under_way) || state.configs().filter(is_doubtful).any(is_repairable)
}

/// Plans the move of a replica that has a lasting read error. Another member is its source.
fn replace_unreadable(cluster_view: ClusterView<'_>, layouts: &Layouts) -> Option<Step> {
    let ClusterView { state, topology } = cluster_view;
    let mut finder = TargetFinder::new(state, topology, std::iter::empty());
    let mut due = unreadable_members(state, topology).filter(|(config, server)| {
        !state.moves.contains_key(&config.id)
            && !state.leaving.contains(&server.id)
            && layouts.volumes.get(&config.id).is_some_and(|volume| volume.is_in_sync)
            && has_readable_member(topology, config)
    });
    due.find_map(|(config, server)| {
        Some(Step::Move(Movable::Replica(config.id), finder.automatic_move(config, server.id)?))
    })
}

fn separate_replicas(
    cluster_view: ClusterView<'_>,
    desired: &DesiredState,
    layouts: &Layouts,
) -> Option<Step> {
    let state = cluster_view.state;
    let is_idle = |id: VolumeId| {
        !state.moves.contains_key(&id)
            && layouts.volumes.get(&id).is_some_and(|volume| volume.is_in_sync)
    };
    let mut movable = crowded_volumes(cluster_view, desired, layouts.volume_size_limit_bytes)
        .filter(|it| it.hindrance.is_none() && is_idle(it.config.id));
    movable.find_map(|it| Some(Step::Move(Movable::Replica(it.config.id), it.relief?)))
}

/// Plans the move of a stub off a server that has no space to decode it into a full replica.
fn move_for_decoding(cluster_view: ClusterView<'_>, survey: &CodingSurvey) -> Option<Step> {
    cluster_view.state.configs().find_map(|config| {
        let moved =
            StalledDecoding::of(cluster_view, survey, config)?.relief(cluster_view, config)?;
        Some(Step::Move(Movable::Replica(config.id), moved))
    })
}

/// Plans the next move that frees space for a layout that refuses uploads. A layout in use gets
/// space while its last volume is still filling, so that uploads need not wait for the move.
fn next_move(
    cluster_view: ClusterView<'_>,
    survey: &CodingSurvey,
    layouts: &Layouts,
    served: &ServedLayout,
) -> Option<Step> {
    let layout = layouts.layouts.get(&served.key);
    let limit_bytes = layouts.volume_size_limit_bytes;
    let is_blocked = layout.is_none_or(|layout| layout.writable.ids().is_empty());
    let is_nearly_full = layout.is_none_or(|layout| layout.remaining_bytes < limit_bytes);
    let plan = |bytes| plan_space(cluster_view, survey, &served.key, bytes);
    let can_grow = || {
        let capacities = capacities(cluster_view.topology, cluster_view.state, &served.key.disk);
        capacities.is_ok_and(|capacities| can_place(served.key.placement, &capacities))
    };
    let is_due = (served.is_in_use && is_nearly_full) || (is_blocked && !can_grow());
    if !is_due {
        return None;
    }
    // Free space for a whole volume if possible, so that uploads do not soon wait again.
    let goals = [Some(limit_bytes), Some(limit_bytes / 4), is_blocked.then_some(0)];
    let (item, moved) = *goals.into_iter().flatten().find_map(plan)?.first()?;
    Some(Step::Move(item, moved))
}
