//! The commands of the Raft log, and their outcomes. Both are stored, so their serialized form is fixed.

use std::{fmt, sync::Arc};

use dulse_shared::{
    id::{ClusterId, Collection, ReplicaPlacement, ServerId, Ttl, VolumeId},
    wire::{Commit, DiskType, Epoch, FeatureLevel, Incarnation, VolumeConfig},
};
use serde::{Deserialize, Serialize};

use super::{Move, Recoding, Recovery, Refusal, RestoredVolume, VolumeChange};

/// A change of the cluster state, as stored in the Raft log. Each command is applied completely, or
/// refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub enum Command {
    /// Sets the cluster's id, unless it has one.
    FoundCluster {
        /// A random id, drawn by the proposer.
        cluster: ClusterId,
    },
    /// Takes over a cluster whose masters are lost.
    RecoverCluster(Recovery),
    /// Takes over volumes with the configurations in their sidecars.
    RecoverVolumes {
        cluster: ClusterId,
        /// The volumes' configurations, in `Arc`s that the Raft log shares with the state.
        volumes: Vec<Arc<VolumeConfig>>,
    },
    /// Grants `count` needle keys to the proposer, all at least `at_least`.
    GrantKeys {
        count: u64,
        /// One above the highest key that volume servers have reported.
        at_least: u64,
    },
    /// Creates a volume for each entry of `members`.
    CreateVolumes {
        collection: Collection,
        placement: ReplicaPlacement,
        ttl: Ttl,
        disk: DiskType,
        /// For each volume, the servers that will hold it.
        members: Vec<Vec<(ServerId, Incarnation)>>,
    },
    /// Imports a volume that a server holds but this cluster did not create. The volume gets no new
    /// fids.
    AdmitVolume {
        /// The volume's id, from its file name.
        id: VolumeId,
        /// The volume's collection, from its file name.
        collection: Collection,
        /// The volume's replication, from its superblock.
        placement: ReplicaPlacement,
        /// The volume's TTL, from its superblock.
        ttl: Ttl,
        /// The type of the disk that holds the volume.
        disk: DiskType,
        /// The server that holds the volume.
        server: ServerId,
        /// The current run of `server`.
        incarnation: Incarnation,
    },
    /// Assigns a lost volume to the server that receives it from a backup.
    RestoreVolume(RestoredVolume),
    /// Records that every member of these volumes has created its files.
    NoteMade { volumes: Vec<VolumeId> },
    /// Begins a new epoch for each of these volumes whose only member is `server`, which has
    /// restarted.
    RenewEpochs {
        server: ServerId,
        /// The server's current run.
        run: Incarnation,
        /// The volumes that the server still has.
        volumes: Vec<VolumeId>,
    },
    /// Begins the next epoch of several volumes, because a server's death affects all that it held.
    /// A volume whose epoch has changed since the plan is skipped.
    ChangeVolumes { volumes: Vec<VolumeChange> },
    /// Deletes volumes permanently. A volume whose epoch has changed since the plan is skipped.
    DeleteVolumes { volumes: Vec<Deletion> },
    /// Sets a collection's replica placement, and raises that of its volumes with fewer replicas.
    PlaceCollection { collection: Collection, placement: ReplicaPlacement },
    /// Puts a server in maintenance until `until_secs`, a Unix time in seconds.
    AwaitServer { server: ServerId, until_secs: u64 },
    /// Starts to move one replica of each listed volume, or ends the volume's move if it is listed
    /// with `None`.
    MoveCopies { volumes: Vec<(VolumeId, Option<Move>)> },
    /// Starts or cancels the drain of a server.
    DrainServer { server: ServerId, is_leaving: bool },
    /// Gives up a server as permanently lost, for all its runs up to and including `run`.
    ForgetServer { server: ServerId, run: Incarnation },
    /// Changes rows of the catalog, which is stored apart from this state.
    ChangeCatalog { commits: Vec<Commit> },
    /// Raises the feature level, if it is lower. Propose it only when every master supports `level`.
    RaiseFeatureLevel { level: FeatureLevel },
    /// Invalidates every master's catalog in favour of the one that the proposer salvages.
    SalvageCatalog,
    /// Makes automatic erasure coding the default of a new cluster.
    CodeByDefault,
    /// Changes a volume's erasure-coding state, unless its epoch has changed since the plan.
    RecodeVolume(Recoding),
}

/// The deletion of one volume.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Deletion {
    pub id: VolumeId,
    /// The epoch for which the deletion was planned.
    pub epoch: Epoch,
}

/// Formats like `Debug`. openraft requires `Display` for its log messages.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// The result of applying a command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum Outcome {
    /// The cluster's id: the proposed one, or the one it already had.
    Founded { cluster: ClusterId },
    /// The needle keys from `first` to `first + count − 1` are granted to the proposer.
    Keys { first: u64, count: u64 },
    /// The new volumes, in the order of the command.
    Volumes { configs: Vec<VolumeConfig> },
    /// The ids of the volumes that the command changed.
    Changed { ids: Vec<VolumeId> },
    /// The deleted volumes, in the order of the command.
    Deleted { ids: Vec<VolumeId> },
    /// For each catalog commit, whether it was applied.
    Committed { made: Vec<bool> },
    /// The command does not apply; nothing changed.
    Refused { refusal: Refusal },
}
