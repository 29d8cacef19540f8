//! The commands of the Raft log, and their outcomes. Both are stored, so their serialized form is fixed.

use std::{fmt, sync::Arc};

use dulse_shared::{
    id::{ClusterId, Collection, ReplicaPlacement, ServerId, Ttl, VolumeId},
    wire::{Commit, DiskType, Epoch, FeatureLevel, Incarnation, VolumeConfig},
};
use serde::{Deserialize, Serialize};

use super::{Move, Recoding, Recovery, Refusal, RestoredVolume, VolumeChange};

/// A change of the state. Commands are few, and each either applies whole or is refused.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub enum Command {
    /// Names the cluster, once.
    FoundCluster {
        /// A random id, drawn by the proposer.
        cluster: ClusterId,
    },
    /// Takes over a cluster whose masters are lost.
    RecoverCluster(Recovery),
    /// Takes over volumes that volume servers of the cluster hold, as their sidecars have them.
    RecoverVolumes {
        cluster: ClusterId,
        /// The log shares them with the state.
        volumes: Vec<Arc<VolumeConfig>>,
    },
    /// Grants `count` needle keys to the proposer, all at least `at_least`.
    GrantKeys {
        count: u64,
        /// Above the keys that volume servers reported.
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
    /// Takes in a volume that was made elsewhere, closed.
    AdmitVolume {
        /// The id in its file name, kept.
        id: VolumeId,
        /// From its file name.
        collection: Collection,
        /// From its superblock.
        placement: ReplicaPlacement,
        /// From its superblock.
        ttl: Ttl,
        /// The disk it lies on.
        disk: DiskType,
        /// The server that holds it.
        server: ServerId,
        /// This run of that server.
        incarnation: Incarnation,
    },
    /// Assigns a lost volume to the server that receives it from a backup.
    RestoreVolume(RestoredVolume),
    /// Every member of these volumes has made its files.
    NoteMade { volumes: Vec<VolumeId> },
    /// A server was started again: it goes on alone with volumes of which it is the only member, each in
    /// a new epoch.
    RenewEpochs {
        server: ServerId,
        /// Its present run.
        run: Incarnation,
        /// Those that it still has.
        volumes: Vec<VolumeId>,
    },
    /// Begins the next epoch of volumes: the death of a server changes all that it held at once. Those
    /// whose epoch moved on are passed over.
    ChangeVolumes { volumes: Vec<VolumeChange> },
    /// Deletes volumes for good. Those whose epoch moved on are passed over.
    DeleteVolumes { volumes: Vec<Deletion> },
    /// Volumes of a collection are to have this placement; those with fewer copies get more.
    PlaceCollection { collection: Collection, placement: ReplicaPlacement },
    /// A server that is away comes back before this many seconds since 1970.
    AwaitServer { server: ServerId, until_secs: u64 },
    /// Copies of these volumes are moved, or stay where they are.
    MoveCopies { volumes: Vec<(VolumeId, Option<Move>)> },
    /// What a server has is moved to others, or stays.
    DrainServer { server: ServerId, is_leaving: bool },
    /// A server never comes back after this run.
    ForgetServer { server: ServerId, run: Incarnation },
    /// Changes rows of the catalog, which is no part of this state.
    ChangeCatalog { commits: Vec<Commit> },
    /// Raises the feature level, if it is lower. Propose it only when every master supports `level`.
    RaiseFeatureLevel { level: FeatureLevel },
    /// Invalidates every master's catalog in favour of the one that the proposer salvages.
    SalvageCatalog,
    /// Makes automatic erasure coding the default of a new cluster.
    CodeByDefault,
    /// Changes the coding state of a volume, unless its epoch moved on.
    RecodeVolume(Recoding),
}

/// One volume that is deleted.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Deletion {
    pub id: VolumeId,
    /// Its epoch until now.
    pub epoch: Epoch,
}

/// Raft's own log shows it.
impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// What applying a command gave.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum Outcome {
    /// The cluster's id: the proposed one, or the one it already had.
    Founded { cluster: ClusterId },
    /// Keys `first` to `first + count − 1` are the proposer's.
    Keys { first: u64, count: u64 },
    /// The volumes that now exist, in the order of the command.
    Volumes { configs: Vec<VolumeConfig> },
    /// Volumes that changed.
    Changed { ids: Vec<VolumeId> },
    /// The volumes that are no more, in the order of the command.
    Deleted { ids: Vec<VolumeId> },
    /// Which commits of the catalog were made.
    Committed { made: Vec<bool> },
    /// The command does not apply; nothing changed.
    Refused { refusal: Refusal },
}
