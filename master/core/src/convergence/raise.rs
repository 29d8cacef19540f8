//! Chooses the next volume to get more replicas after the default replication was raised.
//!
//! Nothing undoes a raise automatically, and an under-replicated volume may refuse deletes. So a
//! raise begins only if all the new replicas fit, and handles one volume at a time.

use dulse_master_raft::cluster_state::desired::{DefaultReplication, DesiredState};
use dulse_shared::{
    id::{ReplicaPlacement, VolumeId},
    size::ByteSize,
    wire::{Condition, VolumeConfig, VolumeState},
};

use crate::{coding::ClusterView, placement::TargetFinder};

/// The volumes whose replication has yet to be raised to `default`. Volumes in an older file format
/// are left out, because they cannot be replicated.
pub(crate) fn pending_raises<'a>(
    cluster_view: ClusterView<'a>,
    desired: &'a DesiredState,
    default: DefaultReplication,
) -> Vec<&'a VolumeConfig> {
    let is_old = |config: &VolumeConfig| {
        cluster_view
            .topology
            .reports_of(config)
            .any(|(_, report)| report.condition == Condition::OldFormat)
    };
    desired.outgrown(cluster_view.state, default).filter(|config| !is_old(config)).collect()
}

/// Chooses the next of the `pending` volumes to raise to `placement`, or `None` if all are busy or
/// unreachable. The error says why their new replicas do not fit.
pub(crate) fn next_raise(
    cluster_view: ClusterView<'_>,
    pending: &[&VolumeConfig],
    placement: ReplicaPlacement,
) -> Result<Option<VolumeId>, String> {
    let ClusterView { state, topology } = cluster_view;
    let mut finder = TargetFinder::new(state, topology, std::iter::empty());
    let mut next = None;
    let mut missing_bytes = 0;
    let mut fit = true;
    for config in pending.iter().filter(|config| topology.has_replica(config)) {
        let size_bytes = topology.largest_replica_bytes(config);
        // Add a tenth for the writes that arrive meanwhile.
        let bytes = size_bytes + size_bytes / 10;
        missing_bytes += bytes * (placement.copies() - config.placement.copies()) as u64;
        fit &= finder.reserve_for(config, placement, bytes);
        if next.is_none() && is_idle(cluster_view, config) {
            next = Some(config.id);
        }
    }
    if !fit {
        return Err(format!(
            "their new replicas need {} and a volume slot each, on servers that replication {placement} allows: \
             add a volume server",
            ByteSize(missing_bytes)
        ));
    }
    Ok(next)
}

fn is_idle(cluster_view: ClusterView<'_>, config: &VolumeConfig) -> bool {
    let reports = cluster_view.topology.reports_of(config);
    let ready = reports
        .filter(|(_, report)| report.epoch == config.epoch && report.condition.takes_deletes());
    config.state == VolumeState::Writable && ready.count() == config.members.len()
}
