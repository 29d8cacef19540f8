//! Which volume next gets the replicas of a raised default.
//!
//! Raising cannot be undone, and an under-replicated volume may refuse deletes. So it begins only if all the new
//! replicas fit, and takes one volume at a time.

use dulse_shared::{
    id::{ReplicaPlacement, VolumeId},
    size::ByteSize,
    wire::{Condition, VolumeConfig, VolumeState},
};

use crate::{
    cluster_state::desired::{DefaultReplication, DesiredState},
    coding::Picture,
    placement::CopyRooms,
    topology::replica_bytes,
};

/// The volumes that are still to be raised. Those of an older file format cannot be replicated.
pub(crate) fn pending_raises<'a>(
    picture: Picture<'a>,
    desired: &'a DesiredState,
    default: DefaultReplication,
) -> Vec<&'a VolumeConfig> {
    let is_old = |config: &VolumeConfig| {
        picture
            .topology
            .reports_of(config)
            .any(|(_, report)| report.condition == Condition::OldFormat)
    };
    desired.outgrown(picture.state, default).filter(|config| !is_old(config)).collect()
}

/// The next of the `pending` volumes, or `None` if each is busy or unreachable. An error says why they do not fit.
pub(crate) fn next_raise(
    picture: Picture<'_>,
    pending: &[&VolumeConfig],
    placement: ReplicaPlacement,
) -> Result<Option<VolumeId>, String> {
    let Picture { state, topology } = picture;
    let mut rooms = CopyRooms::new(state, topology, std::iter::empty());
    let (mut next, mut missing_bytes, mut fit) = (None, 0, true);
    for config in pending.iter().filter(|config| topology.has_copy(config)) {
        let size_bytes = topology.last_report_of(config).map_or(0, replica_bytes);
        // A tenth is to spare, for the writes that arrive meanwhile.
        let bytes = size_bytes + size_bytes / 10;
        missing_bytes += bytes * (placement.copies() - config.placement.copies()) as u64;
        fit &= rooms.reserve_for(config, placement, bytes);
        if next.is_none() && is_idle(picture, config) {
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

fn is_idle(picture: Picture<'_>, config: &VolumeConfig) -> bool {
    let reports = picture.topology.reports_of(config);
    let ready = reports
        .filter(|(_, report)| report.epoch == config.epoch && report.condition.takes_deletes());
    config.state == VolumeState::Writable && ready.count() == config.members.len()
}
