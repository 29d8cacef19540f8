//! The admin requests and status responses for erasure coding.

use serde::{Deserialize, Serialize};

use super::{CodingStage, CodingTask, ErasureCode, ErasurePolicy};
use crate::id::{Collection, VolumeId};

/// An operator's request to start encoding or decoding a volume. [`CodingStatus`] shows the
/// progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub enum ChangeCoding {
    /// Encodes the volume with `code`. Without one, the cluster's policy chooses the code, or else
    /// `auto` does.
    Encode { volume: VolumeId, code: Option<ErasureCode> },
    /// Decodes the volume, which then stays replicated until an operator encodes it.
    Decode { volume: VolumeId },
}

/// The cluster's erasure coding status: the response to `GET /cluster/erasure-coding` on a master's
/// public port.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CodingStatus {
    /// The erasure coding policy in force.
    pub policy: ErasurePolicy,
    /// The number of failure domains: machines, or volume servers if all run on one machine.
    pub failure_domains: usize,
    /// The space that erasure coding saves: what full replicas of the coded volumes would take,
    /// less their shards and stubs.
    pub saved_bytes: i64,
    /// How many more failure domains can be lost at once without losing any volume, including
    /// replicated ones. `None` if there are no volumes.
    pub tolerated_failures: Option<usize>,
    /// How many more masters can be lost while the cluster stays available.
    pub tolerated_master_failures: usize,
    pub coded_volumes: usize,
    /// The volumes that are coded, or are being encoded or decoded. Empty in `/cluster/health`.
    pub volumes: Vec<CodedVolume>,
    /// The last failed attempt of each volume that has not succeeded since. Only the leader knows them.
    pub failures: Vec<CodingFailure>,
}

impl CodingStatus {
    /// The status of a cluster without volumes.
    pub fn new(policy: ErasurePolicy) -> Self {
        Self {
            policy,
            failure_domains: 0,
            saved_bytes: 0,
            tolerated_failures: None,
            tolerated_master_failures: 0,
            coded_volumes: 0,
            volumes: Vec::new(),
            failures: Vec::new(),
        }
    }
}

/// The status of a volume that is erasure-coded, or is being encoded or decoded.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CodedVolume {
    pub id: VolumeId,
    pub collection: Collection,
    pub stage: CodingStage,
    /// The erasure code of the newest shard generation.
    pub code: ErasureCode,
    /// The shards of the newest committed shard generation. Empty during the first encoding.
    pub shards: Vec<ShardStatus>,
    /// The number of reachable replicas of the volume's log. `wanted_log_replicas` is how many
    /// there should be.
    pub log_replicas: usize,
    pub wanted_log_replicas: usize,
    /// How many more failure domains can be lost at once without losing this volume. `None` if the
    /// volume cannot be read now.
    pub tolerated_failures: Option<usize>,
    /// The size of one full replica.
    pub logical_bytes: u64,
    /// The total size of the volume's shards and replicas, without their indexes.
    pub stored_bytes: u64,
    /// The progress of the running coding job, if there is one.
    pub progress: Option<CodingProgress>,
}

/// One shard of a [`CodedVolume`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The `host:port` of the shard's server, or the server's id if its address is unknown.
    pub server: String,
    pub state: ShardState,
}

/// Whether a shard can be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShardState {
    Intact,
    /// Some of the shard's pages are corrupt.
    Corrupt,
    /// The shard's server is running, but does not have the shard.
    Missing,
    /// The shard's server does not respond.
    Unreachable,
}

/// The progress of a coding job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CodingProgress {
    #[serde(flatten)]
    pub task: CodingTask,
    pub done_bytes: u64,
    pub total_bytes: u64,
}

/// Why coding work on a volume failed or cannot begin.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CodingFailure {
    pub volume: VolumeId,
    pub error: String,
}
