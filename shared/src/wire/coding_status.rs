//! The admin requests and status responses for erasure coding.

use serde::{Deserialize, Serialize};

use super::{CodingStage, CodingTask, ErasureCode, ErasurePolicy};
use crate::id::{Collection, VolumeId};

/// Begins to encode or decode a volume. [`CodingStatus`] shows the progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub enum ChangeCoding {
    /// With this code, or the one that the policy or else `auto` chooses.
    Encode { volume: VolumeId, code: Option<ErasureCode> },
    /// The volume then stays replicated until an operator encodes it.
    Decode { volume: VolumeId },
}

impl ChangeCoding {
    /// `POST` on the leader's cluster port. Returns the [`CodingStatus`]. A `null` body changes nothing.
    pub const ROUTE: &str = "/admin/coding";
}

/// `GET /cluster/erasure-coding` on a master's public port.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CodingStatus {
    /// The policy in force.
    pub policy: ErasurePolicy,
    /// Machines, or volume servers if all run on one machine.
    pub failure_domains: usize,
    /// The bytes that replicas of the coded volumes would take, less their shards and stubs.
    pub saved_bytes: i64,
    /// The further simultaneous domain losses that every volume survives, replicated ones included. `None`
    /// without volumes.
    pub tolerated_failures: Option<usize>,
    /// The further master losses after which the cluster stays available.
    pub tolerated_master_failures: usize,
    pub coded_volumes: usize,
    /// Empty in `/cluster/health`.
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

/// A volume that is coded, or is being encoded or decoded.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CodedVolume {
    pub id: VolumeId,
    pub collection: Collection,
    pub stage: CodingStage,
    /// The code of the newest generation.
    pub code: ErasureCode,
    /// The shards of the newest committed generation. Empty during the first encoding.
    pub shards: Vec<ShardStatus>,
    /// Replicas of the log that are reachable, and how many there should be.
    pub log_replicas: usize,
    pub wanted_log_replicas: usize,
    /// The further simultaneous domain losses that it survives. `None` if it cannot be read now.
    pub tolerated_failures: Option<usize>,
    /// The size of one full replica.
    pub logical_bytes: u64,
    /// The size of its shards and replicas, without their indexes.
    pub stored_bytes: u64,
    /// The job that runs, if any.
    pub progress: Option<CodingProgress>,
}

/// One shard of a [`CodedVolume`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ShardStatus {
    /// The holder's `host:port`, or its id if its address is unknown.
    pub server: String,
    pub state: ShardState,
}

/// Whether a shard can be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ShardState {
    Intact,
    /// Some of its pages are corrupt.
    Corrupt,
    /// Its holder runs and does not have it.
    Missing,
    /// Its holder does not respond.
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
