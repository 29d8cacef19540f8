//! What the masters agree on about a volume.

use serde::{Deserialize, Deserializer, Serialize};

use super::Coding;
use crate::id::{Collection, ReplicaPlacement, ServerId, Ttl, VolumeId};

/// The number of a volume's configuration; each change raises it by one.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Epoch(pub u64);

/// A number that differs with every start of a server and grows with its clock.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Incarnation(pub u64);

/// The kind of disk a volume is kept on, lower case; `hdd` unless told otherwise.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DiskType(pub String);

impl Default for DiskType {
    fn default() -> Self {
        Self("hdd".to_owned())
    }
}

/// The only authority on who holds a volume and whether it takes writes.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct VolumeConfig {
    /// The volume.
    pub id: VolumeId,
    /// Its collection.
    pub collection: Collection,
    /// Its replication: how many replicas, and how far apart.
    pub placement: ReplicaPlacement,
    /// The ttl its needles take unless they bring their own.
    pub ttl: Ttl,
    /// The kind of disk.
    pub disk: DiskType,
    /// Whether assign passes it over; reads, overwrites and deletes work.
    pub closed: bool,
    /// The number of this configuration, from 1.
    pub epoch: Epoch,
    /// The servers with its replicas; never empty. While it takes writes, the first is the primary.
    #[serde(deserialize_with = "exact")]
    pub members: Vec<Member>,
    /// Whether it takes writes.
    pub state: VolumeState,
    /// The last epoch that was opened, for writes or read-only.
    pub last_writable: Option<LastWritable>,
    /// Its shards, unless it is simply replicated.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coding: Option<Box<Coding>>,
}

/// A list without room for more: one that is read has room for four, and a master keeps a
/// configuration for each volume.
fn exact<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Vec<T>, D::Error> {
    Vec::deserialize(from).map(|list: Vec<T>| list.into_boxed_slice().into_vec())
}

impl VolumeConfig {
    /// How many members it needs. The log of a coded volume survives as many losses as its shards.
    pub fn log_copies(&self) -> usize {
        let code = self.coding.as_deref().and_then(Coding::established_code);
        self.placement.copies().max(code.map_or(0, |code| code.parity_shards() + 1))
    }

    /// Whether its members are stubs, which are cheap to copy.
    pub fn has_stubs(&self) -> bool {
        self.coding.as_deref().and_then(Coding::established_code).is_some()
    }

    /// Whether one of its shards is assigned to the server.
    pub fn has_shard_on(&self, server: ServerId) -> bool {
        let mut generations = self.coding.iter().flat_map(|coding| &coding.generations);
        generations.any(|generation| generation.holders.contains(&server))
    }

    /// Whether the server alone holds it and takes its writes.
    pub fn is_written_alone(&self, server: ServerId) -> bool {
        let is_alone = matches!(self.members.as_slice(), [member] if member.server == server);
        self.state == VolumeState::Writable && is_alone
    }

    /// The same, and the server was started again since its epoch began.
    pub fn is_to_be_renewed(&self, server: ServerId, run: Incarnation) -> bool {
        self.is_written_alone(server) && self.members.iter().any(|member| member.run != run)
    }

    /// Whether servers have to agree on its log: it has several replicas, or its only one is being moved.
    pub fn is_shared(&self) -> bool {
        self.placement.copies() > 1 || self.members.len() > 1 || self.state != VolumeState::Writable
    }

    /// Whether the server is a member.
    pub fn has_member(&self, server: ServerId) -> bool {
        self.members.iter().any(|member| member.server == server)
    }

    /// Who may have served clients last: the members, and those of the last writable epoch.
    pub fn holders(&self) -> impl Iterator<Item = Member> + '_ {
        let last = self.last_writable.iter().flat_map(|last| &last.members);
        self.members.iter().chain(last).copied()
    }

    /// Whether it concerns the server: as a member, or as the target of a repair.
    pub fn names(&self, server: ServerId) -> bool {
        self.has_member(server) || self.state == VolumeState::Repairing { target: server }
    }
}

/// A server that holds a volume.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Member {
    /// The server, whatever its address.
    pub server: ServerId,
    /// The run of the server that the epoch includes. After a restart, it needs a new epoch.
    #[serde(default)]
    pub run: Incarnation,
}

/// Whether a volume takes writes, as the masters agreed.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum VolumeState {
    /// Clients may write to it.
    Writable,
    /// It is only read.
    ReadOnly {
        /// Why.
        reason: ReadOnlyReason,
    },
    /// It is only read, while a lagging or new replica catches up.
    Repairing {
        /// That server.
        target: ServerId,
    },
}

/// Why the masters made a volume read-only.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReadOnlyReason {
    /// Fewer copies exist than its placement asks for.
    MissingCopies,
    /// All copies are there; what was being written when a member was restarted is resolved.
    Resolving,
}

/// The last epoch of a volume that was writable.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct LastWritable {
    /// Its number.
    pub epoch: Epoch,
    /// Its members.
    #[serde(deserialize_with = "exact")]
    pub members: Vec<Member>,
}
