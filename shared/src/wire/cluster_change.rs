//! Operators' requests that change what the cluster's servers and replication are meant to be.

use serde::{Deserialize, Serialize};

use crate::id::{Collection, ReplicaPlacement, VolumeId};

/// The response is a [`super::CopiesChanged`]. Without `is_sure`, a request that gives anything up only
/// describes it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
#[non_exhaustive]
pub enum ChangeCluster {
    /// Continues with what a server has: a refused copy of a directory, or replicas that are not in service.
    AcceptCopy {
        /// The copy's address.
        server: String,
        is_sure: bool,
    },
    /// Sets the replication of new volumes, and lowers that of existing ones.
    SetReplication {
        /// `None` for the default, and all collections that follow it.
        collection: Option<Collection>,
        placement: ReplicaPlacement,
        /// The address of a server whose replicas stay, if there is a choice.
        keep: Option<String>,
        is_sure: bool,
    },
    /// Moves a replica that is not in service to the trash. It is refused without `may_lose`.
    DiscardReplica {
        volume: VolumeId,
        /// As the status names it.
        replica: String,
        may_lose: bool,
    },
}

impl ChangeCluster {
    /// `POST` on the leader's cluster port.
    pub const ROUTE: &str = "/admin/cluster";
}
