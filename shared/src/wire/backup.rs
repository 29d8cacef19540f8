//! The requests that backup and restore send to the cluster ports of masters and volume servers.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{DiskType, ErasureCode, FeatureLevel, VolumeConfig};
use crate::id::{ClusterId, Collection, ReplicaPlacement, Ttl, VolumeId};

/// The response to `POST /admin/inventory` on the leader: what a backup needs of the cluster state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Inventory {
    pub cluster: ClusterId,
    pub settings: ClusterSettings,
    /// Every volume that may hold needles.
    pub volumes: Vec<VolumeSpec>,
    /// Volumes that servers report and the masters have no record of.
    #[serde(default)]
    pub unknown: Vec<VolumeId>,
}

/// Cluster state that volume files do not record.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClusterSettings {
    pub feature_level: FeatureLevel,
    pub next_ids: NextIds,
    /// The replication of each collection that does not follow the default.
    pub replication: BTreeMap<Collection, ReplicaPlacement>,
}

/// The desired replication and erasure codes that a restored cluster converges to, in addition to
/// the [`ClusterSettings`]. It is the response to `POST /admin/intent` on the leader, from feature
/// level 4 on. The request lists the volumes that only the backup has.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ClusterIntent {
    pub default_replication: Option<ReplicaPlacement>,
    /// The erasure code that each volume has, or is waiting to return to.
    pub codes: BTreeMap<VolumeId, ErasureCode>,
    /// The volumes in the request that an operator has deleted. A volume that was given up together
    /// with its lost server does not count.
    pub deleted: BTreeSet<VolumeId>,
}

/// A replication setting to restore. `POST /admin/restore-settings` on the leader takes a list of
/// these before the volumes arrive, even if the cluster lacks the servers to satisfy them yet. Raft
/// stores them, so their serialized form is fixed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RestoredSetting {
    Default(ReplicaPlacement),
    Collection(Collection, ReplicaPlacement),
    /// One volume's replication and erasure code. The replication overrides the one in the volume's
    /// superblock.
    Volume(VolumeId, ReplicaPlacement, Option<ErasureCode>),
}

impl RestoredSetting {
    /// The maximum number of settings in one request, which becomes one Raft command.
    pub const MAX_PER_REQUEST: usize = 1_024;
}

/// The lowest unused needle key and volume id. After `POST /admin/reserve-ids` on the leader, no
/// lower one is assigned.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NextIds {
    pub needle_key: u64,
    /// The lowest unused volume id; 0 if none is left.
    pub volume_id: u32,
}

/// A volume's configuration without its servers.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeSpec {
    pub id: VolumeId,
    pub collection: Collection,
    pub placement: ReplicaPlacement,
    pub ttl: Ttl,
    pub disk: DiskType,
}

impl From<&VolumeConfig> for VolumeSpec {
    fn from(config: &VolumeConfig) -> Self {
        let VolumeConfig { id, collection, placement, ttl, disk, .. } = config.clone();
        Self { id, collection, placement, ttl, disk }
    }
}

/// `POST /admin/restore-volume` on the leader: assigns a volume that has no replica to a server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RestoreVolume {
    pub volume: VolumeSpec,
    /// The total size of the volume's files.
    pub bytes: u64,
    /// Whether to give up the volume's replicas on unreachable servers.
    pub may_lose: bool,
}

/// The response to a [`RestoreVolume`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum RestoreTarget {
    /// The server at `url` already has a replica, so nothing changed.
    Present { url: String },
    /// The volume is now assigned to the server at `url`, which expects a [`VolumeUpload`].
    Assigned { url: String, cluster_url: String, cluster: ClusterId, config: VolumeConfig },
}

/// The header of `POST /replica/restore` on a volume server. The body is the header's length as four
/// big-endian bytes, the header as JSON, and the files.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct VolumeUpload {
    pub cluster: ClusterId,
    pub config: VolumeConfig,
    /// The length and checksum of the `.dat`, `.idx` and `.vif` files, in this order.
    pub files: [FileDigest; 3],
}

/// The length and checksum of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct FileDigest {
    pub bytes: u64,
    pub crc32c: u32,
}
