//! Tracks the volumes that are degraded or being moved, and plans their next epochs.
//!
//! [`plan_epoch`] holds the safety rules, and knows no time. This file supplies what depends on
//! time and on other volumes: the repair delay, leases, the choice of a target, and targets that
//! failed. It performs no I/O: [`super::ReplicationController`] sends its requests and commits its
//! changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use dulse_master_raft::cluster_state::{ClusterState, NextEpoch, VolumeChange};
use dulse_shared::{
    clock::BootTime,
    id::{ClusterId, ServerId, VolumeId},
    wire::{
        Incarnation, LEASE, Member, VolumeConfig, VolumeState,
        marks::{CommitReport, Position},
        replicas::{ConfigureReplicas, ReplicaStatus},
        staging::StagingProgress,
    },
};

use super::{
    degraded::Degraded,
    facts::{
        awaited_member, cannot_resume, configure_requests, has_all_members, has_leaving,
        is_being_created, is_move_complete, is_move_impossible, is_stuck, is_usable, lacks_replica,
        needs_added_members, needs_replica, replica_servers, shunned_servers,
    },
    staged_moves::{StagedMoves, is_staged},
};
use crate::{
    cluster::Cluster,
    placement::{ReplicaTarget, TargetFinder},
    plan::{
        replication::{CopyView, VolumeView, plan_epoch},
        staging::target_for_epoch,
    },
    topology::{
        StagedCopies, Topology, TopologyChange, has_healthy_replica,
        unreadable::{needs_other_primary, put_unreadable_last, unreadable_members},
    },
    volume_layout::Layouts,
};

/// The maximum number of volumes in one round. If more are degraded, they are served round-robin.
const MAX_AT_ONCE: usize = 256;
/// The number of stuck repair epochs after which another target is chosen. The current target then
/// cannot reach the members, or cannot store what they send.
const MAX_STUCK: usize = 3;

/// Plans failovers, repairs and moves on the leader. Its state is in memory only, and is discarded
/// whenever the Raft term changes.
pub(crate) struct RepairPlanner {
    cluster: Arc<Cluster>,
    /// How long a lost member is waited for before its replica is replaced.
    repair_delay: Duration,
    /// The term in which this master leads, and since when.
    tenure: Option<(u64, BootTime)>,
    degraded: BTreeMap<VolumeId, Degraded>,
    staged: StagedMoves,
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

impl RepairPlanner {
    pub(crate) fn new(cluster: Arc<Cluster>, repair_delay: Duration) -> Self {
        let staged = StagedMoves::default();
        Self { cluster, repair_delay, tenure: None, degraded: BTreeMap::new(), staged, last: None }
    }

    /// Selects this round's volumes, if this master leads.
    pub(crate) fn begin_round(&mut self) -> Round {
        let now = self.cluster.clock.boot();
        let leadership = self.cluster.log.leadership();
        let Some(cluster) = self.cluster.cluster_id().ok().filter(|_| leadership.is_leader) else {
            self.begin_tenure(None);
            return Round::Follower;
        };
        if self.tenure.is_none_or(|(term, _)| term != leadership.term) {
            self.begin_tenure(Some((leadership.term, now)));
        }
        if self.cluster.read(|state, topology| self.cluster.awaits_members(state, topology)) {
            return Round::AwaitsServers;
        }
        self.find_degraded(now);
        self.cluster.clone().read(|state, topology| self.advance_staged_moves(state, topology));
        self.publish_staged_copies(now);
        Round::Due(cluster, self.next_due())
    }

    fn begin_tenure(&mut self, tenure: Option<(u64, BootTime)>) {
        self.tenure = tenure;
        self.degraded.clear();
        self.staged = StagedMoves::default();
        self.publish_staged_copies(self.cluster.clock.boot());
    }

    /// Tells the status which moves are under way, and where they have failed.
    fn publish_staged_copies(&self, now: BootTime) {
        let failures = self.degraded.iter().flat_map(|(id, degraded)| {
            let recent =
                degraded.staging_failures.iter().filter(move |it| degraded.has_refused(**it, now));
            recent.map(move |server| (*id, *server))
        });
        let staged = StagedCopies {
            targets: self.staged.copies().collect(),
            paused: self.staged.paused().collect(),
            failures: failures.collect(),
        };
        self.cluster.update_topology(|topology, _| {
            // The next rebuild of the layouts records the moves' events.
            let is_same = topology.staged == staged;
            topology.staged = staged;
            ((), if is_same { TopologyChange::None } else { TopologyChange::Sizes })
        });
    }

    /// Returns the next epoch to commit for each volume that needs one, and the volumes whose move
    /// is complete or impossible.
    pub(crate) fn end_round(&mut self, due: &[VolumeId]) -> (Vec<VolumeChange>, Vec<VolumeId>) {
        let now = self.cluster.clock.boot();
        self.note_stuck(due, now);
        self.staged.forget_ended();
        let cluster = self.cluster.clone();
        let layouts = cluster.layouts();
        let (changes, ended) =
            cluster.read(|state, topology| self.plan(due, state, topology, &layouts));
        self.restart_delays(&changes, now);
        (changes, ended)
    }

    /// Whether any volume became degraded less than `age` ago, or a move is about to end.
    pub(super) fn has_recent_work(&self, age: Duration) -> bool {
        let now = self.cluster.clock.boot();
        self.degraded.values().any(|degraded| now.since(degraded.since) < age)
            || self.staged.is_urgent(now)
    }

    fn find_degraded(&mut self, now: BootTime) {
        let layouts = self.cluster.layouts();
        let found: BTreeSet<VolumeId> = self.cluster.read(|state, topology| {
            let are_some_moved = !state.leaving.is_empty() || !state.moves.is_empty();
            // A volume that is in sync matters only if it is being moved.
            let doubtful = layouts.volumes.iter().filter(|(_, v)| are_some_moved || !v.is_in_sync);
            let degraded = doubtful.filter_map(|(id, volume)| {
                let config = state.volume(*id)?;
                let is_moving = has_leaving(state, config) || state.moves.contains_key(id);
                (is_moving || (config.is_shared() && !volume.is_in_sync)).then_some(*id)
            });
            let unreadable = unreadable_members(state, topology).map(|(config, _)| config);
            let demoted = unreadable.filter(|config| needs_other_primary(topology, config));
            degraded.chain(demoted.map(|config| config.id)).collect()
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

    /// The next volumes in round-robin order, and those of all staged moves, for which writes may
    /// have to wait.
    fn next_due(&mut self) -> Vec<VolumeId> {
        let behind = self.degraded.keys().filter(|id| Some(**id) > self.last);
        let first = self.degraded.keys().filter(|id| Some(**id) <= self.last);
        let mut due: Vec<VolumeId> = behind.chain(first).take(MAX_AT_ONCE).copied().collect();
        self.last = due.last().copied();
        for id in self.staged.volumes() {
            if !due.contains(&id) {
                due.push(id);
            }
        }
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
            let mut requests = configure_requests(state, topology, marks, cluster, due);
            self.staged.add_orders(&mut requests, cluster, state, topology);
            requests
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
            let mut has_failed = false;
            match reports.iter().find(|replica| replica.id == id) {
                Some(ReplicaStatus { staging: Some(StagingProgress::Failed), .. }) => {
                    has_failed = true;
                    degraded.staging_failures.insert(server);
                }
                Some(&ReplicaStatus { staging: Some(progress), log, .. }) => {
                    self.staged.note_progress(id, Member { server, run: log.run }, progress);
                }
                Some(replica) => drop(degraded.reports.insert(server, *replica)),
                None => has_failed = self.cluster.log.read(is_target),
            }
            if has_failed && degraded.refuse(server, now) {
                self.cluster.progress.failures.lock().push((id, server));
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
                    let are_both_up = topology.has_replica(config)
                        && topology.server(target).is_some_and(|server| server.is_alive);
                    if degraded.refuse(target, now) && are_both_up {
                        self.cluster.progress.failures.lock().push((config.id, target));
                    }
                }
            }
        });
    }

    /// The volumes whose repair is still copying. A volume that needs a further replica keeps its
    /// finished target until it gets the next one.
    fn transfers<'a>(&self, state: &'a ClusterState) -> impl Iterator<Item = &'a VolumeConfig> {
        let configs = self.degraded.iter().filter_map(|(id, degraded)| {
            state.volume(*id).filter(|config| !degraded.has_caught_up(config))
        });
        configs.filter(|config| matches!(config.state, VolumeState::Repairing { .. }))
    }

    /// Brings the staged moves up to date, and lets the repairs of lost replicas go first.
    fn advance_staged_moves(&mut self, state: &ClusterState, topology: &Topology) {
        self.staged.advance(state, topology);
        let repairs = self.transfers(state).filter(|config| {
            config.members.len() < config.log_copies()
                && topology.has_replica(config)
                && !self.staged.is_switching(config.id)
        });
        let ends = repairs.flat_map(|config| {
            let target = match config.state {
                VolumeState::Repairing { target } => Some(target),
                _ => None,
            };
            config.members.first().map(|first| first.server).into_iter().chain(target)
        });
        let repairing = ends.collect();
        self.staged.pause(state, &repairing);
    }

    fn plan(
        &mut self,
        due: &[VolumeId],
        state: &ClusterState,
        topology: &Topology,
        layouts: &Layouts,
    ) -> (Vec<VolumeChange>, Vec<VolumeId>) {
        let now = self.cluster.clock.boot();
        // Only running transfers count against a server's limit. Otherwise volumes that need
        // several replicas would wait for each other forever.
        let mut finder = TargetFinder::new(state, topology, self.transfers(state));
        finder.count_staged(self.staged.copies().map(|(_, target)| target));
        let mut due: Vec<&VolumeConfig> = due.iter().filter_map(|id| state.volume(*id)).collect();
        due.retain(|config| !is_being_created(state, topology, config));
        // Volumes without a target choose first, those with the fewest members before the others.
        let is_target =
            |config: &VolumeConfig| matches!(config.state, VolumeState::Repairing { .. });
        due.sort_by_key(|config| (is_target(config), config.members.len()));
        let mut changes = Vec::new();
        let mut ended = Vec::new();
        for config in due {
            let is_in_sync = layouts.volumes.get(&config.id).is_some_and(|it| it.is_in_sync);
            let replacement = self
                .reason_to_wait(config, state, topology, is_in_sync)
                .unwrap_or_else(|| self.find_target(config, state, &mut finder));
            let Some(degraded) = self.degraded.get(&config.id) else { continue };
            let replicas = self.views(config, state, topology, degraded, now);
            let is_stuck = is_stuck(config, topology) || needs_other_primary(topology, config);
            let mut view = VolumeView { config, copies: replicas, room: replacement, is_stuck };
            if is_staged(config) {
                view.room = target_for_epoch(&view, self.staged.is_ready(config.id, topology));
            }
            let Some(mut change) = plan_epoch(&view, &degraded.stale_servers()) else {
                let has_ended = state.moves.get(&config.id).is_some_and(|moved| {
                    is_move_complete(moved, config, state, topology)
                        || is_move_impossible(moved, config, state, replacement)
                });
                ended.extend(has_ended.then_some(config.id));
                continue;
            };
            put_unreadable_last(topology, &mut change);
            // Open only once heartbeats list every member's replica. Otherwise the next round would
            // treat that member as lost.
            let is_known = |server| topology.live_report(server, config.id).is_some();
            if change.to != NextEpoch::Open || change.members.iter().all(|it| is_known(it.server)) {
                changes.push(change);
            }
        }
        (changes, ended)
    }

    /// Why no target is chosen for a volume in this round, if there is a reason.
    fn reason_to_wait(
        &self,
        config: &VolumeConfig,
        state: &ClusterState,
        topology: &Topology,
        is_in_sync: bool,
    ) -> Option<ReplicaTarget> {
        let clock = &self.cluster.clock;
        let Some(degraded) = self.degraded.get(&config.id) else {
            return Some(ReplicaTarget::Later);
        };
        // Wait for a lost member to return, but only if one can: not for a volume that was never
        // created, was admitted with one replica, or has lost nobody.
        let is_early = !is_in_sync
            && config.last_writable.is_some()
            && clock.since(degraded.since) < self.repair_delay
            && !state.unmade.contains(&config.id)
            && !needs_added_members(config, topology)
            && !has_all_members(config, topology);
        if is_early {
            return Some(ReplicaTarget::Later);
        }
        let is_there = state.unmade.contains(&config.id) || topology.has_replica(config);
        // A failed replica cannot be copied, and must not take the turn of another move.
        let has_failed = |member: &Member| {
            let replica = topology.live_report(member.server, config.id);
            replica.is_some_and(|(server, _)| !has_healthy_replica(server, config.id))
        };
        let is_busy = !is_there
            || (config.state == VolumeState::Writable && config.members.iter().all(has_failed))
            || awaited_member(config, state, topology, clock.wall_secs()).is_some();
        is_busy.then_some(ReplicaTarget::Busy)
    }

    /// Chooses the server for a volume's next replica, and has it stage a copy if the volume is
    /// writable. A server that already stages one is preferred.
    fn find_target(
        &mut self,
        config: &VolumeConfig,
        state: &ClusterState,
        finder: &mut TargetFinder<'_>,
    ) -> ReplicaTarget {
        let id = config.id;
        let now = self.cluster.clock.boot();
        let Some(degraded) = self.degraded.get(&id) else { return ReplicaTarget::Later };
        let moved = state.moves.get(&id).filter(|moved| config.has_member(moved.from));
        let has_refused = |server| degraded.has_refused(server, now);
        let mut keeps =
            |target: &ServerId| !has_refused(*target) && finder.keeps(config, moved, *target);
        if let Some(target) = self.staged.target(id) {
            if keeps(&target) {
                return ReplicaTarget::On(target);
            }
            self.staged.end(id);
        }
        let is_open = config.state == VolumeState::Writable;
        if !(is_open && is_staged(config) && needs_replica(state, config)) {
            return finder.find(config, moved, has_refused);
        }
        // The primary knows whether an earlier leader has begun a copy.
        let primary = config.members.first().and_then(|first| degraded.reports.get(&first.server));
        let Some(primary) = primary else { return ReplicaTarget::Busy };
        let target = match primary.move_target.filter(keeps) {
            Some(inherited) => ReplicaTarget::On(inherited),
            None => finder.find(config, moved, has_refused),
        };
        if let ReplicaTarget::On(target) = target {
            self.staged.begin(config, target, now);
        }
        target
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
        let shunned = shunned_servers(config, state, topology);
        let view = |id: ServerId| {
            let server = topology.server(id);
            CopyView {
                run: server.map_or(Incarnation::default(), |server| server.incarnation),
                is_present: !degraded.has_refused(id, now)
                    && !shunned.contains(&id)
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

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::Command;
    use dulse_shared::{clock::Clock, wire::VolumeReport};

    use super::*;
    use crate::{
        control::replication::degraded::REFUSAL_PAUSE,
        testing::{InMemoryLog, LIMIT, heartbeat, plain_layout, report, server, volume},
    };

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
