//! The members whose replica has a lasting read error, which no copy can go past. Does no I/O.
//!
//! Such a replica still has the whole log, and may have the only intact copy of a file. So it stays a
//! member until it has moved, but another member takes its place as the first, which is the source of
//! every copy.

use dulse_master_raft::cluster_state::{ClusterState, NextEpoch, VolumeChange};
use dulse_shared::wire::{VolumeConfig, VolumeState};

use super::{Topology, VolumeServer, has_healthy_replica};

/// Each unreadable replica of a running member, as its volume and its server.
pub(crate) fn unreadable_members<'a>(
    state: &'a ClusterState,
    topology: &'a Topology,
) -> impl Iterator<Item = (&'a VolumeConfig, &'a VolumeServer)> {
    topology.alive().flat_map(move |server| {
        let configs = server.unreadable.iter().filter_map(|id| state.volume(*id));
        configs.filter(|config| config.has_member(server.id)).map(move |config| (config, server))
    })
}

/// Whether some member can be the source of a copy.
pub(crate) fn has_readable_member(topology: &Topology, config: &VolumeConfig) -> bool {
    topology.reports_of(config).any(|(server, _)| {
        has_healthy_replica(server, config.id)
            && !server.is_stale(config)
            && !server.unreadable.contains(&config.id)
    })
}

/// Whether a writable volume needs a new epoch, because its primary is unreadable and another member is
/// not. A repair from an unreadable replica ends its epoch by failing.
pub(crate) fn needs_other_primary(topology: &Topology, config: &VolumeConfig) -> bool {
    let primary = config.members.first().and_then(|first| topology.server(first.server));
    config.state == VolumeState::Writable
        && primary.is_some_and(|primary| primary.unreadable.contains(&config.id))
        && has_readable_member(topology, config)
}

/// Puts the unreadable members of a new epoch last. Any order is safe in a seal, which copies nothing,
/// and in an epoch that opens, whose members have the same log.
pub(crate) fn put_unreadable_last(topology: &Topology, change: &mut VolumeChange) {
    let id = change.id;
    if matches!(change.to, NextEpoch::Seal | NextEpoch::Open) {
        change.members.sort_by_key(|member| {
            topology.server(member.server).is_some_and(|server| server.unreadable.contains(&id))
        });
    }
}
