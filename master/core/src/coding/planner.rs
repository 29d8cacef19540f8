//! Plans the leader's erasure coding work from one poll of the servers. It performs no I/O.

use std::{collections::BTreeMap, time::Duration};

use dulse_master_raft::cluster_state::{Recoding, desired::DesiredChange, marks::Marks};
use dulse_shared::{
    id::{ClusterId, ServerId, VolumeId},
    wire::{
        Coding, CodingOrder, CodingStage, CodingTask, Condition, Epoch, ErasureCode, ErasurePolicy,
        Generation, ShardId, ShardReport, VolumeConfig,
    },
};

use super::{
    cluster_view::ClusterView,
    recycle::is_empty,
    repair::{Repair, ShardRepairState},
    schedule::{Schedule, is_strong_enough, policy_code},
    stalled_decoding::StalledDecoding,
};
use crate::{
    cluster::{Cluster, boards::CodingSurvey},
    placement::has_left,
    plan::coding::{CodingStep, plan_coding, plan_discards},
    topology::replicas::has_other_replicas,
};

/// The maximum number of shards that one server is told to discard in a round.
const MAX_DISCARDS: usize = 16;
/// How long a failure stays in the status, unless it happens again.
const FAILURES_SHOWN_FOR: Duration = Duration::from_secs(1_800);

/// Plans each round of erasure coding, and holds the leader's state between rounds.
#[derive(Default)]
pub(crate) struct CodingPlanner {
    schedule: Schedule,
    repairs: ShardRepairState,
}

/// The Raft changes and the orders to volume servers that one round of erasure coding has planned.
#[derive(Default)]
pub(crate) struct CodingWork {
    /// Changes to the codes that narrowed volumes should return to. They are committed first, so
    /// that no volume is narrowed without a record of its original code.
    pub(crate) wanted_codes: Vec<DesiredChange>,
    pub(crate) recodings: BTreeMap<VolumeId, Recoding>,
    pub(crate) orders: Vec<(ServerId, CodingOrder)>,
    pub(crate) discards: BTreeMap<ServerId, Vec<(ShardId, Epoch)>>,
}

impl CodingPlanner {
    pub(crate) fn plan(&mut self, cluster: &Cluster, id: ClusterId) -> CodingWork {
        let survey = cluster.coding.survey();
        let desired = cluster.log.desired();
        cluster.read_marks(|state, topology, marks| {
            let cluster_view = ClusterView { state, topology };
            let board = &cluster.coding;
            let mut work = continue_conversions(cluster, cluster_view, marks, &survey, id);
            for (volume, repair) in self.repairs.plan(cluster_view, &survey, board, &cluster.clock)
            {
                match (repair, state.volume(volume)) {
                    (Repair::Recode(recoding), _) => work.recode(recoding),
                    (Repair::Rebuild { server, generation, task }, Some(config)) => {
                        work.orders.push((server, order(id, config, generation, task)));
                    }
                    (Repair::Rebuild { .. }, None) => {}
                }
            }
            let wanted = &desired.wanted_codes;
            let limit_bytes = cluster.layouts().volume_size_limit_bytes;
            if let Some(recoding) = self.schedule.next(
                cluster_view,
                &survey,
                board,
                wanted,
                limit_bytes,
                &cluster.clock,
            ) {
                work.recode(recoding);
            }
            work.note_wanted_codes(cluster_view, board.settings().policy(state), wanted);
            work
        })
    }
}

/// Whether a shard that the volume's configuration does not use must be kept, because a stub that
/// was set aside needs it, or a stub left behind by a reset may need it.
fn may_serve_another_history(
    ClusterView { state, topology }: ClusterView<'_>,
    marks: &Marks,
    config: &VolumeConfig,
    shard: &ShardReport,
) -> bool {
    let generation = shard.id.generation;
    if config.coding.as_ref().is_some_and(|coding| coding.generation(generation).is_some()) {
        return false;
    }
    let mut set_aside = topology.servers().flat_map(|server| &server.set_aside);
    let knows_all_replicas = || {
        topology.servers().all(|server| server.is_alive || has_left(state, topology, server))
            && topology.reports_of(config).all(|(_, report)| report.epoch == config.epoch)
            && !has_other_replicas(topology, config)
    };
    set_aside.any(|replica| replica.contents.base == Some(generation))
        || (shard.assigned_in < marks.of(config.id).reset && !knows_all_replicas())
}

/// Plans the next steps of the conversions in progress, and the removal of shards that are no
/// longer needed.
fn continue_conversions(
    cluster: &Cluster,
    cluster_view: ClusterView<'_>,
    marks: &Marks,
    survey: &CodingSurvey,
    id: ClusterId,
) -> CodingWork {
    let state = cluster_view.state;
    let board = &cluster.coding;
    let mut work = CodingWork::default();
    let now = cluster.clock.boot();
    board.failures.lock().retain(|volume, failure| {
        state.volumes.contains_key(volume) && now.since(failure.at) < FAILURES_SHOWN_FOR
    });
    for (volume, facts) in &survey.volumes {
        let Some(config) = state.volume(*volume) else {
            let shards = facts.shards.iter().filter(|_| marks.is_deleted(state, *volume));
            shards.for_each(|(server, shard)| work.discard(*server, shard.id, Epoch(u64::MAX)));
            continue;
        };
        let view = survey.view(config);
        for (server, shard) in plan_discards(&view) {
            if !may_serve_another_history(cluster_view, marks, config, shard) {
                work.discard(*server, shard.id, config.epoch);
            }
        }
        if let Some(stalled) = StalledDecoding::of(cluster_view, survey, config) {
            board.note_obstacle(*volume, stalled.to_string(), now);
        }
        match plan_coding(&view).filter(|_| !awaits_holder(config, survey)) {
            Some(CodingStep::Order { server, task }) => {
                let pending = config.coding.as_deref().and_then(Coding::pending);
                work.orders.extend(
                    pending.map(|pending| (server, order(id, config, pending.clone(), task))),
                );
            }
            Some(CodingStep::Advance(coding)) => {
                board.failures.lock().remove(volume);
                work.recode(cluster_view.recoding(config, coding));
            }
            Some(CodingStep::Abandon { coding, reason }) => {
                board.note_failure(*volume, reason, now);
                work.recode(cluster_view.recoding(config, coding));
            }
            None => {}
        }
    }
    work
}

impl CodingWork {
    /// Adds a change of a volume's coding, unless the round already has one for that volume. Both
    /// would be based on the same epoch.
    fn recode(&mut self, recoding: Recoding) {
        self.recodings.entry(recoding.id).or_insert(recoding);
    }

    fn discard(&mut self, server: ServerId, shard: ShardId, decided_in: Epoch) {
        let shards = self.discards.entry(server).or_default();
        if shards.len() < MAX_DISCARDS {
            shards.push((shard, decided_in));
        }
    }

    /// Records the original code of each volume that this round narrows, and clears the record of
    /// volumes that no longer need it.
    fn note_wanted_codes(
        &mut self,
        cluster_view: ClusterView<'_>,
        policy: ErasurePolicy,
        wanted: &BTreeMap<VolumeId, ErasureCode>,
    ) {
        for (volume, recoding) in &self.recodings {
            let is_widest = |code: &ErasureCode| {
                wanted.get(volume).is_none_or(|known| known.total_shards() < code.total_shards())
            };
            if let Some(code) = given_up_code(cluster_view, policy, recoding).filter(is_widest) {
                self.wanted_codes
                    .push(DesiredChange::WantCode { volume: *volume, code: Some(code) });
            }
        }
        for (volume, code) in wanted.iter().filter(|(id, _)| !self.recodings.contains_key(id)) {
            if cluster_view.state.volume(*volume).is_none_or(|config| {
                !is_short_of(config, *code) || needs_no_code(cluster_view, policy, config)
            }) {
                self.wanted_codes.push(DesiredChange::WantCode { volume: *volume, code: None });
            }
        }
    }
}

/// The code that a volume gives up if `recoding` begins a narrower code or a return to replicas:
/// its current code, or the one that the policy calls for. `None` if nothing is given up.
fn given_up_code(
    cluster_view: ClusterView<'_>,
    policy: ErasurePolicy,
    recoding: &Recoding,
) -> Option<ErasureCode> {
    let config = cluster_view.state.volume(recoding.id)?;
    let next = recoding.coding.as_ref()?;
    let present = config.coding.as_deref();
    let begins = matches!(next.stage, CodingStage::Encoding | CodingStage::Decoding)
        && present.is_none_or(|present| present.stage != next.stage);
    let code = match present {
        _ if !begins => return None,
        Some(present) => present.active()?.code,
        None => policy_code(cluster_view, policy, config)?,
    };
    let next_shards = next.pending().map_or(0, |generation| generation.code.total_shards());
    let is_given_up = next_shards < code.total_shards() && is_strong_enough(config, code);
    (is_given_up && !is_empty(cluster_view, config)).then_some(code)
}

/// Whether a volume need not return to an erasure code: it is empty, or it is replicated and either
/// takes uploads again or erasure coding is off.
fn needs_no_code(
    cluster_view: ClusterView<'_>,
    policy: ErasurePolicy,
    config: &VolumeConfig,
) -> bool {
    let mut reports = cluster_view.topology.reports_of(config);
    is_empty(cluster_view, config)
        || (config.coding.is_none()
            && (policy == ErasurePolicy::Off
                || (!config.closed
                    && reports.any(|(_, report)| report.condition == Condition::Writable))))
}

/// Whether `code` suits the volume's replication setting, and the volume is not yet fully coded
/// with it or a wider code.
pub(crate) fn is_short_of(config: &VolumeConfig, code: ErasureCode) -> bool {
    let settled = config.coding.as_deref().filter(|coding| coding.stage == CodingStage::Coded);
    let shards = settled.and_then(Coding::active).map_or(0, |active| active.code.total_shards());
    shards < code.total_shards() && is_strong_enough(config, code)
}

/// Whether a holder of the pending shard generation is alive but missed the poll. Its shard must
/// not be treated as lost.
fn awaits_holder(config: &VolumeConfig, survey: &CodingSurvey) -> bool {
    let pending = config.coding.as_deref().and_then(Coding::pending);
    let mut holders = pending.iter().flat_map(|generation| &generation.holders);
    holders.any(|holder| survey.runs.contains_key(holder) && !survey.responded.contains(holder))
}

fn order(
    cluster: ClusterId,
    config: &VolumeConfig,
    generation: Generation,
    task: CodingTask,
) -> CodingOrder {
    CodingOrder { cluster, volume: config.id, disk: config.disk.clone(), generation, task }
}

#[cfg(test)]
mod tests {
    use dulse_master_raft::cluster_state::{ClusterState, Command};
    use dulse_shared::{
        clock::BootTime,
        wire::{Incarnation, VolumeReport},
    };

    use super::*;
    use crate::{
        testing::{heartbeat, plain_layout, report, server, volume},
        topology::Topology,
    };

    #[test]
    fn a_narrowed_code_is_recorded_before_every_replica_has_reported_that_it_is_full() {
        let mut state = ClusterState::default();
        let layout = plain_layout();
        state.apply(&Command::CreateVolumes {
            collection: layout.collection,
            placement: "001".parse().unwrap(),
            ttl: layout.ttl,
            disk: layout.disk,
            members: vec![vec![(server(1), Incarnation(1)), (server(2), Incarnation(1))]],
        });
        let mut topology = Topology::default();
        for (number, condition) in [(1, Condition::Full), (2, Condition::Writable)] {
            let report = VolumeReport { condition, live_needles: 1, ..report(1) };
            topology.receive(heartbeat(number, vec![report]), BootTime::default()).unwrap();
        }
        let cluster_view = ClusterView { state: &state, topology: &topology };
        let config = state.volume(volume(1)).unwrap();
        let [code, wider] = ["3+2", "4+2"].map(|code| code.parse().unwrap());
        let generations = vec![Generation {
            id: 1.into(),
            code,
            encoder: config.members[0],
            holders: Vec::new(),
        }];
        let coding = Coding { stage: CodingStage::Encoding, generations };
        let recoding = cluster_view.recoding(config, Some(coding));
        assert_eq!(given_up_code(cluster_view, ErasurePolicy::Code(wider), &recoding), Some(wider));
    }
}
