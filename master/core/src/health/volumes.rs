//! Whether each volume can be read and takes deletes, and whether it has all its replicas.
//!
//! A volume's status names only its most severe condition, so a full volume would hide a missing
//! replica. Each property is therefore checked separately here.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_raft::finding::{Finding, named};
use dulse_shared::{
    id::{ServerId, VolumeId},
    size::ByteSize,
    wire::{CodingStatus, Condition, FindingCode, VolumeConfig, VolumeState},
};

use super::{Report, finding_code};
use crate::{
    coding::ClusterView,
    control::replication::is_being_created,
    placement::TargetFinder,
    plan::new_volumes::listed,
    topology::has_healthy_replica,
    volume_layout::{Layouts, PlacedVolume, RepairProgressTotals, VolumeStatus},
};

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
    UnderReplicated {
        has_target: bool,
    },
    Moving,
    /// All replicas are present, but do not accept deletes yet.
    Resuming,
    OldFormat,
    /// The volume's files have a problem, such as corruption or diverged replicas.
    Reported(VolumeStatus),
}

/// Adds the findings about volumes, and counts the unavailable and under-replicated ones.
/// `explained` lists the volumes with no replica in service whose remedy other findings give.
/// `awaits_confirmation` says whether a volume may be missing only because of a change that this
/// leader has not seen.
pub(super) fn examine(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    layouts: &Layouts,
    coding: &CodingStatus,
    explained: &BTreeSet<VolumeId>,
    awaits_confirmation: impl Fn(VolumeId) -> bool,
    has_leader: bool,
) -> Counts {
    let ClusterView { state, topology } = cluster_view;
    let mut finder = TargetFinder::new(state, topology, std::iter::empty());
    let mut groups = BTreeMap::<VolumeProblem, Vec<VolumeId>>::new();
    let mut counts = Counts::default();
    for config in state.configs() {
        let Some(placed) = layouts.volumes.get(&config.id) else { continue };
        let availability = match availability(cluster_view, config, placed, &mut finder, has_leader)
        {
            Some(VolumeProblem::Unreadable(VolumeStatus::NotThere))
                if awaits_confirmation(config.id) =>
            {
                Some(VolumeProblem::Resuming)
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
            Some(VolumeProblem::UnderReplicated { .. }) => counts.under_replicated += 1,
            _ => {}
        }
        counts.with_one_replica += usize::from(config.placement.copies() == 1);
    }
    for (trouble, ids) in groups {
        describe(report, cluster_view, trouble, ids, layouts.repairs);
    }
    counts
}

fn availability(
    cluster_view: ClusterView<'_>,
    config: &VolumeConfig,
    placed: &PlacedVolume,
    finder: &mut TargetFinder<'_>,
    has_leader: bool,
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
    if !has_leader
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
        let has_target = is_copied || finder.has_target(config);
        return Some(VolumeProblem::UnderReplicated { has_target });
    }
    if is_copied {
        let is_moved =
            config.members.iter().any(|member| state.is_leaving(config.id, member.server));
        return Some(if is_moved {
            VolumeProblem::Moving
        } else {
            VolumeProblem::UnderReplicated { has_target: true }
        });
    }
    let is_waiting = topology.reports_of(config).any(|(_, report)| {
        report.epoch != config.epoch
            || matches!(
                report.condition,
                Condition::Starting | Condition::Stuck | Condition::Sealed
            )
    });
    (is_waiting || config.state != VolumeState::Writable).then_some(VolumeProblem::Resuming)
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
            let is_corrupt = reports.any(|(_, report)| {
                report.has_bad_needles || report.condition == Condition::Corrupt
            });
            is_corrupt
                .then_some(VolumeProblem::Reported(VolumeStatus::OnServer(Condition::Corrupt)))
        }
    }
}

fn describe(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    trouble: VolumeProblem,
    ids: Vec<VolumeId>,
    repairs: RepairProgressTotals,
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
        VolumeProblem::UnderReplicated { has_target } => {
            let remedy = if has_target { format!("the missing replicas are restored automatically{}", progress(repairs)) } else { "no other server can take a replica, so restart the missing server, delete files \
                          of other volumes, or add a volume server"
                    .to_owned() };
            (FindingCode::VolumeUnderReplicated, format!("under-replicated and read-only, also for deletes: {remedy}"))
        }
        VolumeProblem::Moving => {
            (FindingCode::VolumeMoving, format!("read-only while a replica is moved{}", progress(repairs)))
        }
        VolumeProblem::Resuming => (
            FindingCode::VolumeBehind,
            "read-only until every replica has applied the latest configuration: check the volume servers' logs \
             if this persists"
                .to_owned(),
        ),
        VolumeProblem::OldFormat => {
            let sentence = format!("{subject} in an older file format, which is readable but takes no deletes: upload a \
                 file again if it must be deletable");
            return report.find(FindingCode::VolumeOldFormat, sentence);
        }
    };
    let commands = code.commands().filter(|command| !command.contains("HOST"));
    let commands = commands.flat_map(|command| {
        let ids = if command.ends_with(" ID") { &ids[..] } else { &ids[..1] };
        ids.iter().map(move |id| command.replace("ID", &id.to_string()))
    });
    let finding = Finding::new(code, format!("{subject} {predicate}")).with_commands(commands);
    let is_repaired = trouble == VolumeProblem::UnderReplicated { has_target: true };
    report.add(if is_repaired { finding.in_progress() } else { finding });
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

fn progress(
    RepairProgressTotals { copies: replicas, done_bytes, total_bytes }: RepairProgressTotals,
) -> String {
    match replicas {
        0 => String::new(),
        _ => format!(
            "; {replicas} being copied, {} of {} done",
            ByteSize(done_bytes),
            ByteSize(total_bytes)
        ),
    }
}
