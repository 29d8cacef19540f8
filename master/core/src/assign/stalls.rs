//! Steers uploads around stalled disks, and around volumes that are between two epochs.
//!
//! An upload prefers an existing volume on working disks, and then a new volume on such disks. If
//! neither is possible, it waits on a stalled volume, or else for a new one.

use std::collections::HashSet;

use dulse_shared::{
    disk::progress::DiskStatus,
    id::VolumeId,
    wire::{Member, VolumeState},
};

use crate::{
    cluster::Cluster,
    placement::LocationFilter,
    plan::new_volumes::GrowthRequest,
    volume_layout::{LayoutKey, PickConstraints, Turn},
};

/// Whether writes to `volume` wait, for a stalled disk or for the end of a move, and an alternative on
/// working disks is available. An upload should then restart with a new fid. Any master can tell from
/// the heartbeats that it receives.
pub(crate) fn has_detour(cluster: &Cluster, volume: VolumeId, location: &LocationFilter) -> bool {
    let layouts = cluster.layouts();
    let Some(config) = cluster.log.read(|state| state.volume(volume).cloned()) else {
        return false;
    };
    // A member beyond the replication is the target of a move, whose source has yet to leave.
    let is_between_epochs =
        config.state != VolumeState::Writable || config.members.len() > config.log_copies();
    if !layouts.is_stalled(volume) && !is_between_epochs {
        return false;
    }
    let key = LayoutKey {
        collection: config.collection,
        placement: config.placement,
        ttl: config.ttl,
        disk: config.disk,
    };
    let wanted =
        PickConstraints { avoid: &[volume], location, turn: Turn(0), expected_bytes: &|_| 0 };
    let has_volume = layouts.layouts.get(&key).is_some_and(|layout| {
        layout.writable.pick_if(&wanted, &|id| !layouts.is_stalled(id), &mut rand::rng()).is_some()
    });
    has_volume || needed_disk(cluster, &key, location, &HashSet::new()) == Some(DiskStatus::Working)
}

/// The status of the worst disk that a new volume of this layout would have to use. `None` if no
/// volume can be placed.
pub(super) fn needed_disk(
    cluster: &Cluster,
    key: &LayoutKey,
    location: &LocationFilter,
    failing: &HashSet<Member>,
) -> Option<DiskStatus> {
    cluster.read(|state, topology| {
        GrowthRequest { key, location, failing }.needed_disk(state, topology)
    })
}

pub(super) fn is_any_disk_stalled(cluster: &Cluster) -> bool {
    cluster.read(|_, topology| topology.alive().any(|server| server.stalled_disks() > 0))
}
