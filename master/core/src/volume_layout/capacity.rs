//! The cluster's free capacity: slots for new volumes, and bytes in writable ones.
//!
//! The figures are those of the last heartbeats. Disks that are low on space do not count, nor do
//! servers that are stopping or dead.

use std::collections::HashMap;

use serde::Serialize;

use super::{LayoutKey, VolumeLayout};
use crate::{
    placement::takes_replicas,
    topology::{Topology, free_shares},
};

/// The cluster's free capacity, summed over the servers that accept writes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct Capacity {
    /// The sum of all live servers' volume limits, whatever their free space.
    pub(crate) max_volumes: u64,
    /// The number of free volume slots. Never more than `max_volumes`.
    pub free_slots: u64,
    /// Free bytes above the reserve, in directories that are not low on space. Directories on one
    /// file system count once.
    pub(crate) free_disk_bytes: u64,
    /// Bytes that still fit into the writable volumes.
    pub(crate) writable_bytes: u64,
    /// The number of volumes that assignments pick from.
    pub(crate) writable_volumes: u64,
}

impl Capacity {
    pub(crate) fn of(topology: &Topology, layouts: &HashMap<LayoutKey, VolumeLayout>) -> Self {
        let mut capacity = Self::default();
        for server in topology.alive() {
            capacity.max_volumes = capacity.max_volumes.saturating_add(server.max_volumes());
        }
        for server in topology.alive().filter(|server| takes_replicas(server)) {
            capacity.free_slots = capacity.free_slots.saturating_add(server.empty_slots(None));
        }
        let free = free_shares(topology.alive().filter(|server| takes_replicas(server)), None);
        capacity.free_disk_bytes =
            free.iter().map(|(_, bytes)| *bytes).fold(0, u64::saturating_add);
        for layout in layouts.values() {
            capacity.writable_bytes =
                capacity.writable_bytes.saturating_add(layout.remaining_bytes);
            capacity.writable_volumes += layout.writable.ids().len() as u64;
        }
        capacity
    }
}
