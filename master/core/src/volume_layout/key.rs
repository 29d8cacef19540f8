//! The settings that the volumes of one layout share.

use dulse_shared::{
    id::{Collection, ReplicaPlacement, Ttl},
    wire::{DiskType, VolumeConfig},
};
use serde::{Deserialize, Serialize};

/// Identifies a layout: the volumes that share a collection, replication, TTL and disk type.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct LayoutKey {
    pub collection: Collection,
    /// The number of replicas, and how far apart they are.
    pub placement: ReplicaPlacement,
    pub ttl: Ttl,
    pub disk: DiskType,
}

impl LayoutKey {
    /// Whether the volume belongs to this layout.
    pub(crate) fn is_of(&self, config: &VolumeConfig) -> bool {
        self.placement == config.placement
            && self.ttl == config.ttl
            && self.collection == config.collection
            && self.disk == config.disk
    }
}
