//! Whether each volume can be read and takes deletes, and whether it has all its replicas.
//!
//! A volume's status names only its most severe condition, so a full volume would hide a missing
//! replica. Each property is therefore checked separately here.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use dulse_master_raft::finding::{Finding, named};
use dulse_shared::{
    id::{ServerId, VolumeId},
    shell::ShellCommand,
    wire::{
        CodingStatus, Condition, FindingCode, VolumeConfig, VolumeState,
        pending_copies::CopyFigures,
    },
};

use super::{
    Report, corruption, finding_code,
    moves::is_moving,
    repairs::{Repair, Repairs, with_figures},
};
use crate::{
    cluster::Cluster,
    coding::ClusterView,
    control::replication::is_being_created,
    plan::new_volumes::listed,
    topology::has_healthy_replica,
    volume_layout::{Layouts, PlacedVolume, VolumeStatus},
};

/// How long a volume that has all its replicas may take no writes before that needs an operator. It
/// exceeds the time for which writes wait for a move.
pub(super) const PAUSE_LIMIT: Duration = Duration::from_secs(30);

/// What the assessing master knows about the volumes, besides their configurations and reports.
pub(super) struct Knowledge<'a> {
    pub(super) has_leader: bool,
    /// The volumes with no replica in service whose remedy other findings give.
    pub(super) explained: &'a BTreeSet<VolumeId>,
    /// Whether a volume may be missing only because of a change that this leader has not seen.
    pub(super) awaits_confirmation: &'a dyn Fn(VolumeId) -> bool,
    pub(super) is_overdue: &'a dyn Fn(&VolumeConfig) -> bool,
    pub(super) moves: CopyFigures,
}

/// Whether a volume that has all its replicas has taken no writes for over [`PAUSE_LIMIT`].
pub(super) fn is_overdue(cluster: &Cluster, config: &VolumeConfig) -> bool {
    cluster.onsets.paused_for(config, cluster.clock.boot()) > PAUSE_LIMIT
}

#[derive(Clone, Copy, Default)]
pub(super) struct Counts {
    pub(super) unavailable: usize,
    pub(super) under_replicated: usize,
    /// The number of volumes whose replication setting asks for a single replica.
    pub(super) with_one_replica: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum VolumeProblem {
    /// No running server has a usable replica of the volume.
    Unreadable(VolumeStatus),
    /// No replica is in service, but a running server has files that an operator can put in
    /// service.
    OutOfService,
    /// The volume is unreadable, because a replica needs the leader or all other replicas to
    /// confirm that it is current.
    NeedsLeader,
    UnderReplicated(Repair),
    /// All replicas are present, but the volume is read-only for a step of a move.
    Moving {
        is_overdue: bool,
    },
    /// All replicas are present, but do not accept deletes yet.
    Resuming {
        is_overdue: bool,
    },
    OldFormat,
    /// The volume's files have a problem, such as diverged replicas.
    Reported(VolumeStatus),
    Corrupt,
}

/// Adds the findings about volumes, and counts the unavailable and under-replicated ones.
pub(super) fn examine(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    layouts: &Layouts,
    coding: &CodingStatus,
    knowledge: &Knowledge<'_>,
    repairs: &mut Repairs<'_>,
) -> Counts {
    let Knowledge { explained, awaits_confirmation, .. } = knowledge;
    let mut groups = BTreeMap::<VolumeProblem, Vec<VolumeId>>::new();
    let mut counts = Counts::default();
    for config in cluster_view.state.configs() {
        let Some(placed) = layouts.volumes.get(&config.id) else { continue };
        let availability = match availability(cluster_view, config, placed, repairs, knowledge) {
            Some(VolumeProblem::Unreadable(VolumeStatus::NotThere))
                if awaits_confirmation(config.id) =>
            {
                Some(VolumeProblem::Resuming { is_overdue: false })
            }
            found => found,
        };
        for trouble in availability.into_iter().chain(condition(cluster_view, config, placed)) {
            let is_on_running_server = matches!(
                trouble,
                VolumeProblem::Unreadable(VolumeStatus::Stale | VolumeStatus::NotThere)
            );
            let is_explained = is_on_running_server && explained.contains(&config.id);
            let trouble = if is_explained { VolumeProblem::OutOfService } else { trouble };
            groups.entry(trouble).or_default().push(config.id);
        }
        let lacks_shards = || {
            let found = coding.volumes.binary_search_by_key(&config.id, |volume| volume.id);
            found.is_ok_and(|at| coding.volumes[at].tolerated_failures.is_none())
        };
        match availability {
            Some(VolumeProblem::Unreadable(_) | VolumeProblem::NeedsLeader) => {
                counts.unavailable += 1
            }
            _ if lacks_shards() => counts.unavailable += 1,
            Some(VolumeProblem::UnderReplicated(_)) => counts.under_replicated += 1,
            _ => {}
        }
        counts.with_one_replica += usize::from(config.placement.copies() == 1);
    }
    for (trouble, ids) in groups {
        describe(report, cluster_view, trouble, ids, repairs, knowledge.moves);
    }
    counts
}

fn availability(
    cluster_view: ClusterView<'_>,
    config: &VolumeConfig,
    placed: &PlacedVolume,
    repairs: &mut Repairs<'_>,
    knowledge: &Knowledge<'_>,
) -> Option<VolumeProblem> {
    let ClusterView { state, topology } = cluster_view;
    let is_missing = matches!(placed.status, VolumeStatus::NotThere | VolumeStatus::OtherKind);
    if is_being_created(state, topology, config) && !is_missing {
        return None;
    }
    if placed.holders.is_empty() {
        return Some(VolumeProblem::Unreadable(placed.status));
    }
    let is_running = |server| {
        topology
            .live_report(server, config.id)
            .is_some_and(|(_, report)| report.condition != Condition::Starting)
    };
    if !knowledge.has_leader
        && config.is_shared()
        && !config.holders().all(|holder| is_running(holder.server))
    {
        return Some(VolumeProblem::NeedsLeader);
    }
    let sound = placed.holders.iter().filter(|place| {
        topology.server(place.server).is_some_and(|server| has_healthy_replica(server, config.id))
    });
    let is_copied = matches!(config.state, VolumeState::Repairing { .. });
    if config.log_copies() > 1 && sound.count() < config.log_copies() {
        return Some(VolumeProblem::UnderReplicated(repairs.judge(config)));
    }
    let is_waiting = topology.reports_of(config).any(|(_, report)| {
        report.epoch != config.epoch
            || matches!(
                report.condition,
                Condition::Starting | Condition::Stuck | Condition::Sealed
            )
    });
    if !is_waiting && config.state == VolumeState::Writable {
        return None;
    }
    let is_overdue = (knowledge.is_overdue)(config);
    Some(if is_moving(state, topology, config) {
        VolumeProblem::Moving { is_overdue }
    } else if is_copied {
        VolumeProblem::UnderReplicated(repairs.judge(config))
    } else {
        VolumeProblem::Resuming { is_overdue }
    })
}

fn condition(
    cluster_view: ClusterView<'_>,
    config: &VolumeConfig,
    placed: &PlacedVolume,
) -> Option<VolumeProblem> {
    match placed.status {
        VolumeStatus::Diverged | VolumeStatus::OnServer(Condition::Damaged | Condition::Failed) => {
            Some(VolumeProblem::Reported(placed.status))
        }
        VolumeStatus::OnServer(Condition::OldFormat) => Some(VolumeProblem::OldFormat),
        _ => {
            let mut reports = cluster_view.topology.reports_of(config);
            let is_corrupt = reports.any(|(_, report)| corruption::is_corrupt(report));
            is_corrupt.then_some(VolumeProblem::Corrupt)
        }
    }
}

fn describe(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    trouble: VolumeProblem,
    ids: Vec<VolumeId>,
    repairs: &Repairs<'_>,
    moves: CopyFigures,
) {
    let subject = format!("{} {}", named(ids.clone()), if ids.len() == 1 { "is" } else { "are" });
    let (code, predicate) = match trouble {
        VolumeProblem::Unreadable(status) | VolumeProblem::Reported(status) => {
            let Some(code) = finding_code(status) else { return };
            // The subject has its own verb, which may be plural.
            let mut predicate = status.sentence().trim_start_matches("is ").to_owned();
            if matches!(trouble, VolumeProblem::Unreadable(_)) {
                predicate += &format!("; last held by {}", last_holders(cluster_view, &ids));
            }
            (code, predicate)
        }
        VolumeProblem::OutOfService => (
            FindingCode::VolumeUnavailable,
            "unavailable until the files that another finding names are put in service".to_owned(),
        ),
        VolumeProblem::NeedsLeader => (
            FindingCode::VolumeUnavailable,
            "unavailable until the masters have a leader or all replicas are back; a running server has a \
             replica of each, so nothing needs to be restored"
                .to_owned(),
        ),
        VolumeProblem::UnderReplicated(repair) => return report.extend(repairs.finding(repair, &ids)),
        VolumeProblem::Corrupt => return report.extend(corruption::findings(cluster_view, &ids)),
        VolumeProblem::Moving { is_overdue } => {
            let fact = format!("read-only while a replica is moved{}", with_figures(moves));
            (FindingCode::VolumeMoving, with_remedy_if(is_overdue, &fact, READ_LOGS))
        }
        VolumeProblem::Resuming { is_overdue } => {
            let fact = "read-only until every replica has applied the latest configuration";
            (FindingCode::VolumeBehind, with_remedy_if(is_overdue, fact, READ_LOGS))
        }
        VolumeProblem::OldFormat => {
            let sentence = format!("{subject} in an older file format, which is readable but takes no deletes: upload a \
                 file again if it must be deletable");
            return report.find(FindingCode::VolumeOldFormat, sentence);
        }
    };
    let commands = code.commands().filter(|command| !command.contains("HOST"));
    let commands = commands.flat_map(|command| match command.strip_suffix(" ID") {
        Some(words) => ids.iter().map(|id| ShellCommand::new(words).arg(id.to_string())).collect(),
        None => vec![ShellCommand::new(command)],
    });
    let finding = Finding::new(code, format!("{subject} {predicate}")).with_commands(commands);
    let in_progress = matches!(
        trouble,
        VolumeProblem::Moving { is_overdue: false } | VolumeProblem::Resuming { is_overdue: false }
    );
    report.add(Finding { in_progress, ..finding });
}

const READ_LOGS: &str = "check the volume servers' logs";

fn with_remedy_if(is_overdue: bool, fact: &str, remedy: &str) -> String {
    if is_overdue {
        format!("{fact}, and that has lasted over {} s: {remedy}", PAUSE_LIMIT.as_secs())
    } else {
        fact.to_owned()
    }
}

/// Lists the volumes' members for a message: by address, or by id if a server has sent no heartbeat
/// since this master started.
fn last_holders(cluster_view: ClusterView<'_>, ids: &[VolumeId]) -> String {
    let members = ids
        .iter()
        .filter_map(|id| cluster_view.state.volume(*id))
        .flat_map(|config| &config.members);
    let servers: BTreeSet<ServerId> = members.map(|member| member.server).collect();
    listed(servers.into_iter().map(|server| cluster_view.topology.name_of(server)).collect())
}
