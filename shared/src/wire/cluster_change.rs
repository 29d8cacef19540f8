//! Operators' requests that change the desired state of the cluster's servers and replication.

use serde::{Deserialize, Serialize};

use crate::id::{Collection, ReplicaPlacement, VolumeId};

/// An operator's request to change the cluster's servers or replication. The response is a
/// [`super::CopiesChanged`]. Without `is_sure`, a request that would give anything up only
/// describes its effect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
#[non_exhaustive]
pub enum ChangeCluster {
    /// Accepts a server's data as authoritative: a copy of a data directory that the masters
    /// refused, or replicas that are not in service.
    AcceptCopy {
        /// The address of the server whose data to accept.
        server: String,
        is_sure: bool,
    },
    /// Sets the replication of new volumes, and lowers that of existing ones.
    SetReplication {
        /// The collection to change; `None` changes the default, and all collections that follow
        /// it.
        collection: Option<Collection>,
        placement: ReplicaPlacement,
        /// The address of a server whose replicas to keep, where there is a choice.
        keep: Option<String>,
        is_sure: bool,
    },
    /// Moves a replica that is not in service to the trash. The request is refused without
    /// `may_lose`.
    DiscardReplica {
        volume: VolumeId,
        /// The replica's name, as the cluster status shows it.
        replica: String,
        may_lose: bool,
    },
}
