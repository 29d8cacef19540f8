//! Findings about copied files: servers that are refused because they run on a copy of another's
//! directory, and second copies of adopted volumes.

use std::collections::BTreeMap;

use dulse_master_raft::{
    cluster_state::marks::Marks,
    finding::{Finding, Verdict, all_of, move_aside, named},
};
use dulse_shared::{
    id::VolumeId,
    plural::counted,
    shell::ShellCommand,
    terminal::prose,
    wire::{
        CodingStatus, FindingCode, MasterReport, ShardState, bounded_sentence,
        replicas::{Differences, SetAsideReplica},
    },
};

use crate::{
    coding::ClusterView,
    topology::{
        RefusedCopy, VolumeServer, has_healthy_replica, host_of,
        replicas::{
            has_all_replicas, has_corrupt_member, has_current_replica, needed_from, original_of,
        },
    },
};

/// The maximum number of differing second copies that get a finding. Further ones appear as these
/// are resolved.
const MAX_DIFFERING: usize = 20;

/// The volumes whose last intact data may be in the refused directory `copy`.
fn possibly_unique_volumes(
    cluster_view: ClusterView<'_>,
    coding: &CodingStatus,
    copy: &RefusedCopy,
) -> Vec<VolumeId> {
    let ClusterView { state, topology } = cluster_view;
    let is_intact = |id: VolumeId| {
        let mut members = state.volume(id).into_iter().flat_map(|it| topology.reports_of(it));
        members.any(|(server, report)| has_healthy_replica(server, id) && !report.has_bad_needles)
    };
    let is_spare = |id: &VolumeId| {
        state.deleted.contains(*id) || (copy.facts.redundant_volumes.contains(id) && is_intact(*id))
    };
    let mut ids = copy.facts.set_aside.clone();
    ids.extend(copy.volumes.iter().filter(|id| !is_spare(id)));
    let degraded = coding
        .volumes
        .iter()
        .filter(|it| it.shards.iter().any(|shard| shard.state != ShardState::Intact));
    let configs = degraded.filter_map(|volume| state.volume(volume.id));
    ids.extend(configs.filter(|config| config.has_shard_on(copy.server)).map(|config| config.id));
    ids.into_iter().collect()
}

/// The finding for a refused copy of a running server's directory, if it may hold unique data and
/// so must not simply be moved away.
fn valuable_copy_finding(
    cluster_view: ClusterView<'_>,
    marks: &Marks,
    coding: &CodingStatus,
    copy: &RefusedCopy,
) -> Option<Finding> {
    let ClusterView { state, topology } = cluster_view;
    let url = &copy.entry.url;
    let original = topology.name_of(copy.server);
    let fact = format!(
        "volume server {url} is refused, because its directory has the identity of {original}"
    );
    let commands: Vec<_> =
        copy.dirs.iter().map(|dir| move_aside(format!("{dir}/dulse.json"))).collect();
    let separation = format!(
        "stop {url}, run {} there, and start it as a new server. The status then gives the command that \
         serves its volumes",
        all_of(&commands)
    );
    let needed = needed_from(state, topology, marks, copy);
    if !needed.is_empty() {
        let sentence = format!(
            "{fact}. No server in service has its {}, so it may be the last copy: {separation}",
            named(needed)
        );
        return Some(
            Finding::new(FindingCode::ServerCopy, sentence)
                .with_commands(commands)
                .on_host(host_of(url)),
        );
    }
    let unique = possibly_unique_volumes(cluster_view, coding, copy);
    (!unique.is_empty()).then(|| {
        let sentence = format!(
            "{fact}. It may have data of {} that the cluster lacks: to keep that, {separation}. If it is \
             from a rehearsal, only stop {url}",
            named(unique)
        );
        Finding::new(FindingCode::ServerCopy, sentence)
    })
}

pub(super) fn finding(
    cluster_view: ClusterView<'_>,
    marks: &Marks,
    coding: &CodingStatus,
    copy: &RefusedCopy,
    masters: &[MasterReport],
) -> Finding {
    let topology = cluster_view.topology;
    let url = &copy.entry.url;
    let original = topology.name_of(copy.server);
    let fact =
        format!("volume server {url} is refused, because it runs on a copy of the directory");
    let accept = copy.accept_command();
    if topology.server(copy.server).is_some_and(|server| server.is_alive) {
        if let Some(finding) = valuable_copy_finding(cluster_view, marks, coding, copy) {
            return finding;
        }
        let reversed = format!("If {url} is the original, stop {original} instead, and accept it");
        // A master of another process may use the directory too.
        let has_master = masters.iter().any(|master| host_of(&master.address) == host_of(url));
        if copy.facts.is_beside_master || has_master {
            let sentence = format!(
                "{fact} of {original}, so it serves nothing: stop {url}, and move the files of {} aside, \
                 except for a directory named master. {reversed}",
                prose(copy.dirs.join(" and "))
            );
            return Finding::new(FindingCode::ServerCopy, sentence);
        }
        let commands: Vec<_> = copy.dirs.iter().map(move_aside).collect();
        let sentence = format!(
            "{fact} of {original}, so it serves nothing: stop {url}. To add it as a new server, first run \
             {} there. {reversed}",
            all_of(&commands)
        );
        let finding = Finding::new(FindingCode::ServerCopy, sentence);
        return finding.with_commands(commands).on_host(host_of(url));
    }
    if let Some(newer) = topology.copies.newer_than(copy) {
        let sentence = format!(
            "{fact} that last ran at {original}, and {} runs on a newer one, so it may lack files: stop \
             {url}, unless you can start it on the original",
            newer.entry.url
        );
        return Finding::new(FindingCode::ServerCopy, sentence);
    }
    let sentence = copy.older_files_message().unwrap_or_else(|| {
        format!(
            "{fact} that last ran at {original}, so it may lack files: start that one instead. Run \
             `{accept}` if it is permanently lost"
        )
    });
    Finding::new(FindingCode::ServerCopy, sentence).with_commands([accept])
}

/// The differences of a second copy that is set aside, if they tell what it is worth. They do not
/// once the volume has no current replica, or has corrupt needles that the copy may have intact.
pub(super) fn known_differences<'a>(
    ClusterView { state, topology }: ClusterView<'_>,
    replica: &'a SetAsideReplica,
) -> Option<&'a Differences> {
    let config = state.volume(replica.volume)?;
    replica.differences.as_ref().filter(|_| {
        has_current_replica(state, topology, config) && !has_corrupt_member(topology, config)
    })
}

/// The findings about second copies of adopted volumes: those that are still to be set aside, and
/// those with [`known_differences`].
pub(super) fn second_copy_findings(cluster_view: ClusterView<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut differing = Vec::new();
    for server in cluster_view.topology.alive() {
        let mut identical = BTreeMap::new();
        for copy in &server.set_aside {
            match known_differences(cluster_view, copy) {
                Some(differences) if differences.count == 0 => {
                    identical.insert(copy.volume, copy);
                }
                Some(differences) if differing.len() < MAX_DIFFERING => {
                    differing.push(differing_copy(server, copy, differences));
                }
                _ => {}
            }
        }
        findings.extend(pending_copies(cluster_view, server));
        findings.extend(identical_copies(cluster_view, server, &identical));
    }
    findings.append(&mut differing);
    findings
}

fn pending_copies(
    ClusterView { state, topology }: ClusterView<'_>,
    server: &VolumeServer,
) -> Option<Finding> {
    let files = server.foreign.iter();
    let pending = files.filter(|file| original_of(state, topology, server, file).is_some());
    let ids: Vec<VolumeId> = pending.map(|file| file.id).collect();
    (!ids.is_empty()).then(|| {
        let sentence = format!(
            "{} has second copies of {}, adopted from other servers: they are being compared and set \
             aside, and it can then take replicas of them",
            server.url,
            named(ids)
        );
        Finding::new(FindingCode::ReplicaSetAside, sentence).in_progress()
    })
}

/// The notice for a server's copies that do not differ. It suggests discarding only those whose
/// volumes have all their replicas.
fn identical_copies(
    ClusterView { state, topology }: ClusterView<'_>,
    server: &VolumeServer,
    copies: &BTreeMap<VolumeId, &SetAsideReplica>,
) -> Option<Finding> {
    if copies.is_empty() {
        return None;
    }
    let spare = copies.values().filter(|copy| {
        state.volume(copy.volume).is_some_and(|config| has_all_replicas(topology, config))
    });
    let (ids, commands): (Vec<VolumeId>, Vec<ShellCommand>) =
        spare.map(|copy| (copy.volume, repair_command(server, copy, "--discard"))).unzip();
    let step = match commands.first() {
        Some(command) if ids.len() < copies.len() => format!(
            "to free space, discard those of {}, as with `{command}`. Keep the others until their \
             volumes have all their replicas",
            named(ids)
        ),
        Some(command) => format!("to free their space, discard each, as with `{command}`"),
        None => "keep them until those volumes have all their replicas".to_owned(),
    };
    let sentence = format!(
        "{} has set aside second copies of {}, with the same files as the adopted ones: {step}",
        server.url,
        named(copies.keys().copied().collect())
    );
    let finding = Finding::new(FindingCode::ReplicaSetAside, sentence);
    Some(finding.at_most(Verdict::Healthy).with_commands(commands))
}

fn differing_copy(
    server: &VolumeServer,
    copy: &SetAsideReplica,
    differences: &Differences,
) -> Finding {
    let [keep, discard] = ["--from", "--discard"].map(|flag| repair_command(server, copy, flag));
    let sentence = format!(
        "{} has set aside a second copy of volume {} in {}, which differs in {} ({}; see {} there): \
         save those that you need with `dulse export`, then run `{discard}`. To continue with the copy \
         instead, run `{keep}`",
        server.url,
        copy.volume,
        prose(&copy.path),
        counted(differences.count, "file"),
        prose(bounded_sentence(&differences.first.join("; "))),
        Differences::LIST_FILE
    );
    Finding::new(FindingCode::ReplicaSetAside, sentence).with_commands([discard])
}

fn repair_command(
    server: &VolumeServer,
    copy: &SetAsideReplica,
    flag: &'static str,
) -> ShellCommand {
    let name = format!("{}/{}", server.url, copy.name);
    ShellCommand::new("dulse volume repair").arg(copy.volume.to_string()).option(flag, name)
}
