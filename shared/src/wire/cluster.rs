//! A volume's configuration in the replicated cluster state.

use serde::{Deserialize, Deserializer, Serialize};

use super::{Coding, Incarnation, Member};
use crate::id::{Collection, ReplicaPlacement, ServerId, Ttl, VolumeId};

/// The version of a volume's configuration. Each change increments it.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Epoch(pub u64);

/// A disk type, in lower case. The default is `hdd`.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DiskType(pub String);

impl Default for DiskType {
    fn default() -> Self {
        Self("hdd".to_owned())
    }
}

/// The source of truth for a volume's members, and for whether it accepts writes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct VolumeConfig {
    pub id: VolumeId,
    pub collection: Collection,
    /// The volume's replication: how many replicas it has, and how far apart.
    pub placement: ReplicaPlacement,
    /// The TTL of needles that do not specify their own.
    pub ttl: Ttl,
    pub disk: DiskType,
    /// Whether the volume is excluded from new fid assignments. Reads, overwrites and deletes still
    /// work.
    pub closed: bool,
    /// The version of this configuration, starting at 1.
    pub epoch: Epoch,
    /// The servers with the volume's replicas; never empty. While the volume is writable, the first
    /// is the primary.
    #[serde(deserialize_with = "exact")]
    pub members: Vec<Member>,
    pub state: VolumeState,
    /// The last epoch in which the volume was opened, either for writes or read-only.
    pub last_writable: Option<LastWritable>,
    /// The volume's erasure coding state; `None` if it is only replicated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coding: Option<Box<Coding>>,
}

/// Deserializes a `Vec` without spare capacity. A deserialized `Vec` otherwise allocates at least
/// four elements, and a master holds a configuration for every volume.
fn exact<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    Vec::deserialize(from).map(|list: Vec<T>| list.into_boxed_slice().into_vec())
}

impl VolumeConfig {
    /// The number of members that the volume needs. An erasure-coded volume needs enough for its
    /// log to survive as many losses as its shards do.
    pub fn log_copies(&self) -> usize {
        let code = self.coding.as_deref().and_then(Coding::established_code);
        self.placement.copies().max(code.map_or(0, |code| code.parity_shards() + 1))
    }

    /// Whether the volume's replicas are stubs: small files that refer to erasure-coded shards, and
    /// are cheap to copy.
    pub fn has_stubs(&self) -> bool {
        self.coding.as_deref().and_then(Coding::established_code).is_some()
    }

    /// Whether one of the volume's shards is assigned to `server`.
    pub fn has_shard_on(&self, server: ServerId) -> bool {
        let mut generations = self.coding.iter().flat_map(|coding| &coding.generations);
        generations.any(|generation| generation.holders.contains(&server))
    }

    /// Whether the volume is writable and `server` is its only member.
    pub fn is_written_alone(&self, server: ServerId) -> bool {
        let is_alone = matches!(self.members.as_slice(), [member] if member.server == server);
        self.state == VolumeState::Writable && is_alone
    }

    /// Whether the volume needs a new epoch, because [`Self::is_written_alone`] holds but the
    /// server has restarted since the epoch began.
    pub fn is_to_be_renewed(&self, server: ServerId, run: Incarnation) -> bool {
        self.is_written_alone(server) && self.members.iter().any(|member| member.run != run)
    }

    /// Whether the volume needs the replication protocol: it has several replicas, or its only one
    /// is being moved.
    pub fn is_shared(&self) -> bool {
        self.placement.copies() > 1 || self.members.len() > 1 || self.state != VolumeState::Writable
    }

    pub fn has_member(&self, server: ServerId) -> bool {
        self.members.iter().any(|member| member.server == server)
    }

    /// The servers that may have served the volume last: its members, and the members of its last
    /// writable epoch.
    pub fn holders(&self) -> impl Iterator<Item = Member> + '_ {
        let last = self.last_writable.iter().flat_map(|last| &last.members);
        self.members.iter().chain(last).copied()
    }

    /// Whether the server is a member or the target of a repair.
    pub fn names(&self, server: ServerId) -> bool {
        self.has_member(server) || self.state == VolumeState::Repairing { target: server }
    }
}

/// Whether a volume accepts writes, according to the cluster state.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum VolumeState {
    Writable,
    /// No writes are accepted.
    ReadOnly {
        reason: ReadOnlyReason,
    },
    /// The volume is read-only while a lagging or new replica catches up.
    Repairing {
        /// The server of the replica that is catching up.
        target: ServerId,
    },
}

/// Why the masters made a volume read-only.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadOnlyReason {
    /// The volume is under-replicated.
    MissingCopies,
    /// All replicas are present, and a failover is resolving the writes that were in flight.
    Resolving,
}

/// The last epoch in which a volume was writable, and its members at that time.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct LastWritable {
    pub epoch: Epoch,
    #[serde(deserialize_with = "exact")]
    pub members: Vec<Member>,
}
