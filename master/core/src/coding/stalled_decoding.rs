//! Detects a decoding that is blocked by a lack of space. A member may run out of space after the
//! decoding has begun, or join without enough.

use std::fmt;

use dulse_master_raft::cluster_state::Move;
use dulse_shared::{
    capacity::Work,
    size::ByteSize,
    wire::{CodingJobState, CodingStage, CodingTask, VolumeConfig, VolumeReport, VolumeState},
};

use super::cluster_view::ClusterView;
use crate::{
    cluster::boards::CodingSurvey,
    placement::{ServerCapacity, capacities, place_replica},
    topology::{VolumeServer, with_index},
};

/// A decoding that is blocked, because a member that is still a stub has no space for the full
/// replica.
pub(crate) struct StalledDecoding<'a> {
    member: &'a VolumeServer,
    replica_bytes: u64,
    missing_bytes: u64,
}

impl<'a> StalledDecoding<'a> {
    pub(crate) fn of(
        cluster_view: ClusterView<'a>,
        survey: &CodingSurvey,
        config: &'a VolumeConfig,
    ) -> Option<Self> {
        config.coding.as_deref().filter(|coding| coding.stage == CodingStage::Decoding)?;
        let facts = survey.view(config).facts;
        cluster_view.topology.reports_of(config).find_map(|(member, report)| {
            let is_stub = facts.replicas.get(&member.id)?.base.is_some();
            // A running job's own output file uses the space, so it is not stalled.
            let is_decoding = facts.jobs.iter().any(|(server, job)| {
                *server == member.id
                    && job.task == CodingTask::Decode
                    && matches!(job.state, CodingJobState::Running { .. })
            });
            Self::on(member, report, config).filter(|_| is_stub && !is_decoding)
        })
    }

    /// Returns the space that `member` lacks for a full replica, or `None` if it has enough.
    pub(super) fn on(
        member: &'a VolumeServer,
        report: &VolumeReport,
        config: &VolumeConfig,
    ) -> Option<Self> {
        let replica_bytes = with_index(report.live_bytes, report.live_needles);
        let missing_bytes =
            replica_bytes.saturating_sub(member.usable_bytes(&config.disk, Work::Placement));
        (missing_bytes > 0).then_some(Self { member, replica_bytes, missing_bytes })
    }

    /// Plans a move of the stub to a server that has space for the full replica, if there is one.
    pub(crate) fn relief(
        &self,
        cluster_view: ClusterView<'_>,
        config: &VolumeConfig,
    ) -> Option<Move> {
        let ClusterView { state, topology } = cluster_view;
        let from = self.member.id;
        let members = topology.reports_of(config).map(|(server, _)| server);
        let others: Vec<&VolumeServer> = members.filter(|server| server.id != from).collect();
        if config.state != VolumeState::Writable || others.len() + 1 != config.placement.copies() {
            return None;
        }
        let has_no_replica = |capacity: &ServerCapacity| {
            topology.server(capacity.server).is_some_and(|at| !at.volumes.contains_key(&config.id))
        };
        let mut capacities = capacities(topology, state, &config.disk).ok()?;
        let to = place_replica(
            config.placement,
            &others,
            &mut capacities,
            self.replica_bytes,
            has_no_replica,
        )?;
        Some(Move { from, to })
    }
}

impl fmt::Display for StalledDecoding<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let url = &self.member.url;
        let missing = ByteSize(self.missing_bytes);
        write!(f, "{url} needs {missing} more free space for a full replica")
    }
}
