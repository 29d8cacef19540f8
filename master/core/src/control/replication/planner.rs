//! Tracks the volumes that are degraded or being moved, and plans their next epochs.
//!
//! [`plan_epoch_with_stale`] holds the safety rules, and knows no time. This file supplies what depends on
//! time and on other volumes: the repair delay, leases, the choice of a target, and targets that
//! failed. It performs no I/O: [`super::ReplicationController`] sends its requests and commits its
//! changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use dulse_master_raft::cluster_state::{ClusterState, NextEpoch, VolumeChange};
use dulse_protocol::{
    marks::{CommitReport, Position},
    replicas::{ConfigureReplicas, ReplicaStatus},
};
use dulse_shared::{
    clock::BootTime,
    id::{ClusterId, ServerId, VolumeId},
    wire::{Epoch, Incarnation, LEASE, VolumeConfig, VolumeState},
};

use super::facts::{
    cannot_resume, configure_requests, has_all_members, has_leaving, is_being_created,
    is_in_maintenance, is_move_complete, is_move_impossible, is_stuck, is_usable, lacks_replica,
    needs_added_members, replica_servers,
};
use crate::{
    cluster::Cluster,
    placement::{ReplicaTarget, TargetFinder},
    plan::replication::{CopyView, VolumeView, plan_epoch_with_stale},
    topology::Topology,
};

/// The maximum number of volumes in one round. If more are degraded, they are served round-robin.
const MAX_AT_ONCE: usize = 256;
/// The number of stuck repair epochs after which another target is chosen. The current target then
/// cannot reach the members, or cannot store what they send.
const MAX_STUCK: usize = 3;
/// How long a target that failed is excluded from the volume's repair.
const REFUSAL_PAUSE: Duration = Duration::from_secs(60);

/// Plans failovers, repairs and moves on the leader. Its state is in memory only, and is discarded
/// whenever the Raft term changes.
pub(crate) struct RepairPlanner {
    cluster: Arc<Cluster>,
    /// How long a lost member is waited for before its replica is replaced.
    repair_delay: Duration,
    /// The term in which this master leads, and since when.
    tenure: Option<(u64, BootTime)>,
    degraded: BTreeMap<VolumeId, Degraded>,
    /// The round-robin cursor: the last volume of the previous round.
    last: Option<VolumeId>,
}

/// What one round of the replication loop has to do.
pub(crate) enum Round {
    Follower,
    /// This master has just started, and members that have not reported yet must not be treated as
    /// lost.
    AwaitsServers,
    Due(ClusterId, Vec<VolumeId>),
}

/// A volume that is degraded, read-only or being moved.
struct Degraded {
    /// When the volume was found to be degraded. The repair delay counts from then.
    since: BootTime,
    /// Each server's latest log position.
    reports: BTreeMap<ServerId, ReplicaStatus>,
    /// The targets that failed to create or fill a replica, and when.
    refused: BTreeMap<ServerId, BootTime>,
    /// The repair epochs that got stuck.
    stuck: BTreeSet<Epoch>,
}

impl RepairPlanner {
    pub(crate) fn new(cluster: Arc<Cluster>, repair_delay: Duration) -> Self {
        Self { cluster, repair_delay, tenure: None, degraded: BTreeMap::new(), last: None }
    }

    /// Selects this round's volumes, if this master leads.
    pub(crate) fn begin_round(&mut self) -> Round {
        let now = self.cluster.clock.boot();
        let leadership = self.cluster.log.leadership();
        let Some(cluster) = self.cluster.cluster_id().ok().filter(|_| leadership.is_leader) else {
            self.tenure = None;
            self.degraded.clear();
            return Round::Follower;
        };
        if self.tenure.is_none_or(|(term, _)| term != leadership.term) {
            self.tenure = Some((leadership.term, now));
            self.degraded.clear();
        }
        if self.cluster.read(|state, topology| self.cluster.awaits_members(state, topology)) {
            return Round::AwaitsServers;
        }
        self.find_degraded(now);
        Round::Due(cluster, self.next_due())
    }

    /// Returns the next epoch to commit for each volume that needs one, and the volumes whose move
    /// is complete or impossible.
    pub(crate) fn end_round(&mut self, due: &[VolumeId]) -> (Vec<VolumeChange>, Vec<VolumeId>) {
        let now = self.cluster.clock.boot();
        self.note_stuck(due, now);
        let (changes, ended) = self.plan(due);
        self.restart_delays(&changes, now);
        (changes, ended)
    }

    /// Whether any volume became degraded less than `age` ago.
    pub(super) fn has_recent_work(&self, age: Duration) -> bool {
        let now = self.cluster.clock.boot();
        self.degraded.values().any(|degraded| now.since(degraded.since) < age)
    }

    fn find_degraded(&mut self, now: BootTime) {
        let layouts = self.cluster.layouts();
        let found: BTreeSet<VolumeId> = self.cluster.log.read(|state| {
            let are_some_moved = !state.leaving.is_empty() || !state.moves.is_empty();
            // A volume that is in sync matters only if it is being moved.
            let doubtful = layouts.volumes.iter().filter(|(_, v)| are_some_moved || !v.is_in_sync);
            let degraded = doubtful.filter_map(|(id, volume)| {
                let config = state.volume(*id)?;
                let is_moving = has_leaving(state, config) || state.moves.contains_key(id);
                (is_moving || (config.is_shared() && !volume.is_in_sync)).then_some(*id)
            });
            degraded.collect()
        });
        self.degraded.retain(|id, degraded| {
            let is_degraded = found.contains(id);
            if !is_degraded {
                degraded.since = now;
            }
            // Keep the entry while it excludes a failed target.
            is_degraded || degraded.is_refused(now)
        });
        for id in found {
            self.degraded.entry(id).or_insert_with(|| Degraded::new(now));
        }
    }

    /// Restarts the repair delay of erasure-coded volumes that `changes` reopen with all their
    /// members. Coding steps follow each other before any heartbeat shows the volume in sync, so a
    /// member that is lost after such a step would otherwise not get the full delay.
    fn restart_delays(&mut self, changes: &[VolumeChange], now: BootTime) {
        for change in changes.iter().filter(|change| change.to == NextEpoch::Open) {
            let is_in_sync = |config: &VolumeConfig| {
                config.coding.is_some() && change.members.len() >= config.log_copies()
            };
            let is_due =
                self.cluster.log.read(|state| state.volume(change.id).is_some_and(is_in_sync));
            if let Some(degraded) = self.degraded.get_mut(&change.id).filter(|_| is_due) {
                degraded.since = now;
            }
        }
    }

    /// The next volumes in round-robin order.
    fn next_due(&mut self) -> Vec<VolumeId> {
        let behind = self.degraded.keys().filter(|id| Some(**id) > self.last);
        let first = self.degraded.keys().filter(|id| Some(**id) <= self.last);
        let due: Vec<VolumeId> = behind.chain(first).take(MAX_AT_ONCE).copied().collect();
        self.last = due.last().copied();
        due
    }

    /// The latest configurations for every live server that has or receives a replica, with its
    /// cluster address.
    pub(crate) fn requests(
        &self,
        cluster: ClusterId,
        due: &[VolumeId],
    ) -> BTreeMap<ServerId, (String, ConfigureReplicas)> {
        self.cluster.read_marks(|state, topology, marks| {
            configure_requests(state, topology, marks, cluster, due)
        })
    }

    /// The commit positions to record when these epochs begin: the members' common log for a volume
    /// that opens, and otherwise what its first member last reported.
    pub(super) fn commits(&self, changes: &[VolumeChange]) -> Vec<CommitReport> {
        let commit = |change: &VolumeChange| {
            if change.to != NextEpoch::Open {
                return self.cluster.commits.latest(change.id);
            }
            let first =
                self.degraded.get(&change.id)?.reports.get(&change.members.first()?.server)?;
            let position = Position { tip: first.log.tip?, writer: first.writer };
            Some(CommitReport { volume: change.id, epoch: change.epoch, position })
        };
        changes.iter().filter_map(commit).collect()
    }

    /// Records a server's response for the volumes `polled`. A repair target that omits a volume
    /// has failed to create the replica.
    pub(crate) fn take_reports(
        &mut self,
        server: ServerId,
        polled: Vec<VolumeId>,
        reports: &[ReplicaStatus],
    ) {
        let now = self.cluster.clock.boot();
        for id in polled {
            let Some(degraded) = self.degraded.get_mut(&id) else { continue };
            let is_target = |state: &ClusterState| {
                let config = state.volume(id);
                config.is_some_and(|c| c.state == VolumeState::Repairing { target: server })
            };
            match reports.iter().find(|replica| replica.id == id) {
                Some(replica) => drop(degraded.reports.insert(server, *replica)),
                None if self.cluster.log.read(is_target) => {
                    degraded.refused.insert(server, now);
                }
                None => {}
            }
        }
    }

    /// Counts stuck repair epochs, and excludes a target after [`MAX_STUCK`] of them.
    fn note_stuck(&mut self, due: &[VolumeId], now: BootTime) {
        let degraded = &mut self.degraded;
        self.cluster.read(|state, topology| {
            for config in due.iter().filter_map(|id| state.volume(*id)) {
                let VolumeState::Repairing { target } = config.state else { continue };
                let Some(degraded) = degraded.get_mut(&config.id) else { continue };
                let is_news = is_stuck(config, topology) && degraded.stuck.insert(config.epoch);
                if is_news && degraded.stuck.len() >= MAX_STUCK {
                    degraded.stuck.clear();
                    degraded.refused.insert(target, now);
                }
            }
        });
    }

    fn plan(&self, due: &[VolumeId]) -> (Vec<VolumeChange>, Vec<VolumeId>) {
        let layouts = self.cluster.layouts();
        let mut ended = Vec::new();
        let now = self.cluster.clock.boot();
        let now_secs = self.cluster.clock.wall_secs();
        let changes = self.cluster.read(|state, topology| {
            // Only running transfers count against a server's limit. A volume that needs a further
            // replica keeps its finished target until it gets the next one, and if those counted,
            // such volumes would wait for each other forever.
            let degraded = self.degraded.iter().filter_map(|(id, degraded)| {
                state.volume(*id).filter(|config| !degraded.has_caught_up(config))
            });
            let mut finder = TargetFinder::new(state, topology, degraded);
            let mut due: Vec<&VolumeConfig> =
                due.iter().filter_map(|id| state.volume(*id)).collect();
            // Volumes without a target choose first, those with the fewest members before the
            // others.
            let is_target =
                |config: &VolumeConfig| matches!(config.state, VolumeState::Repairing { .. });
            due.sort_by_key(|config| (is_target(config), config.members.len()));
            let planned = due.into_iter().filter_map(|config| {
                let degraded = self.degraded.get(&config.id)?;
                if is_being_created(state, topology, config) {
                    return None;
                }
                let moved = state.moves.get(&config.id);
                let is_in_sync =
                    layouts.volumes.get(&config.id).is_some_and(|volume| volume.is_in_sync);
                // Wait for a lost member to return, but only if one can: not for a volume that was
                // never created, was admitted with one replica, or has lost nobody.
                let is_early = !is_in_sync
                    && config.last_writable.is_some()
                    && now.since(degraded.since) < self.repair_delay
                    && !state.unmade.contains(&config.id)
                    && !needs_added_members(config, topology)
                    && !has_all_members(config, topology);
                let is_there = state.unmade.contains(&config.id) || topology.has_replica(config);
                let replacement = if is_early {
                    ReplicaTarget::Later
                } else if !is_there || is_in_maintenance(config, state, topology, now_secs) {
                    ReplicaTarget::Busy
                } else {
                    let moved = moved.filter(|moved| config.has_member(moved.from));
                    finder.find(config, moved, |server| degraded.has_refused(server, now))
                };
                let replicas = self.views(config, state, topology, degraded, now);
                let is_stuck = is_stuck(config, topology);
                let view = VolumeView { config, copies: replicas, room: replacement, is_stuck };
                let change = plan_epoch_with_stale(&view, &degraded.stale_servers());
                if let Some(moved) = moved
                    && change.is_none()
                    && (is_move_complete(moved, config, state, topology)
                        || is_move_impossible(moved, config, replacement))
                {
                    ended.push(config.id);
                }
                let change = change?;
                // Open only once heartbeats list every member's replica. Otherwise the next round
                // would treat that member as lost.
                let is_known = |server| topology.live_report(server, config.id).is_some();
                let is_ready = change.to != NextEpoch::Open
                    || change.members.iter().all(|member| is_known(member.server));
                is_ready.then_some(change)
            });
            planned.collect()
        });
        (changes, ended)
    }

    /// The state of every server that has a replica, or had one in the last writable epoch.
    fn views(
        &self,
        config: &VolumeConfig,
        state: &ClusterState,
        topology: &Topology,
        degraded: &Degraded,
        now: BootTime,
    ) -> BTreeMap<ServerId, CopyView> {
        // The previous leader's leases are unknown, so any server may hold one for this long.
        let is_new_leader = self.tenure.is_none_or(|(_, since)| now.since(since) < LEASE);
        let view = |id: ServerId| {
            let server = topology.server(id);
            CopyView {
                run: server.map_or(Incarnation::default(), |server| server.incarnation),
                is_present: !degraded.has_refused(id, now)
                    && server.is_some_and(|server| {
                        server.is_alive
                            && is_usable(server, config, topology)
                            && !cannot_resume(server, config, topology)
                    }),
                is_leaving: state.is_leaving(config.id, id),
                may_have_lease: !server.is_some_and(|server| lacks_replica(server, config.id))
                    && (is_new_leader || self.cluster.leases.may_hold(id, now)),
                report: degraded.reports.get(&id).map(|status| status.log),
            }
        };
        let holders = config.holders().map(|member| member.server);
        let others = replica_servers(config, topology).map(|server| server.id);
        holders.chain(others).map(|id| (id, view(id))).collect()
    }
}

impl Degraded {
    fn new(since: BootTime) -> Self {
        let (reports, refused, stuck) = Default::default();
        Self { since, reports, refused, stuck }
    }

    /// Whether the target of a repair has the whole log. Only the poll shows this, because
    /// heartbeats count committed records.
    fn has_caught_up(&self, config: &VolumeConfig) -> bool {
        let VolumeState::Repairing { target } = config.state else { return false };
        let tip =
            |server| self.reports.get(&server).filter(|it| it.log.epoch == config.epoch)?.log.tip;
        tip(target).is_some()
            && tip(target) == config.members.first().and_then(|first| tip(first.server))
    }

    fn stale_servers(&self) -> Vec<ServerId> {
        self.reports
            .iter()
            .filter(|(_, status)| status.is_stale)
            .map(|(server, _)| *server)
            .collect()
    }

    fn is_refused(&self, now: BootTime) -> bool {
        self.refused.keys().any(|server| self.has_refused(*server, now))
    }

    fn has_refused(&self, server: ServerId, now: BootTime) -> bool {
        self.refused.get(&server).is_some_and(|refused| now.since(*refused) < REFUSAL_PAUSE)
    }
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{clock::Clock, wire::VolumeReport};

    use super::*;
    use crate::testing::{InMemoryLog, LIMIT, heartbeat, plain_layout, report, server, volume};

    #[test]
    fn the_repair_delay_begins_when_a_volume_is_lost_and_not_at_an_earlier_loss() {
        let log = Arc::new(InMemoryLog::founded(true));
        let clock = Clock::manual(1);
        let layout = plain_layout();
        let placement = "001".parse().unwrap();
        log.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement,
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]],
        });
        let cluster = Arc::new(Cluster::new(log, Some(LIMIT), clock.clone()));
        let mut replicas = RepairPlanner::new(cluster.clone(), REFUSAL_PAUSE);
        replicas.find_degraded(clock.boot());
        let lost = replicas.degraded.get_mut(&volume(1)).unwrap();
        lost.refused.insert(server(3), clock.boot());

        clock.advance(Duration::from_secs(1));
        for n in [1, 2] {
            let replica = heartbeat(n, vec![VolumeReport { placement, ..report(1) }]);
            let receive =
                |topology: &mut Topology, now| ((), topology.receive(replica, now).unwrap().change);
            cluster.update_topology(receive);
        }
        replicas.find_degraded(clock.boot());
        let whole_at = clock.boot();
        clock.advance(Duration::from_secs(9));
        (0..crate::topology::SILENT_TICKS).for_each(|_| cluster.tick());
        replicas.find_degraded(clock.boot());
        assert_eq!(replicas.degraded[&volume(1)].since, whole_at);
    }
}
