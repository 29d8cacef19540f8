//! The leader's requests about single replicas, and what volume servers report about them.

use serde::{Deserialize, Serialize};

use crate::{
    id::{ClusterId, ServerId, VolumeId},
    wire::{
        Epoch, GenerationId, Incarnation, LogReport, Neighbour, UnservedVolume, VolumeConfig,
        VolumeReport,
        marks::{Position, VolumeMark},
        staging::{StagingOrder, StagingProgress},
    },
};

/// The leader's request that a server accept volume configurations, with
/// the volumes' marks and staging orders. The response has a [`ReplicaStatus`] for each replica and
/// each staged copy.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ConfigureReplicas {
    pub cluster: ClusterId,
    /// The addresses of the other servers that the configurations name.
    pub servers: Vec<Neighbour>,
    pub volumes: Vec<VolumeConfig>,
    #[serde(default)]
    pub marks: Vec<VolumeMark>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub staging: Vec<StagingOrder>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReplicaStatus {
    pub id: VolumeId,
    pub log: LogReport,
    /// The run of the primary that wrote the log's last record: see [`Position::writer`].
    #[serde(default)]
    pub writer: Option<Incarnation>,
    #[serde(default)]
    pub is_stale: bool,
    /// The target of the last staging order before this poll, from which a new leader learns of the
    /// staged copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub move_target: Option<ServerId>,
    /// Set if the server has a staged copy instead of a replica. `log` then only names its run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub staging: Option<StagingProgress>,
}

impl ReplicaStatus {
    /// Creates the status of a replica that has not compared its log with the volume's mark.
    pub const fn untested(id: VolumeId, log: LogReport) -> Self {
        Self { id, log, writer: None, is_stale: false, move_target: None, staging: None }
    }
}

/// A replica that its volume no longer needs. Its server compares the replica with a member's
/// before discarding it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SurplusReplica {
    pub mark: VolumeMark,
    /// The epoch that the server reported for the replica.
    pub epoch: Epoch,
    /// The cluster address of the member to compare the replica with.
    pub member: String,
    /// The digest of the member's live needles.
    pub digest: u64,
}

/// A replica that is kept out of service, because it has records that the volume's members lack.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SetAsideReplica {
    pub volume: VolumeId,
    /// The name of the directory that holds the replica's files.
    pub name: String,
    pub path: String,
    pub contents: ReplicaContents,
    /// For a [second copy](SecondCopies), how it differed from the volume when it was set aside.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub differences: Option<Differences>,
}

/// The leader's order to compare and set aside *second copies*: files without a sidecar that have
/// the id, collection and TTL of a volume which was adopted from another server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SecondCopies {
    pub cluster: ClusterId,
    /// Each volume, with the cluster address of a member to compare the copy with.
    pub volumes: Vec<(VolumeId, String)>,
}

/// The files in which a second copy differs from its volume. It is stored beside the copy.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Differences {
    pub count: u64,
    /// The first few differences, each a fid and a phrase for operators.
    pub first: Vec<String>,
}

impl Differences {
    /// The file beside a second copy that lists its differences, one to a line.
    pub const LIST_FILE: &str = "differences.txt";
}

/// The phrase by which [`UnservedCause::of`] recognizes a volume of another cluster.
pub const OF_OTHER_CLUSTER: &str = "the volume belongs to cluster";

/// The phrase by which [`UnservedCause::of`] recognizes write-protected files.
pub const NOT_WRITABLE: &str = "cannot be opened for writing";

/// The phrase by which masters recognize a replica with a gap, which [`NamedReplica::skips_gaps`]
/// puts in service. Servers that cannot do that use other words.
pub const HAS_GAP: &str = "intact records follow destroyed ones";

/// Why a server does not serve a volume, as far as masters tell the causes apart.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnservedCause {
    OtherCluster,
    /// The files are intact, but write-protected.
    NotWritable,
    Other,
}

impl UnservedCause {
    /// Reads the cause from the volume's message, which is all that a report has.
    pub fn of(volume: &UnservedVolume) -> Self {
        if volume.reason.contains(OF_OTHER_CLUSTER) {
            Self::OtherCluster
        } else if volume.reason.contains(NOT_WRITABLE) {
            Self::NotWritable
        } else {
            Self::Other
        }
    }
}

/// A summary of a replica's contents, which lets an operator choose between replicas. It is stored
/// beside each replica that is set aside.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReplicaContents {
    pub live_needles: u64,
    /// The number of records in the replica's log.
    pub records: u64,
    /// The Unix time of the replica's last write; 0 if it is unknown.
    pub modified_at_secs: u64,
    /// The shard generation that the replica refers to, if it is known to be the stub of an
    /// erasure-coded volume.
    pub base: Option<GenerationId>,
}

impl From<&VolumeReport> for ReplicaContents {
    fn from(report: &VolumeReport) -> Self {
        let VolumeReport { live_needles, modified_at_secs, log_end, .. } = *report;
        Self { live_needles, records: log_end.0, modified_at_secs, base: None }
    }
}

/// Identifies the replica on a server that an operator's command acts on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct NamedReplica {
    pub cluster: ClusterId,
    pub volume: VolumeId,
    /// The name of a replica that is set aside; `None` for the server's present replica.
    pub set_aside: Option<String>,
    /// Whether the operator gives up the destroyed records of a chosen replica that reports
    /// [`HAS_GAP`].
    #[serde(default)]
    pub skips_gaps: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ChosenReplica {
    pub run: Incarnation,
    /// The latest epoch that the replica has accepted.
    pub epoch: Epoch,
    /// The end of the replica's log.
    pub position: Position,
    /// The shard generation that the replica refers to, if it is the stub of an erasure-coded
    /// volume.
    pub base: Option<GenerationId>,
}
