//! Whether redundant volumes survive the loss of a machine, in a cluster that has several.

use dulse_master_raft::{
    cluster_state::{Move, desired::DesiredState},
    finding::{Finding, named, shell_word},
};
use dulse_shared::{
    id::VolumeId,
    wire::{CodingStage, FindingCode, VolumeConfig},
};

use super::Report;
use crate::{
    cluster::boards::CodingSurvey,
    coding::{ClusterView, DomainKind, DomainMap, VolumeHoldings},
    convergence::{crowded_volumes, machine_count},
};

pub(super) fn examine(
    report: &mut Report,
    cluster_view: ClusterView<'_>,
    desired: &DesiredState,
    survey: &CodingSurvey,
) {
    let ClusterView { state, topology } = cluster_view;
    let mut moving = Vec::new();
    let mut blocked = Vec::new();
    let mut inherited = Vec::new();
    for crowded in crowded_volumes(cluster_view) {
        let id = crowded.config.id;
        match crowded.relief {
            _ if state.moves.contains_key(&id) => moving.push(id),
            None => blocked.push(id),
            Some(_) if desired.may_separate(state, id) => moving.push(id),
            Some(relief) => inherited.push((id, relief)),
        }
    }
    let automatic = "one is moved automatically, a volume at a time, while all servers are up";
    report.extend(finding(moving, automatic).map(Finding::in_progress));
    let no_space =
        "no other machine has capacity, so start its servers, delete files, or add a volume server";
    report.extend(finding(blocked, no_space));

    let command = |(id, Move { from, to }): &(VolumeId, Move)| {
        let [from, to] = [from, to].map(|server| topology.name_of(*server));
        format!("dulse volume move {id} --from {} --to {}", shell_word(&from), shell_word(&to))
    };
    if let Some(first) = inherited.first() {
        let remedy = format!(
            "an upgrade moves nothing, so run `{}` and likewise for any others, or `dulse cluster \
             balance` once the upgrade is finalized",
            command(first)
        );
        let found = finding(inherited.iter().map(|(id, _)| *id).collect(), &remedy);
        report.extend(found.map(|found| found.with_commands(inherited.iter().map(command))));
    }
    examine_shards(report, cluster_view, survey);
}

fn finding(ids: Vec<VolumeId>, remedy: &str) -> Option<Finding> {
    (!ids.is_empty()).then(|| {
        let sentence = format!(
            "replicas of {} share a machine, and would be lost with it: {remedy}",
            named(ids)
        );
        Finding::new(FindingCode::ReplicasShareMachine, sentence)
    })
}

/// Reports the coded volumes that would be lost with one machine. A volume that was encoded across
/// one machine's disks stays there, although as replicas it would survive that machine.
fn examine_shards(report: &mut Report, cluster_view: ClusterView<'_>, survey: &CodingSurvey) {
    let ClusterView { state, topology } = cluster_view;
    if machine_count(cluster_view) < 2 {
        return;
    }
    let [servers, machines] =
        [DomainKind::Server, DomainKind::Machine].map(|it| DomainMap::new(topology, it));
    let depends_on_a_machine = |config: &&VolumeConfig| {
        let is_coded = config.coding.as_deref().is_some_and(|it| it.stage == CodingStage::Coded);
        is_coded && config.placement.copies() > 1 && {
            let holdings = VolumeHoldings::of(config, topology, survey);
            holdings.tolerates(&machines) == Some(0) && holdings.tolerates(&servers) > Some(0)
        }
    };
    let ids: Vec<VolumeId> = state.configs().filter(depends_on_a_machine).map(|it| it.id).collect();
    if !ids.is_empty() {
        let commands: Vec<String> =
            ids.iter().map(|id| format!("dulse volume decode {id}")).collect();
        let sentence = format!(
            "too many shards of erasure-coded {} share a machine to survive its loss: turn them back \
             into replicas with `dulse volume decode ID`",
            named(ids)
        );
        report
            .add(Finding::new(FindingCode::ReplicasShareMachine, sentence).with_commands(commands));
    }
}
