//! A simulated cluster: a leader with the real planners, and the rounds in which it receives
//! reports and sends orders.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use dulse_master_raft::{
    cluster_log::ClusterLog,
    cluster_state::{
        Command, Recoding,
        desired::{DefaultReplication, DesiredChange, Proposal},
    },
    finding::Verdict,
};
use dulse_shared::{
    capacity::Work,
    clock::Clock,
    id::VolumeId,
    net::heartbeat::HeartbeatResponse,
    wire::{CodingStage, ErasurePolicy, FeatureLevel, replicas::ReplicaStatus},
};
use futures_util::FutureExt;
use rand::{SeedableRng, rngs::SmallRng};

use super::{
    flaw::Flaw,
    jobs::Fleet,
    oracles::{self, Checked, Oracle},
    server::{Needles, VOLUME_BYTES},
};
use crate::{
    cluster::{
        Cluster,
        boards::{CodingSurvey, ConvergenceSettings},
    },
    coding::CodingPlanner,
    config::MasterOptions,
    control::{
        heartbeat::receive,
        replication::{RepairPlanner, Round},
    },
    convergence::{ConvergencePlanner, Movable, Step},
    health::{Assessment, AssessorRole, assess},
    plan::{creation::fully_created, expiry::plan_deletions},
    testing::{self, InMemoryLog},
};

const REPAIR_DELAY: Duration = Duration::from_secs(10);
/// The length of a round while something happens.
pub(super) const ROUND: Duration = Duration::from_millis(500);
/// The lengths of successive rounds in which nothing happens. Each outlasts more of the planners' delays, and the
/// last one all of them.
const QUIET_ROUNDS: [Duration; 6] = [
    ROUND,
    Duration::from_secs(4),
    Duration::from_secs(70),
    Duration::from_secs(4),
    Duration::from_secs(1_300),
    Duration::from_secs(4),
];
/// The number of rounds after which a cluster that is still busy is assumed never to converge.
const MAX_ROUNDS: usize = 3_000;

/// What one run of the leading master holds in memory.
pub(super) struct Leader {
    pub(super) cluster: Arc<Cluster>,
    repair: RepairPlanner,
    coding: CodingPlanner,
    convergence: ConvergencePlanner,
}

pub(super) struct World {
    pub(super) rng: SmallRng,
    pub(super) flaw: Option<Flaw>,
    clock: Clock,
    log: Arc<InMemoryLog>,
    pub(super) leader: Leader,
    pub(super) fleet: Fleet,
    /// Whether each machine is given a rack of its own.
    pub(super) names_racks: bool,
    pub(super) default_replication: DefaultReplication,
    /// The needles that were acknowledged and not deleted.
    pub(super) acknowledged: BTreeMap<VolumeId, Needles>,
    pub(super) next_needle: u32,
    /// What has happened, for the report of a violation.
    pub(super) history: Vec<String>,
}

impl Leader {
    fn start(
        log: &Arc<InMemoryLog>,
        clock: &Clock,
        default_replication: DefaultReplication,
    ) -> Self {
        let cluster = Arc::new(Cluster::new(log.clone(), Some(VOLUME_BYTES), clock.clone()));
        let options = MasterOptions {
            erasure_coding: Some(ErasurePolicy::Auto),
            erasure_after: Duration::from_secs(1),
            ..MasterOptions::default()
        };
        cluster.coding.configure(options.into());
        cluster.convergence.configure(ConvergenceSettings { default_replication, s3_only: false });
        let repair = RepairPlanner::new(cluster.clone(), REPAIR_DELAY);
        Self { cluster, repair, coding: Default::default(), convergence: Default::default() }
    }
}

impl World {
    /// Creates a simulated cluster without servers.
    pub(super) fn new(
        seed: u64,
        level: FeatureLevel,
        default_replication: DefaultReplication,
        flaw: Option<Flaw>,
    ) -> Self {
        let log = Arc::new(InMemoryLog::founded_at(level, true));
        let clock = Clock::manual(1 << 60);
        Self {
            rng: SmallRng::seed_from_u64(seed),
            flaw,
            leader: Leader::start(&log, &clock, default_replication),
            clock,
            log,
            fleet: Fleet::default(),
            names_racks: false,
            default_replication,
            acknowledged: BTreeMap::new(),
            next_needle: 0,
            history: Vec::new(),
        }
    }

    pub(super) fn cluster(&self) -> &Cluster {
        &self.leader.cluster
    }

    /// Elects another leader, which remembers nothing but the replicated state.
    pub(super) fn change_leader(&mut self) {
        self.log.elect_again();
        self.leader = Leader::start(&self.log, &self.clock, self.default_replication);
        self.exchange_heartbeats();
    }

    pub(super) fn commit(&mut self, proposal: impl Into<Proposal>) {
        self.log.apply_proposal(&proposal.into());
    }

    pub(super) fn assess(&self) -> Assessment {
        let mut assessment =
            assess(self.cluster(), &AssessorRole::Leader { failing: &HashSet::new() });
        let capacity = self.cluster().layouts().capacity;
        if self.flaw == Some(Flaw::AnyWritableVolumeWillDo)
            && capacity.free_slots + capacity.writable_volumes > 0
        {
            let health = &mut assessment.health;
            health.findings.retain(|finding| finding.code != "FULL");
            health.verdict =
                health.findings.first().map_or(Verdict::Healthy, |finding| finding.verdict);
        }
        if self.flaw == Some(Flaw::ServersCountAsMachines) {
            assessment.tolerance.machines = assessment.tolerance.servers;
        }
        assessment
    }

    /// Runs rounds until nothing happens any more, even after the longest delay.
    pub(super) fn converge(&mut self) -> Checked {
        let mut quiet = 0;
        for _ in 0..MAX_ROUNDS {
            let Some(length) = QUIET_ROUNDS.get(quiet) else { return Ok(()) };
            let before = (self.log.applied(), self.fleet.changes);
            self.round(*length)?;
            quiet = if before == (self.log.applied(), self.fleet.changes) { quiet + 1 } else { 0 };
        }
        Oracle::Stability.violated(format!("still working after {MAX_ROUNDS} rounds"))
    }

    pub(super) fn round(&mut self, length: Duration) -> Checked {
        self.clock.advance(length);
        self.fleet.work();
        self.exchange_heartbeats();
        let (made, deleted) = self.cluster().read(|state, topology| {
            (fully_created(state, topology), plan_deletions(state, topology, &Default::default()))
        });
        if !made.is_empty() {
            self.commit(Command::NoteMade { volumes: made });
        }
        if !deleted.is_empty() {
            self.commit(Command::DeleteVolumes { volumes: deleted });
        }
        self.convergence_round();
        self.coding_round()?;
        // As in the real loop, one epoch follows the other without a pause.
        while self.repair_round()? {}
        Ok(())
    }

    /// Advances time until the leader notices dead servers, without running any planner.
    pub(super) fn notice_failures(&mut self) {
        self.clock.advance(Duration::from_secs(3));
        self.observe();
    }

    /// Brings the leader's topology up to date.
    pub(super) fn observe(&mut self) {
        self.exchange_heartbeats();
        self.exchange_heartbeats();
        self.poll_shards();
    }

    pub(super) fn exchange_heartbeats(&mut self) {
        for at in self.fleet.running() {
            let heartbeat = self.fleet[at].heartbeat();
            let HeartbeatResponse { answer: response, orders } =
                receive(self.cluster(), heartbeat, Default::default())
                    .now_or_never()
                    .unwrap()
                    .unwrap();
            response.configs.iter().for_each(|config| self.fleet.accept(at, config));
            let compared = orders.surplus_replicas.iter().chain(&orders.surplus_if_contained);
            let surplus = compared.map(|order| order.mark.volume);
            for volume in response.deleted.into_iter().chain(surplus) {
                self.fleet[at].discard_replica(volume);
                self.fleet.changes += 1;
            }
        }
        (0..crate::topology::SILENT_TICKS).for_each(|_| self.cluster().tick());
    }

    fn poll_shards(&mut self) {
        let running = self.fleet.servers.iter().filter(|server| server.is_up);
        let reports: Vec<_> = running.map(|server| server.coding_report()).collect();
        let survey = self.cluster().read(|state, topology| {
            CodingSurvey::new(
                state,
                topology.alive().map(|server| (server.id, server.incarnation)).collect(),
                &reports,
            )
        });
        self.cluster().coding.publish(Arc::new(survey));
    }

    /// Runs one round of the replication loop, and returns whether it began an epoch.
    fn repair_round(&mut self) -> Checked<bool> {
        self.cluster().refresh();
        let Round::Due(id, due) = self.leader.repair.begin_round() else { return Ok(false) };
        for (at, (_, request)) in self.leader.repair.requests(id, &due) {
            if self.fleet[at].is_up {
                let mut reports: Vec<_> = request
                    .volumes
                    .iter()
                    .filter_map(|config| self.fleet.configure(at, config))
                    .map(|report| ReplicaStatus::untested(report.id, report.log))
                    .collect();
                let orders = request.staging.iter().filter(|order| order.target == at);
                let staged = orders.filter_map(|order| {
                    let config = request.volumes.iter().find(|it| it.id == order.volume)?;
                    self.fleet.stage(at, config)
                });
                reports.extend(staged);
                self.leader.repair.take_reports(
                    at,
                    request.volumes.iter().map(|config| config.id).collect(),
                    &reports,
                );
            }
        }
        let (changes, ended) = self.leader.repair.end_round(&due);
        if !ended.is_empty() {
            self.commit(Command::MoveCopies {
                volumes: ended.into_iter().map(|id| (id, None)).collect(),
            });
        }
        if changes.is_empty() {
            return Ok(false);
        }
        self.commit(Command::ChangeVolumes { volumes: changes });
        self.exchange_heartbeats();
        Ok(true)
    }

    fn coding_round(&mut self) -> Checked {
        let cluster = self.leader.cluster.clone();
        if cluster.read(|state, topology| cluster.awaits_members(state, topology)) {
            return Ok(());
        }
        self.poll_shards();
        let work = self.leader.coding.plan(&cluster, testing::cluster());
        for recoding in work.recodings.values() {
            oracles::shards_fit(self, recoding)?;
        }
        work.wanted_codes.into_iter().for_each(|change| self.commit(change));
        for recoding in work.recodings.into_values() {
            if self.flaw != Some(Flaw::VacuumLeavesTheReserve)
                || !self.borrows_for_vacuum(&recoding)
            {
                self.commit(Command::RecodeVolume(recoding));
            }
        }
        work.orders.iter().for_each(|(at, order)| self.fleet.order(*at, order));
        for (at, shards) in work.discards {
            shards
                .into_iter()
                .for_each(|(shard, epoch)| self.fleet.discard_shard(at, shard, epoch));
        }
        Ok(())
    }

    fn borrows_for_vacuum(&self, recoding: &Recoding) -> bool {
        recoding.coding.as_ref().is_some_and(|coding| match coding.generations.as_slice() {
            [_, new] if coding.stage == CodingStage::Encoding => {
                new.holders.iter().any(|holder| !self.fleet[*holder].can_take(Work::Placement, 1))
            }
            _ => false,
        })
    }

    fn convergence_round(&mut self) {
        let cluster = self.leader.cluster.clone();
        let default = self.default_replication;
        if self.log.desired().default_replication != Some(default) {
            self.commit(DesiredChange::RecordReplication { default });
        }
        match self.leader.convergence.plan(&cluster) {
            Some(Step::Raise(volume)) => self.commit(DesiredChange::RaiseReplication { volume }),
            Some(Step::Move(..)) if self.flaw == Some(Flaw::NothingMovesForUploads) => {}
            Some(Step::Move(Movable::Replica(id), moved)) => {
                self.commit(Command::MoveCopies { volumes: vec![(id, Some(moved))] })
            }
            Some(Step::Move(Movable::Shard(shard), moved)) => {
                cluster.coding.move_shard(shard, moved.to)
            }
            None => {}
        }
    }
}
