//! The leader's requests about single replicas, and what volume servers report about them.

use dulse_shared::{
    id::{ClusterId, VolumeId},
    wire::{Epoch, GenerationId, Incarnation, LogReport, Neighbour, VolumeConfig, VolumeReport},
};
use serde::{Deserialize, Serialize};

use crate::marks::{Position, VolumeMark};

/// The released `Configure`, with the volumes' marks. It returns a [`ReplicaStatus`] for each replica.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConfigureReplicas {
    pub cluster: ClusterId,
    /// The other servers that the configurations name.
    pub servers: Vec<Neighbour>,
    pub volumes: Vec<VolumeConfig>,
    #[serde(default)]
    pub marks: Vec<VolumeMark>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplicaStatus {
    pub id: VolumeId,
    pub log: LogReport,
    /// That of the log's tip: see [`Position::writer`].
    #[serde(default)]
    pub writer: Option<Incarnation>,
    #[serde(default)]
    pub is_stale: bool,
}

impl ReplicaStatus {
    /// Of a replica that has not compared its log with a mark.
    pub const fn untested(id: VolumeId, log: LogReport) -> Self {
        Self { id, log, writer: None, is_stale: false }
    }
}

/// A replica that its volume no longer needs. Its server compares it with a member before it discards it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SurplusReplica {
    pub mark: VolumeMark,
    /// The epoch that the server reported for it.
    pub epoch: Epoch,
    /// The member's cluster address.
    pub member: String,
    /// The digest of the member's live needles.
    pub digest: u64,
}

/// A replica that is kept out of service, because it has records that its volume lacks.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SetAsideReplica {
    pub volume: VolumeId,
    /// The name of its directory.
    pub name: String,
    pub path: String,
    pub contents: Contents,
}

/// Part of the reason why a volume is not served, if its id means nothing in this cluster.
pub const OF_OTHER_CLUSTER: &str = "the volume belongs to cluster";

/// Part of the reason why a volume is not served, if its files are intact but protected.
pub const NOT_WRITABLE: &str = "cannot be opened for writing";

/// What an operator needs to choose between replicas. It is stored beside those that are set aside.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Contents {
    pub live_needles: u64,
    /// The length of its log.
    pub records: u64,
    /// The Unix time of its last write; 0 if it is unknown.
    pub modified_at_secs: u64,
    /// The shards that it refers to, if it is known to be a stub.
    pub base: Option<GenerationId>,
}

impl From<&VolumeReport> for Contents {
    fn from(report: &VolumeReport) -> Self {
        let VolumeReport { live_needles, modified_at_secs, log_end, .. } = *report;
        Self { live_needles, records: log_end.0, modified_at_secs, base: None }
    }
}

/// A replica that an operator has named.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NamedReplica {
    pub cluster: ClusterId,
    pub volume: VolumeId,
    /// Its name, if it is set aside.
    pub set_aside: Option<String>,
}

impl NamedReplica {
    /// `POST` on a volume server's cluster port, before a reset. Returns a [`ChosenReplica`]. One that is set aside
    /// first changes places with the server's present replica.
    pub const CHOOSE_ROUTE: &str = "/replica/choose";
    /// `POST` on a volume server's cluster port. Moves it to the trash.
    pub const TRASH_ROUTE: &str = "/replica/trash";
    /// `POST` on a volume server's cluster port. Sets it aside.
    pub const SET_ASIDE_ROUTE: &str = "/replica/set-aside";
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChosenReplica {
    pub run: Incarnation,
    /// The epoch that it has accepted.
    pub epoch: Epoch,
    /// The end of its log.
    pub position: Position,
    /// The shards that it refers to, if it is a stub.
    pub base: Option<GenerationId>,
}
