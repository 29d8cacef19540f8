//! The single assessment of the cluster that every page, command and metric shows.

use std::{collections::BTreeSet, sync::Arc};

use dulse_master_raft::{
    cluster_state::{desired::DesiredState, marks::Marks},
    finding::{Finding, named},
};
use dulse_shared::{
    id::VolumeId,
    wire::{
        CodingStatus, EventTargetStatus, FindingCode, MasterReport, S3Status, VolumeConfig,
        pending_copies::PendingCopies, status::DestinationStatus,
    },
};
use serde::{Deserialize, Serialize};

use super::{
    Health, Report, access, backups, copies, disks, event_targets, machines, masters, mirrors,
    outages, processes, progress, protection::ProtectionFacts, rack_loss::RackLoss, racks,
    repairs::Repairs, replicas, report::Redundancy, role::AssessorRole, s3_status, servers,
    tolerance::Tolerance, unreadable, uploads, verifications, volumes,
};
use crate::{
    cluster::{Cluster, upgrade},
    coding::{self, ClusterView},
    convergence::{ServedLayout, served_layouts},
    topology::{VolumeServer, contradiction::Contradiction, replicas::absent_holders},
    volume_layout::Layouts,
};

/// The cluster's health verdict, findings and failure tolerance. Followers receive it from the
/// leader, so new fields need defaults.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Assessment {
    pub health: Health,
    /// Findings that operators should see, but that do not affect the verdict.
    pub notices: Vec<Finding>,
    /// The notices with clients' addresses. For a trusted client, each replaces the one with its code.
    #[serde(default)]
    pub(crate) private_notices: Vec<Finding>,
    pub tolerance: Tolerance,
    /// The status of erasure coding, with its list of volumes left empty.
    pub erasure_coding: CodingStatus,
    pub s3: Option<S3Status>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub event_targets: Vec<EventTargetStatus>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mirrors: Vec<DestinationStatus>,
    pub masters: Vec<MasterReport>,
    /// The addresses of the masters that do not respond.
    #[serde(default)]
    pub unreachable_masters: Vec<String>,
    /// The inputs for the statements on data safety.
    #[serde(default)]
    pub(super) protection: Option<ProtectionFacts>,
    /// Whether the data survives the loss of a rack. `None` unless the leader knows several.
    #[serde(default)]
    pub(super) rack_loss: Option<RackLoss>,
    /// `None` unless this is the assessment of a leader that measures them.
    #[serde(default)]
    pub pending_copies: Option<PendingCopies>,
    pub(crate) unavailable_volumes: usize,
    pub(crate) under_replicated_volumes: usize,
    /// The number of assignments that the assessing master has refused since it started.
    pub(crate) refused_assigns: u64,
    pub(crate) is_from_leader: bool,
    /// The server that is permitted to stop next in a rolling restart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stop_turn: Option<String>,
}

pub(crate) fn assess(cluster: &Cluster, vantage: &AssessorRole<'_>) -> Assessment {
    let roster = cluster.log.desired().roster.clone();
    let assessment = assess_once(cluster, vantage);
    // The topology has a copy of the roster. A server that was forgotten after that copy was taken
    // would look lost.
    if Arc::ptr_eq(&roster, &cluster.log.desired().roster) {
        assessment
    } else {
        assess_once(cluster, vantage)
    }
}

fn assess_once(cluster: &Cluster, vantage: &AssessorRole<'_>) -> Assessment {
    refresh(cluster);
    let layouts = cluster.layouts();
    let masters = cluster.log.masters();
    let unconfirmed = unconfirmed_volumes(cluster, &layouts, &masters);
    let desired = cluster.log.desired();
    let s3 = s3_status::read(cluster);
    let served = served_layouts(cluster);
    let survey = cluster.coding.survey();
    let erasure_coding = coding::coding_status(cluster);
    let has_leader = !matches!(vantage, AssessorRole::Leaderless { .. });
    let is_from_leader = matches!(vantage, AssessorRole::Leader { .. });

    let mut report = Report { pending: cluster.progress.figures(), ..Report::default() };
    let with_full_disks = cluster.log.masters_with_full_disks();
    let tolerated_masters = masters::examine(&mut report, &masters, &with_full_disks, vantage);
    let (counts, tolerance) = cluster.read_marks(|state, topology, marks| {
        let cluster_view = ClusterView { state, topology };
        examine_outages(&mut report, cluster_view, &masters, &with_full_disks, vantage);
        servers::examine(&mut report, cluster_view, &layouts, &unconfirmed);
        let coding = &erasure_coding;
        for copy in topology.copies.iter() {
            report.add(copies::finding(cluster_view, marks, coding, copy, &masters));
        }
        let counts = examine_storage(
            &mut report,
            cluster,
            cluster_view,
            marks,
            &unconfirmed,
            coding,
            vantage,
        );
        if has_leader {
            examine_placement(&mut report, cluster, cluster_view, &desired, &served, vantage);
        }
        report.extend(upgrade::notice(state));
        (counts, Tolerance::of(cluster_view, &survey, &masters, tolerated_masters))
    });
    let event_targets = examine_services(&mut report, cluster, s3.as_ref(), &erasure_coding);
    let mirrors = mirrors::read(cluster);
    let protection = ProtectionFacts::of(cluster);
    report.extend(mirrors.iter().flat_map(mirrors::notices));
    report.extend(mirrors::expiry_notices(cluster).chain(backups::expiry_notices(cluster)));
    report.extend(backups::notices(protection.last_backup, protection.unsound_backups));

    let report = outsider_report(cluster).unwrap_or(report);
    let redundancy = Redundancy::of(counts.with_one_replica, tolerance.machines);
    Assessment {
        health: Health::of(report.findings, redundancy),
        notices: report.notices,
        private_notices: report.private_notices,
        tolerance: if has_leader { tolerance } else { tolerance.unknown() },
        erasure_coding: coding_summary(erasure_coding, tolerated_masters, has_leader),
        s3,
        event_targets,
        mirrors,
        unreachable_masters: masters::unreachable(&masters, vantage),
        masters,
        protection: Some(protection),
        rack_loss: is_from_leader.then(|| RackLoss::of(cluster, &survey)).flatten(),
        pending_copies: is_from_leader.then_some(report.pending),
        unavailable_volumes: counts.unavailable,
        under_replicated_volumes: counts.under_replicated,
        stop_turn: turn_holder(cluster),
        refused_assigns: cluster.convergence.refused_assigns(),
        is_from_leader,
    }
}

/// Adds the findings about where new and existing replicas can go. They need a leader.
fn examine_placement(
    report: &mut Report,
    cluster: &Cluster,
    cluster_view: ClusterView<'_>,
    desired: &DesiredState,
    served: &[ServedLayout],
    vantage: &AssessorRole<'_>,
) {
    let layouts = cluster.layouts();
    let takes_uploads = uploads::examine(report, cluster, cluster_view, served, vantage);
    servers::examine_space(report, cluster_view.topology, &layouts, takes_uploads);
    progress::examine(report, cluster, cluster_view, desired);
    machines::examine(report, cluster_view, desired, &cluster.coding.survey(), &layouts);
    racks::examine(report, cluster_view, served);
    unreadable::examine(report, cluster_view);
    verifications::examine(report, cluster_view, &layouts);
}

/// The report of a stray or removed master. It replaces all other findings, which describe a
/// cluster that should not exist, or an outdated state.
fn outsider_report(cluster: &Cluster) -> Option<Report> {
    let finding = cluster.log.stray().cloned().or_else(|| cluster.log.removal())?;
    Some(Report { findings: vec![finding], ..Report::default() })
}

/// The status of erasure coding as an assessment carries it.
fn coding_summary(
    mut status: CodingStatus,
    tolerated_masters: usize,
    has_leader: bool,
) -> CodingStatus {
    status.volumes.clear();
    status.tolerated_master_failures = tolerated_masters;
    // Without a leader, this master may lack the latest changes to the volumes.
    status.tolerated_failures = status.tolerated_failures.filter(|_| has_leader);
    status
}

/// Brings the topology up to date, so that a server that just died never looks healthy.
fn refresh(cluster: &Cluster) {
    cluster.refresh();
    cluster.rebuild_if_stale();
}

/// The volumes whose reports may disagree with the state only because this master has missed a
/// change. A single master misses none.
fn unconfirmed_volumes(
    cluster: &Cluster,
    layouts: &Layouts,
    masters: &[MasterReport],
) -> BTreeSet<VolumeId> {
    if masters.len() == 1 {
        return BTreeSet::new();
    }
    cluster.discrepancies.unconfirmed(layouts, &*cluster.log, &cluster.clock)
}

/// The finding that keeps a cluster from counting as healthy while a discrepancy is unconfirmed.
fn unconfirmed_finding(unconfirmed: &BTreeSet<VolumeId>) -> Finding {
    let volumes = named(unconfirmed.iter().copied().collect());
    let sentence = format!(
        "the leader is confirming that it has the latest changes to {volumes}: check its disk and \
         network if this persists"
    );
    Finding::new(FindingCode::MasterLagging, sentence)
}

/// The address of the server that is permitted to stop in a rolling restart. Only the leader knows
/// it.
fn turn_holder(cluster: &Cluster) -> Option<String> {
    cluster.open_turn(&mut cluster.stop_turns.lock()).map(|turn| turn.address.clone())
}

fn examine_outages(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    masters: &[MasterReport],
    with_full_disks: &[String],
    vantage: &AssessorRole<'_>,
) {
    let mut gone_masters = masters::unreachable(masters, vantage);
    // A full disk has its own finding, and a restart would not help.
    gone_masters.retain(|address| !with_full_disks.contains(address));
    let has_leader = !matches!(vantage, AssessorRole::Leaderless { .. });
    outages::examine(report, cluster_view, masters, &gone_masters, has_leader);
}

/// Adds the findings about the processes, their clients, Raft, S3, erasure coding and the targets of events. Returns
/// the status of those targets.
fn examine_services(
    report: &mut Report,
    cluster: &Cluster,
    s3: Option<&S3Status>,
    erasure_coding: &CodingStatus,
) -> Vec<EventTargetStatus> {
    processes::examine(report, &processes::list(cluster), cluster.clock.wall_secs());
    access::examine(report, cluster);
    report.extend(cluster.log.findings());
    report.extend(s3_status::findings(cluster, s3));
    report.extend(s3_status::log_notice(cluster));
    report.extend(s3_status::host_notice(cluster));
    report.extend(coding::findings(erasure_coding));
    report.extend(coding::notices(cluster, erasure_coding));
    event_targets::examine(report, cluster)
}

fn examine_storage(
    report: &mut Report,
    cluster: &Cluster,
    cluster_view: ClusterView<'_>,
    marks: &Marks,
    unconfirmed: &BTreeSet<VolumeId>,
    erasure_coding: &CodingStatus,
    vantage: &AssessorRole<'_>,
) -> volumes::Counts {
    let layouts = &*cluster.layouts();
    let need = |id| match layouts.volumes.get(&id) {
        Some(volume) if !volume.holders.is_empty() => disks::FileImportance::Replica,
        None if cluster_view.state.deleted.contains(id) => disks::FileImportance::None,
        _ => {
            let config = marks.config(cluster_view.state, id);
            disks::FileImportance::LastReplica(absent_holders(cluster_view.topology, config))
        }
    };
    let is_leader = matches!(vantage, AssessorRole::Leader { .. });
    if is_leader && !unconfirmed.is_empty() {
        report.add(unconfirmed_finding(unconfirmed));
    }
    let explained = replicas::examine(report, cluster_view, marks, is_leader, unconfirmed);
    let has_leader = !matches!(vantage, AssessorRole::Leaderless { .. });
    // A follower never gets a confirmation, so it reports a missing volume as it sees it.
    let awaits_confirmation = |volume| is_leader && unconfirmed.contains(&volume);
    let is_overdue = |config: &VolumeConfig| volumes::is_overdue(cluster, config);
    let knowledge = volumes::Knowledge {
        has_leader,
        explained: &explained,
        awaits_confirmation: &awaits_confirmation,
        is_overdue: &is_overdue,
        moves: report.pending.moves,
    };
    let mut repairs = Repairs::new(cluster_view, cluster.patience(), report.pending.repairs);
    let counts =
        volumes::examine(report, cluster_view, layouts, erasure_coding, &knowledge, &mut repairs);
    report.pending.repairs = repairs.figures();
    let long_stalled = cluster.progress.long_stalled.lock().clone();
    let is_member = |server: &VolumeServer| {
        cluster_view.state.configs().any(|config| config.holders().any(|it| it.server == server.id))
    };
    report.extend(disks::findings(cluster_view.topology, is_member, &long_stalled, need));
    counts
}

impl Assessment {
    /// The sentences of this master's contradictions, for the status pages. Those that need a
    /// confirmation are left out unless the assessment reports a contradiction.
    pub(crate) fn describe_contradictions(&self, layouts: &Layouts) -> Vec<String> {
        let is_confirmed = self.health.findings.iter().any(|it| it.is(FindingCode::Contradiction));
        let is_shown = |found: &&Contradiction| is_confirmed || !found.needs_confirmation();
        layouts.contradictions.iter().filter(is_shown).map(ToString::to_string).collect()
    }

    /// Adds those of `findings` whose codes the assessment does not have yet, and updates the
    /// verdict.
    pub(super) fn supplement(&mut self, findings: Vec<Finding>) {
        let is_new =
            |finding: &Finding| self.health.findings.iter().all(|known| known.code != finding.code);
        let new: Vec<Finding> = findings.into_iter().filter(is_new).collect();
        if !new.is_empty() {
            let all = [std::mem::take(&mut self.health.findings), new].concat();
            self.health = Health::of(all, Redundancy::None);
        }
    }

    pub(super) fn note_unreachable_leader(&mut self, cause: &str) {
        let sentence = format!(
            "this master cannot get the cluster's status from the leader, and shows only what it sees itself \
             ({cause}): check the network between the masters"
        );
        self.supplement(vec![Finding::new(FindingCode::LeaderUnreachable, sentence)]);
    }
}
