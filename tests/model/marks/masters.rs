//! The volume's state in Raft, and the commands that change it.

use dulse_master_core::{
    placement::ReplicaTarget,
    plan::replication::{CopyView, VolumeView, plan_epoch},
};
use dulse_master_raft::cluster_state::{Command, NextEpoch, VolumeChange};
use dulse_shared::wire::{
    Epoch, Incarnation, Member, VolumeConfig,
    marks::{CommitReport, Mark, VolumeMark},
};

use super::{
    machine::{Commit, Status},
    scenario::{Rule, Scenario},
    world::{SERVERS, has},
};
use crate::tables::{config_after, first_config, index_of, server_id};

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(super) struct Masters {
    pub(super) config: VolumeConfig,
    pub(super) mark: Mark,
    /// The writes that the mark must cover, for the oracle.
    pub(super) marked: u8,
}

/// The leader's view of the servers, from their heartbeats.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) struct Topology {
    pub(super) runs: [u8; SERVERS],
    /// Bit sets of servers: the unreachable ones, and those with a replica.
    pub(super) unreachable: u8,
    pub(super) with_replica: u8,
    pub(super) is_stuck: bool,
    pub(super) is_draining: bool,
    /// Whether the repair delay is still running.
    pub(super) waits: bool,
}

/// The latest response of each server.
pub(super) type Polls = [Option<Status>; SERVERS];

impl Masters {
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self { config: first_config(scenario.members), mark: Mark::default(), marked: 0 }
    }

    pub(super) fn volume_mark(&self) -> VolumeMark {
        VolumeMark { volume: self.config.id, epoch: self.config.epoch, mark: self.mark }
    }

    pub(super) fn raise(
        &self,
        Commit { report, writes }: Commit,
        scenario: &Scenario,
    ) -> Option<Self> {
        let is_checked = scenario.keeps(Rule::ReportNeedsCurrentEpoch);
        let epoch = if is_checked { self.config.epoch } else { report.epoch };
        let mark = Mark { position: report.position, ..self.mark };
        report.raises(&self.mark, epoch).then(|| Self { mark, marked: writes, ..self.clone() })
    }

    /// Opens `epoch` with the replica of server `at` alone.
    pub(super) fn reset(
        &self,
        epoch: Epoch,
        at: usize,
        chosen: Status,
        scenario: &Scenario,
    ) -> Self {
        let before = VolumeConfig { epoch: Epoch(epoch.0 - 1), ..self.config.clone() };
        let members = vec![Member { server: server_id(at), run: chosen.report.run }];
        let open =
            VolumeChange { id: before.id, epoch: before.epoch, members, to: NextEpoch::Open };
        let config = config_after(&before, &Command::ChangeVolumes { volumes: vec![open] });
        let reset = if scenario.keeps(Rule::ResetIsRecorded) { epoch } else { Epoch::default() };
        Self { config, mark: Mark { position: chosen.end, reset }, marked: chosen.writes }
    }

    /// The next epoch, if one is due.
    pub(super) fn plan(
        &self,
        topology: Topology,
        polls: &Polls,
        scenario: &Scenario,
    ) -> Option<Self> {
        if let Some(renewal) = self.renewal(topology, polls) {
            return Some(Self { config: config_after(&self.config, &renewal), ..self.clone() });
        }
        let is_stale = |at: &usize| {
            polls[*at].is_some_and(|poll| match scenario.broken {
                Some(Rule::PlannerSkipsStale) => false,
                Some(Rule::StaleUntilMember) => poll.is_stale && poll.report.tip.is_none(),
                _ => poll.is_stale,
            })
        };
        let stale: Vec<_> = (0..SERVERS).filter(is_stale).map(server_id).collect();
        let change = plan_epoch(&self.view(topology, polls, scenario), &stale)?;
        let mut next = self.clone();
        if change.to == NextEpoch::Open {
            let first = polls[usize::from(index_of(change.members[0].server))].unwrap();
            next.marked = first.writes;
            let report =
                CommitReport { volume: change.id, epoch: change.epoch, position: first.end };
            if scenario.keeps(Rule::OpenRaisesMark) && report.raises(&self.mark, change.epoch) {
                next.mark.position = first.end;
            }
        }
        next.config = config_after(&self.config, &Command::ChangeVolumes { volumes: vec![change] });
        Some(next)
    }

    fn renewal(&self, topology: Topology, polls: &Polls) -> Option<Command> {
        let server = self.config.members[0].server;
        let at = usize::from(index_of(server));
        let run = Incarnation(topology.runs[at].into());
        let is_stale = polls[at].is_some_and(|poll| poll.is_stale && poll.report.run == run);
        let is_due = self.config.is_to_be_renewed(server, run);
        (is_due && !is_stale && has(topology.with_replica & !topology.unreachable, at))
            .then(|| Command::RenewEpochs { server, run, volumes: vec![self.config.id] })
    }

    fn view(&self, topology: Topology, polls: &Polls, scenario: &Scenario) -> VolumeView<'_> {
        let config = &self.config;
        let servers = 0..scenario.servers;
        let is_leaving = |at| topology.is_draining && at == 0;
        let is_target = |at| config.names(server_id(at)) && !config.has_member(server_id(at));
        let replica = |at: usize| CopyView {
            run: Incarnation(topology.runs[at].into()),
            is_present: !has(topology.unreachable, at)
                && (has(topology.with_replica, at) || is_target(at)),
            is_leaving: is_leaving(at),
            may_have_lease: false,
            report: polls[at].map(|poll| poll.report),
        };
        let is_free = |at: &usize| {
            !has(topology.unreachable, *at)
                && !is_leaving(*at)
                && !config.has_member(server_id(*at))
        };
        let room = match servers.clone().find(is_free) {
            _ if topology.waits => ReplicaTarget::Later,
            Some(at) => ReplicaTarget::On(server_id(at)),
            None => ReplicaTarget::Nowhere,
        };
        let copies = servers.map(|at| (server_id(at), replica(at))).collect();
        VolumeView { config, copies, room, is_stuck: topology.is_stuck }
    }
}
