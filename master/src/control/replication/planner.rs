//! What the leader remembers of volumes that lack replicas or are being moved, and which epochs follow from it.
//!
//! It performs no I/O: [`super::ReplicationController`] sends its requests and commits its changes.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use dulse_shared::{
    clock::BootTime,
    id::{ClusterId, ServerId, VolumeId},
    wire::{
        Configure, CopyReport, Epoch, Incarnation, LEASE, LogReport, VolumeConfig, VolumeState,
    },
};

use super::facts::{
    cannot_resume, has_all_members, has_leaving, is_being_created, is_growing_its_log,
    is_in_maintenance, is_move_complete, is_move_impossible, is_stuck, lacks_replica, neighbours,
    replica_servers,
};
use crate::{
    cluster::Cluster,
    cluster_state::{ClusterState, NextEpoch, VolumeChange},
    placement::{ReplicaTarget, TargetFinder},
    plan::replication::{CopyView, VolumeView, plan_epoch},
    topology::{Topology, has_healthy_replica},
};

/// Volumes that are looked after at a time; then it is the turn of others.
const MAX_AT_ONCE: usize = 256;
/// A copy that was stuck so often is made on another server: this one cannot reach the others, or cannot
/// store what they send.
const MAX_STUCK: usize = 3;
/// A server that could not make a copy is not asked to for so long.
const REFUSAL_PAUSE: Duration = Duration::from_secs(60);

/// It forgets everything when another master leads.
pub(crate) struct RepairPlanner {
    cluster: Arc<Cluster>,
    /// How long a lost copy is waited for before another one is made.
    repair_delay: Duration,
    /// The term in which this master leads, and since when.
    tenure: Option<(u64, BootTime)>,
    degraded: BTreeMap<VolumeId, Degraded>,
    /// The last volume whose turn it was.
    last: Option<VolumeId>,
}

/// What a turn begins with.
pub(crate) enum Round {
    Follower,
    /// Servers that have not reported since this master started are not lost.
    AwaitsServers,
    Due(ClusterId, Vec<VolumeId>),
}

/// A volume that is not whole, or not written.
struct Degraded {
    since: BootTime,
    reports: BTreeMap<ServerId, LogReport>,
    /// Servers that made no copy when they were to.
    refused: BTreeMap<ServerId, BootTime>,
    /// Repairs that came to nothing.
    stuck: BTreeSet<Epoch>,
}

impl RepairPlanner {
    pub(crate) fn new(cluster: Arc<Cluster>, repair_delay: Duration) -> Self {
        Self { cluster, repair_delay, tenure: None, degraded: BTreeMap::new(), last: None }
    }

    pub(crate) fn begin_round(&mut self) -> Round {
        let now = self.cluster.clock.boot();
        let leadership = self.cluster.log.leadership();
        let Some(cluster) = self.cluster.cluster_id().ok().filter(|_| leadership.is_leader) else {
            (self.tenure, self.degraded) = (None, BTreeMap::new());
            return Round::Follower;
        };
        if self.tenure.is_none_or(|(term, _)| term != leadership.term) {
            (self.tenure, self.degraded) = (Some((leadership.term, now)), BTreeMap::new());
        }
        if self.cluster.read(|state, topology| self.cluster.awaits_members(state, topology)) {
            return Round::AwaitsServers;
        }
        self.find_degraded(now);
        Round::Due(cluster, self.next_due())
    }

    /// The next epochs, and the volumes whose move is finished or impossible.
    pub(crate) fn end_round(&mut self, due: &[VolumeId]) -> (Vec<VolumeChange>, Vec<VolumeId>) {
        let now = self.cluster.clock.boot();
        self.note_stuck(due, now);
        let (changes, ended) = self.plan(due);
        self.restart_delays(&changes, now);
        (changes, ended)
    }

    /// Whether a volume has needed attention for less than `age`.
    pub(super) fn has_recent_work(&self, age: Duration) -> bool {
        let now = self.cluster.clock.boot();
        self.degraded.values().any(|degraded| now.since(degraded.since) < age)
    }

    fn find_degraded(&mut self, now: BootTime) {
        let layouts = self.cluster.layouts();
        let found: BTreeSet<VolumeId> = self.cluster.log.read(|state| {
            let are_some_moved = !state.leaving.is_empty() || !state.moves.is_empty();
            // One that is whole is only of interest if it is moved.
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
            // Who refused a copy is not asked again at once.
            is_degraded || degraded.is_refused(now)
        });
        for id in found {
            self.degraded.entry(id).or_insert_with(|| Degraded::new(now));
        }
    }

    /// The steps of erasure coding follow each other before any heartbeat shows the volume whole. A member that
    /// is lost after one of them gets the full repair delay all the same.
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

    /// The volumes whose turn it is.
    fn next_due(&mut self) -> Vec<VolumeId> {
        let behind = self.degraded.keys().filter(|id| Some(**id) > self.last);
        let first = self.degraded.keys().filter(|id| Some(**id) <= self.last);
        let due: Vec<VolumeId> = behind.chain(first).take(MAX_AT_ONCE).copied().collect();
        self.last = due.last().copied();
        due
    }

    /// The newest configurations for every server that has or receives a replica, with its cluster address.
    pub(crate) fn requests(
        &self,
        cluster: ClusterId,
        due: &[VolumeId],
    ) -> BTreeMap<ServerId, (String, Configure)> {
        self.cluster.read(|state, topology| {
            let mut requests: BTreeMap<ServerId, (String, Configure)> = BTreeMap::new();
            for config in due.iter().filter_map(|id| state.volume(*id)) {
                if is_being_created(state, topology, config) {
                    continue;
                }
                for server in replica_servers(config, topology).filter(|server| server.is_alive) {
                    let empty = Configure { cluster, servers: Vec::new(), volumes: Vec::new() };
                    let request = requests.entry(server.id);
                    let (_, request) = request.or_insert((server.cluster_url.clone(), empty));
                    request.servers.extend(neighbours(config, topology));
                    request.volumes.push(config.clone());
                }
            }
            requests
        })
    }

    /// Takes in a server's response about the volumes `asked`.
    pub(crate) fn take_reports(
        &mut self,
        server: ServerId,
        polled: Vec<VolumeId>,
        reports: &[CopyReport],
    ) {
        let now = self.cluster.clock.boot();
        for id in polled {
            let Some(degraded) = self.degraded.get_mut(&id) else { continue };
            let is_target = |state: &ClusterState| {
                let config = state.volume(id);
                config.is_some_and(|c| c.state == VolumeState::Repairing { target: server })
            };
            match reports.iter().find(|replica| replica.id == id) {
                Some(replica) => drop(degraded.reports.insert(server, replica.log)),
                None if self.cluster.log.read(is_target) => {
                    degraded.refused.insert(server, now);
                }
                None => {}
            }
        }
    }

    /// Gives up copies that are never ready.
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

    /// The next epochs, and the volumes of which a copy was moved, or cannot be.
    fn plan(&self, due: &[VolumeId]) -> (Vec<VolumeChange>, Vec<VolumeId>) {
        let (layouts, mut ended) = (self.cluster.layouts(), Vec::new());
        let (now, now_secs) = (self.cluster.clock.boot(), self.cluster.clock.wall_secs());
        let changes = self.cluster.read(|state, topology| {
            // A volume that needs a further replica keeps its finished target until it has the next one. If those
            // counted, such volumes would wait for each other for ever.
            let degraded = self.degraded.iter().filter_map(|(id, degraded)| {
                state.volume(*id).filter(|config| !degraded.has_caught_up(config))
            });
            let mut finder = TargetFinder::new(state, topology, degraded);
            let mut due: Vec<&VolumeConfig> =
                due.iter().filter_map(|id| state.volume(*id)).collect();
            // Those under repair have a server already.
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
                // Nothing can come back of a volume that was never made, or was admitted with one replica.
                let is_early = !is_in_sync
                    && config.last_writable.is_some()
                    && now.since(degraded.since) < self.repair_delay
                    && !state.unmade.contains(&config.id)
                    && !is_growing_its_log(config, topology)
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
                let change = plan_epoch(&VolumeView {
                    config,
                    copies: replicas,
                    room: replacement,
                    is_stuck,
                });
                if let Some(moved) = moved
                    && change.is_none()
                    && (is_move_complete(moved, config, topology)
                        || is_move_impossible(moved, config, replacement))
                {
                    ended.push(config.id);
                }
                let change = change?;
                // One that no heartbeat has mentioned yet would count as lost the next moment.
                let is_known = |server| topology.live_report(server, config.id).is_some();
                let is_ready = change.to != NextEpoch::Open
                    || change.members.iter().all(|member| is_known(member.server));
                is_ready.then_some(change)
            });
            planned.collect()
        });
        (changes, ended)
    }

    /// What is known of every server that has a copy or had one when the volume was written last.
    fn views(
        &self,
        config: &VolumeConfig,
        state: &ClusterState,
        topology: &Topology,
        degraded: &Degraded,
        now: BootTime,
    ) -> BTreeMap<ServerId, CopyView> {
        let is_new_leader = self.tenure.is_none_or(|(_, since)| now.since(since) < LEASE);
        let view = |id: ServerId| {
            let server = topology.server(id);
            let is_target = config.state == VolumeState::Repairing { target: id };
            let has_replica =
                is_target || server.is_some_and(|s| has_healthy_replica(s, config.id));
            CopyView {
                run: server.map_or(Incarnation::default(), |server| server.incarnation),
                is_present: has_replica
                    && !degraded.has_refused(id, now)
                    && server.is_some_and(|server| {
                        server.is_alive && !cannot_resume(server, config, topology)
                    }),
                is_leaving: state.is_leaving(config.id, id),
                may_have_lease: !server.is_some_and(|server| lacks_replica(server, config.id))
                    && (is_new_leader || self.cluster.leases.may_hold(id, now)),
                report: degraded.reports.get(&id).copied(),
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

    /// Whether the target of a repair has the whole log. Heartbeats do not say: they count committed records.
    fn has_caught_up(&self, config: &VolumeConfig) -> bool {
        let VolumeState::Repairing { target } = config.state else { return false };
        let tip =
            |server| self.reports.get(&server).filter(|report| report.epoch == config.epoch)?.tip;
        tip(target).is_some()
            && tip(target) == config.members.first().and_then(|first| tip(first.server))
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
    use dulse_shared::{clock::Clock, wire::VolumeReport};

    use super::*;
    use crate::cluster_state::Command;
    use crate::testing::{LIMIT, LoneLog, heartbeat, plain_layout, report, server, volume};

    #[test]
    fn the_repair_delay_begins_when_a_volume_is_lost_and_not_at_an_earlier_loss() {
        let (log, clock) = (Arc::new(LoneLog::founded(true)), Clock::manual(1));
        let (layout, placement) = (plain_layout(), "001".parse().unwrap());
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
        cluster.tick();
        replicas.find_degraded(clock.boot());
        assert_eq!(replicas.degraded[&volume(1)].since, whole_at);
    }
}
