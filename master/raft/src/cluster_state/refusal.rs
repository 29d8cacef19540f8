//! The reasons for which a committed command changes nothing.

use dulse_shared::id::{ClusterId, VolumeId};
use serde::{Deserialize, Serialize};

/// Why a command does not apply.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[serde(tag = "because", rename_all = "snake_case")]
pub enum Refusal {
    /// All 64-bit needle keys are granted.
    #[error("cannot assign a fid: all 64-bit needle keys are in use")]
    OutOfKeys,
    /// All 32-bit volume ids are used.
    #[error("cannot create a volume: all volume IDs up to 4294967295 have been used")]
    OutOfVolumeIds,
    /// The command would create a volume without any member.
    #[error("invalid volume configuration: at least one replica is required")]
    NoMembers,
    /// Another volume has the id.
    #[error("volume ID {id} is already in use in this cluster")]
    VolumeIdTaken { id: VolumeId },
    /// A volume of this id was deleted.
    #[error("volume {id} was deleted, and its ID cannot be reused")]
    VolumeIdDeleted { id: VolumeId },
    /// The masters already belong to another cluster, `ours`, which has had volumes.
    #[error(
        "cannot recover the cluster: the masters already belong to cluster {ours}, which has \
         volumes"
    )]
    OtherCluster { ours: ClusterId },
}
