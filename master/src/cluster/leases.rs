//! Which volume servers may still read volumes that have copies elsewhere.
//!
//! The leader grants a lease with every heartbeat of a server that accepted the newest epochs of all its
//! volumes. It begins no epoch that leaves a server out while that may hold one.

use std::collections::HashMap;

use dulse_shared::{
    clock::BootTime,
    id::ServerId,
    wire::{LEASE, VolumeConfig},
};
use parking_lot::Mutex;

use crate::{cluster_state::ClusterState, topology::VolumeServer};

/// When each server was granted a lease last.
#[derive(Debug, Default)]
pub(crate) struct Leases(Mutex<HashMap<ServerId, BootTime>>);

impl Leases {
    /// Grants one, if the server knows all that was agreed on.
    pub(crate) fn grant(&self, state: &ClusterState, server: &VolumeServer, now: BootTime) -> bool {
        let is_current = server.volumes.values().all(|report| {
            let config = state.volume(report.id);
            // What it alone has nobody else can write meanwhile.
            let is_alone = |config: &&VolumeConfig| {
                matches!(config.members.as_slice(), [only] if only.server == server.id)
            };
            let is_concerned = |config: &&VolumeConfig| {
                config.names(server.id) || state.may_have_had(config, server.id)
            };
            let others = config.filter(|c| is_concerned(c) && !is_alone(c));
            others.is_none_or(|config| report.epoch >= config.epoch)
        });
        if is_current {
            self.0.lock().insert(server.id, now);
        }
        is_current
    }

    /// Whether a server may have one of this master.
    pub(crate) fn may_hold(&self, server: ServerId, now: BootTime) -> bool {
        let granted = self.0.lock();
        granted.get(&server).is_some_and(|granted| now.since(*granted) < LEASE)
    }
}
