//! Findings about replicas that are not in service: stale ones, unassigned ones, those that are set aside, and
//! those of replaced servers.

use std::collections::{BTreeMap, BTreeSet};

use dulse_master_raft::{
    cluster_state::marks::Marks,
    finding::{Finding, Verdict, named},
};
use dulse_shared::{
    id::VolumeId,
    shell::ShellCommand,
    terminal::prose,
    wire::{
        FindingCode, VolumeConfig,
        replicas::{HAS_GAP, UnservedCause},
    },
};

use super::{
    Report,
    copies::{known_differences, second_copy_findings},
    outages::replaced_servers,
};
use crate::{
    coding::ClusterView,
    topology::{
        contradiction::is_removable,
        replicas::{
            FoundReplica, ReplicaStanding, absent_holders, find_replicas, find_set_aside,
            needed_from, needs_sidecar, out_of_service,
        },
    },
};

/// The maximum number of findings that each describe a single replica. Further ones appear as these
/// are resolved.
const MAX_CHOICES: usize = 20;

/// Why a server's replica is not in service. One finding covers all its volumes with the same cause.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    /// The replica is stale, and a running server has a current one.
    AwaitsRepair,
    /// The replica is stale. In this and the following cases, no running server has a current
    /// replica, and this is the best one left.
    Stale,
    LacksSidecar,
    Unassigned,
    Lost,
}

/// Adds the findings about replicas that are not in service. Returns the volumes that have no
/// replica in service, and whose remedy is given by these findings, `SERVER_COPY` or
/// `VOLUME_NOT_SERVED`. Even the leader may lack the latest epoch of an `unconfirmed` volume.
pub(super) fn examine(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    marks: &Marks,
    is_leader: bool,
    unconfirmed: &BTreeSet<VolumeId>,
) -> BTreeSet<VolumeId> {
    report.extend(replaced_servers(cluster_view, marks));
    let mut explained = with_usable_files(cluster_view);
    report.extend(second_copy_findings(cluster_view));
    explained.extend(examine_standings(report, cluster_view, marks, is_leader, unconfirmed));
    explained
}

/// Adds the findings about stale and unassigned replicas, and about those that are set aside. Returns
/// the volumes whose remedy they give, or `SERVER_COPY` does.
fn examine_standings(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    marks: &Marks,
    is_leader: bool,
    unconfirmed: &BTreeSet<VolumeId>,
) -> BTreeSet<VolumeId> {
    let ClusterView { state, topology } = cluster_view;
    let mut explained = BTreeSet::new();
    let is_second_copy = |copy| known_differences(cluster_view, copy).is_some();
    let mut choices = Vec::new();
    let mut groups = BTreeMap::<_, Vec<&VolumeConfig>>::new();
    let ids: BTreeSet<_> = topology.alive().flat_map(|it| out_of_service(state, it)).collect();
    for id in ids {
        let Some(config) = marks.config(state, id) else {
            choices.extend(find_set_aside(topology, id).iter().map(|it| without_volume(id, it)));
            continue;
        };
        let is_sure = is_leader && !unconfirmed.contains(&id);
        let found = find_replicas(state, topology, config);
        let best = found.iter().find(|replica| replica.set_aside().is_none());
        let current = best.filter(|best| best.is_current());
        for replica in &found {
            let is_best = best.is_some_and(|best| std::ptr::eq(best, replica));
            let cause = match replica.standing {
                ReplicaStanding::Current => continue,
                ReplicaStanding::SetAside(copy) if is_second_copy(copy) => continue,
                // This master may have missed the epoch that excluded the replica.
                ReplicaStanding::Stale if !is_leader && replica.has_sidecar => continue,
                // This master may have missed the epoch that made the replica a member.
                ReplicaStanding::Unassigned if !is_sure && is_ahead(config, replica) => continue,
                // The replica is about to be imported.
                ReplicaStanding::Stale if !replica.has_sidecar && !needs_sidecar(marks, id) => {
                    continue;
                }
                ReplicaStanding::Stale if current.is_some() => Cause::AwaitsRepair,
                ReplicaStanding::Stale | ReplicaStanding::Unassigned
                    if waits_for_disk(cluster_view, id) =>
                {
                    continue;
                }
                ReplicaStanding::Stale if is_best && replica.has_sidecar => Cause::Stale,
                ReplicaStanding::Stale if is_best => Cause::LacksSidecar,
                ReplicaStanding::Unassigned if is_best && state.volume(id).is_none() => Cause::Lost,
                ReplicaStanding::Unassigned if is_best => Cause::Unassigned,
                ReplicaStanding::Stale => continue,
                ReplicaStanding::Unassigned if current.is_none() || is_routine(config, replica) => {
                    continue;
                }
                ReplicaStanding::Unassigned | ReplicaStanding::SetAside(_) => {
                    choices.push(choice(id, replica, current));
                    continue;
                }
            };
            explained.extend(is_best.then_some(id));
            groups.entry((cause, &replica.server.url)).or_default().push(config);
        }
    }
    explained
        .extend(topology.copies.iter().flat_map(|copy| needed_from(state, topology, marks, copy)));
    for ((cause, url), configs) in groups {
        report.add(describe(cluster_view, cause, url, &configs));
    }
    report.extend(choices.into_iter().take(MAX_CHOICES));
    explained
}

/// The volumes that a running server does not serve although their files can be used: they are
/// write-protected, or have a gap.
fn with_usable_files(cluster_view: ClusterView<'_>) -> BTreeSet<VolumeId> {
    let unserved = cluster_view.topology.alive().flat_map(|server| &server.unserved);
    let usable = unserved.filter(|it| {
        UnservedCause::of(it) == UnservedCause::NotWritable || it.reason.contains(HAS_GAP)
    });
    usable.map(|it| it.id).collect()
}

/// Whether the volume's current replicas are on hung disks. Those disks have their own finding, and
/// no data is lost.
fn waits_for_disk(ClusterView { state, topology }: ClusterView<'_>, id: VolumeId) -> bool {
    state.volume(id).is_some_and(|config| {
        topology.reports_of(config).any(|(server, _)| {
            server.has_hung_replica(id)
                && !server.is_stale(config)
                && topology.waits_for_disk(config, server)
        })
    })
}

fn is_ahead(config: &VolumeConfig, replica: &FoundReplica<'_>) -> bool {
    replica.server.volumes.get(&config.id).is_some_and(|report| report.epoch > config.epoch)
}

/// Whether an unassigned replica needs no operator: it is being filled or removed, or is the duplicate of an import.
fn is_routine(config: &VolumeConfig, replica: &FoundReplica<'_>) -> bool {
    let server = replica.server;
    match server.volumes.get(&config.id) {
        Some(report) => config.names(server.id) || is_removable(config, report),
        None => config.closed,
    }
}

fn describe(
    cluster_view: ClusterView<'_>,
    cause: Cause,
    url: &str,
    configs: &[&VolumeConfig],
) -> Finding {
    let volumes = named(configs.iter().map(|it| it.id).collect());
    let accept = ShellCommand::new("dulse cluster accept-copy").arg(url);
    let (code, fact) = match cause {
        Cause::AwaitsRepair => {
            let sentence = format!(
                "{url} has older files of {volumes}, so they are not served: they are being repaired \
                 from the current replicas"
            );
            let finding = Finding::new(FindingCode::VolumeStale, sentence);
            return finding.at_most(Verdict::AtRisk).in_progress();
        }
        Cause::Lost => {
            let sentence = format!(
                "{url} has files of {volumes}, given up as lost with a forgotten server, so they are not \
                 served, and may be the last copy: put them back in service with `{accept}`. If they are \
                 not wanted, delete each with `dulse volume delete ID`"
            );
            let finding = Finding::new(FindingCode::ReplicaUnassigned, sentence);
            return finding.at_most(Verdict::AtRisk).with_commands([accept]);
        }
        Cause::Stale => (
            FindingCode::VolumeStale,
            "are older than the last acknowledged writes, or of another history",
        ),
        Cause::LacksSidecar => {
            (FindingCode::VolumeStale, "have no .dulse file to show that they are current")
        }
        Cause::Unassigned => (
            FindingCode::ReplicaUnassigned,
            "are assigned to other servers, and may lack the last writes",
        ),
    };
    let remedy = match absent_holders(cluster_view.topology, configs.iter().copied()) {
        absent if absent.is_empty() => {
            "put the current files back and restart their server".to_owned()
        }
        absent => format!("bring back {} with the current files", absent.join(" and ")),
    };
    let sentence = format!(
        "the files on {url} {fact}, so {volumes} cannot be read: {remedy}. If those are lost and you have no \
         newer backup, run `{accept}`, which gives up the writes that these lack (see \
         docs/reference/recovery.md)"
    );
    Finding::new(code, sentence).with_commands([accept])
}

/// The finding that asks the operator to choose between two histories of a volume, `other` and
/// `current`. Its suggested command keeps the newer one.
fn choice(id: VolumeId, other: &FoundReplica<'_>, current: Option<&FoundReplica<'_>>) -> Finding {
    let [keep, discard] = ["--from", "--discard"].map(|flag| repair_command(id, flag, other));
    let (code, place) = match other.set_aside() {
        Some(replica) => {
            (FindingCode::ReplicaSetAside, format!("set aside in {}", prose(&replica.path)))
        }
        None => (FindingCode::ReplicaUnassigned, "not in service".to_owned()),
    };
    let (comparison, command) = match current {
        None => ("no running server has the current one".to_owned(), None),
        Some(current)
            if [other, current]
                .iter()
                .any(|it| it.contents.modified_at_secs == 0 && it.contents.live_needles > 0) =>
        {
            (
                format!("the one in service is {current}"),
                (other.contents.live_needles <= current.contents.live_needles).then_some(&discard),
            )
        }
        Some(current) if other.recency() > current.recency() => {
            (format!("it is newer than the one in service, {current}"), Some(&keep))
        }
        Some(current) => {
            (format!("it is not newer than the one in service, {current}"), Some(&discard))
        }
    };
    let step = if command == Some(&keep) {
        format!("continue with it by `{keep}`. To give it up instead, run `{discard}`")
    } else {
        format!(
            "save them with `dulse export`, then run `{discard}`. To continue with it instead, run `{keep}`"
        )
    };
    let sentence = format!(
        "volume {id} has a replica that is {place}, {other}, and {comparison}, so it may have files that \
         are not served: {step}"
    );
    Finding::new(code, sentence).at_most(Verdict::AtRisk).with_commands(command.cloned())
}

fn without_volume(id: VolumeId, replica: &FoundReplica<'_>) -> Finding {
    let discard = repair_command(id, "--discard", replica);
    let sentence = format!(
        "volume {id} no longer exists, but a replica is set aside, {replica}, so it may have the last copy \
         of some files: save them with `dulse export`, then run `{discard}`"
    );
    Finding::new(FindingCode::ReplicaSetAside, sentence).with_commands([discard])
}

fn repair_command(id: VolumeId, flag: &'static str, replica: &FoundReplica<'_>) -> ShellCommand {
    ShellCommand::new("dulse volume repair").arg(id.to_string()).option(flag, replica.name())
}
