//! Volumes that are assigned to a server which does not serve them yet.

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::wire::VolumeConfig;

use crate::topology::VolumeServer;

/// Whether a member still has to create this volume.
pub(crate) fn is_to_be_created(
    state: &ClusterState,
    config: &VolumeConfig,
    server: &VolumeServer,
) -> bool {
    server.takes_writes() && was_never_created(state, config, server)
}

/// Whether a member lacks this volume because it has not created it yet.
pub(crate) fn was_never_created(
    state: &ClusterState,
    config: &VolumeConfig,
    server: &VolumeServer,
) -> bool {
    state.unmade.contains(&config.id)
        && !server.ever_had(config.id)
        && server.unserved_reason(config.id).is_none()
}

/// Whether the volume takes one of the slots that the server reports as empty: it is still to be
/// created, was created after the last heartbeat, or its files exist but are not served. A volume in
/// a missing directory takes no slot of the other directories.
pub(crate) fn reserves_slot(
    state: &ClusterState,
    config: &VolumeConfig,
    server: &VolumeServer,
) -> bool {
    !server.counts_in_slots(config.id)
        && (state.unmade.contains(&config.id)
            || server.volumes.contains_key(&config.id)
            || server.unserved_reason(config.id).is_some())
}
