//! Decides whether a foreign volume, whose files no cluster has claimed, joins this cluster.
//!
//! It is admitted if its id is free. Otherwise its files are kept, and the server is told why and
//! what to do.

use dulse_master_raft::cluster_state::{ClusterState, Command};
use dulse_shared::{
    id::ServerId,
    terminal::prose,
    wire::{ForeignVolume, Incarnation, RefusedVolume, VolumeConfig},
};

use crate::topology::{Topology, VolumeServer, replicas::may_be_replica};

/// Whether a foreign volume, whose files no cluster has claimed, is imported into this cluster.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Admission {
    Admit(Command),
    /// The volume is already imported, and its server only lacks this configuration.
    Admitted(VolumeConfig),
    Refused(RefusedVolume),
}

/// Decides whether to import a foreign volume that `server` reports, whose files no cluster has
/// claimed.
pub(crate) fn plan_admission(
    state: &ClusterState,
    topology: &Topology,
    server: &VolumeServer,
    foreign: &ForeignVolume,
) -> Admission {
    let config = state.volume(foreign.id);
    if config.is_none() && !state.deleted.contains(foreign.id) {
        return Admission::Admit(admit(foreign, server.id, server.incarnation));
    }
    // A volume of this cluster that lost its sidecar, or one that was already admitted.
    let is_it = |config: &&VolumeConfig| {
        let is_member = config.members.iter().any(|member| member.server == server.id);
        let has_one_already = server.volumes.contains_key(&foreign.id);
        is_member && may_be_replica(config, foreign) && !has_one_already
    };
    if let Some(config) = config.filter(is_it) {
        return Admission::Admitted(config.clone());
    }
    let holder = config.and_then(|config| config.members.first());
    let fate = match holder {
        Some(holder) => format!("is in use on {}", topology.name_of(holder.server)),
        None => "was deleted".to_owned(),
    };
    let is_second_copy =
        config.is_some_and(|config| config.closed && may_be_replica(config, foreign));
    if is_second_copy {
        let reason = format!(
            "volume ID {} {fate}, so this second copy is compared with it and set aside: see `dulse \
             status`",
            foreign.id
        );
        return Admission::Refused(RefusedVolume { id: foreign.id, reason });
    }
    let reason = format!(
        "volume ID {} {fate}; the file with this ID in collection \"{}\" on {} was not modified: \
         move it away if it is a duplicate, or extract its contents with `dulse export`",
        foreign.id,
        prose(&foreign.collection),
        server.url
    );
    Admission::Refused(RefusedVolume { id: foreign.id, reason })
}

fn admit(foreign: &ForeignVolume, server: ServerId, incarnation: Incarnation) -> Command {
    Command::AdmitVolume {
        id: foreign.id,
        collection: foreign.collection.clone(),
        placement: foreign.placement,
        ttl: foreign.ttl,
        disk: foreign.disk.clone(),
        server,
        incarnation,
    }
}
