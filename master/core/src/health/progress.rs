//! Checks whether the cluster has reached the state that its flags and its operator ask for: raised
//! replication, drains and erasure codes.
//!
//! Work that is blocked or that protects data is a finding. Optional work is a notice.

use std::collections::BTreeSet;

use dulse_master_raft::{
    cluster_state::desired::DesiredState,
    finding::{Finding, all_of, named},
};
use dulse_shared::{
    id::{Collection, VolumeId},
    shell::ShellCommand,
    wire::FindingCode,
};

use super::{Report, drains, moves};
use crate::{
    cluster::Cluster,
    coding::{ClusterView, is_membership_stable, is_short_of},
    convergence::{next_raise, pending_raises},
    plan::new_volumes::listed,
};

/// The maximum number of collections for which one notice prints a command.
const MAX_COMMANDS: usize = 3;

pub(super) fn examine(
    report: &mut Report,
    cluster: &Cluster,
    cluster_view: ClusterView<'_>,
    desired: &DesiredState,
) {
    examine_replication(report, cluster, cluster_view, desired);
    let blocked =
        drains::examine(report, cluster_view, &cluster.coding.survey(), cluster.patience());
    moves::examine(report, cluster_view, &cluster.layouts(), &blocked);
    let narrowed = desired.wanted_codes.iter().filter(|(id, code)| {
        cluster_view.state.volume(**id).is_some_and(|config| is_short_of(config, **code))
    });
    let (ids, codes): (Vec<VolumeId>, BTreeSet<String>) =
        narrowed.map(|(id, code)| (*id, code.to_string())).unzip();
    if !ids.is_empty() {
        let sentence = format!(
            "too few failure domains have space for the erasure code of {} ({}), so a narrower one or \
             replicas are used: add servers or free space, and the code is restored automatically. `dulse \
             volume encode` or `decode` accepts the present form",
            named(ids),
            Vec::from_iter(codes).join(", "),
        );
        report.find(FindingCode::CodeNarrowed, sentence);
    }
}

fn examine_replication(
    report: &mut Report,
    cluster: &Cluster,
    cluster_view: ClusterView<'_>,
    desired: &DesiredState,
) {
    let default = desired.default_under(cluster.convergence.settings().default_replication);
    let placement = default.placement;
    let dissenters = cluster.convergence.dissenters.lock().clone();
    let dissent = (!dissenters.is_empty()).then(|| {
        format!(
            "the flags of {} give another default replication than the leader's, and {} stays in force: give all \
             masters the same --peers and --default-replication",
            listed(dissenters),
            cluster.convergence.default_replication()
        )
    });
    let pending = pending_raises(cluster_view, desired, default);
    if !pending.is_empty() {
        let is_all_up =
            is_membership_stable(cluster_view, cluster.coding.settings(), cluster.clock.boot());
        let awaited =
            "they are copied once every stopped or unreachable server is restarted or forgotten";
        let obstacle = dissent
            .clone()
            .or_else(|| next_raise(cluster_view, &pending, placement).err())
            .or_else(|| (!is_all_up).then(|| awaited.to_owned()));
        let automatic = "they are copied automatically, one at a time, while all masters are up";
        let sentence = format!(
            "the default replication rose to {placement}, and is pending for {}; {}",
            named(pending.iter().map(|config| config.id).collect()),
            obstacle.as_deref().unwrap_or(automatic)
        );
        let finding = Finding::new(FindingCode::ReplicationPending, sentence);
        report.add(Finding { in_progress: obstacle.is_none(), ..finding });
    }
    if let Some(sentence) = dissent {
        report.find(FindingCode::DefaultsDiffer, sentence);
    }

    let pending: BTreeSet<VolumeId> = pending.iter().map(|config| config.id).collect();
    let below = cluster_view.state.configs().filter(|config| {
        config.placement.copies() < placement.copies()
            && !cluster_view.state.placements.contains_key(&config.collection)
            && !pending.contains(&config.id)
    });
    let (ids, collections): (Vec<VolumeId>, BTreeSet<&Collection>) =
        below.map(|config| (config.id, &config.collection)).unzip();
    if !ids.is_empty() {
        let command = |collection: &Collection| {
            ShellCommand::new("dulse collection replication")
                .arg(collection.as_str())
                .arg(placement.to_string())
        };
        let commands: Vec<_> = collections.into_iter().take(MAX_COMMANDS).map(command).collect();
        let sentence = format!(
            "the replication of {} is below the default {placement}; unless that is intended, run {}",
            named(ids),
            all_of(&commands),
        );
        report.add(
            Finding::new(FindingCode::ReplicationBelowDefault, sentence).with_commands(commands),
        );
    }
}
