//! Read leases, which let a member serve reads of replicated volumes without asking the others.
//!
//! The leader renews a server's lease with each heartbeat, if the server has accepted the latest
//! epoch of all its volumes. It does not open an epoch without a former member while that may still
//! hold a lease, so no replica can serve a read that misses an acknowledged write.
//!
//! Leases are not replicated. A new leader assumes that every server holds one until [`LEASE`] has
//! passed.

use std::collections::HashMap;

use dulse_master_raft::cluster_state::ClusterState;
use dulse_shared::{
    clock::BootTime,
    id::ServerId,
    wire::{LEASE, VolumeConfig, VolumeReport},
};
use parking_lot::Mutex;

use crate::topology::{VolumeServer, contradiction::is_removable};

/// When this master last granted a lease to each server.
#[derive(Debug, Default)]
pub struct Leases(Mutex<HashMap<ServerId, BootTime>>);

impl Leases {
    /// Grants a lease if the server has accepted the latest epoch of each of its volumes, except
    /// those of which it is the sole member. Only `unsettled` ones can lack that epoch. Returns
    /// whether it did.
    pub fn grant(
        &self,
        state: &ClusterState,
        server: &VolumeServer,
        unsettled: &[&VolumeReport],
        now: BootTime,
    ) -> bool {
        let is_current = unsettled.iter().all(|report| {
            let config = state.volume(report.id);
            // A sole member cannot miss a write, because no other server can accept one.
            let is_alone = |config: &&VolumeConfig| {
                matches!(config.members.as_slice(), [only] if only.server == server.id)
            };
            let is_concerned = |config: &&VolumeConfig| {
                config.names(server.id) || is_removable(config, report)
            };
            let others = config.filter(|c| is_concerned(c) && !is_alone(c));
            others.is_none_or(|config| report.epoch >= config.epoch)
        });
        if is_current {
            self.0.lock().insert(server.id, now);
        }
        is_current
    }

    /// Whether a lease that this master granted may still be valid.
    pub(crate) fn may_hold(&self, server: ServerId, now: BootTime) -> bool {
        let granted = self.0.lock();
        granted.get(&server).is_some_and(|granted| now.since(*granted) < LEASE)
    }
}
