//! What masters and volume servers exchange about erasure coding, on a volume server's cluster port.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{DiskType, Epoch, Generation, GenerationId, Incarnation, Neighbour};
use crate::id::{ClusterId, ServerId, VolumeId};

/// Requests a [`CodingReport`]. Masters poll, so that they never delete anything based on a stale heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CodingPoll {
    pub cluster: ClusterId,
    /// All volume servers, or none if they are unchanged since the last poll.
    pub servers: Vec<Neighbour>,
    /// Whether the report is to list the replicas.
    pub with_replicas: bool,
}

impl CodingPoll {
    /// `POST`.
    pub const ROUTE: &str = "/coding/poll";
}

/// The shards, replicas and coding jobs of one volume server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CodingReport {
    pub server: ServerId,
    pub run: Incarnation,
    pub shards: Vec<ShardReport>,
    pub replicas: Vec<ReplicaReport>,
    pub jobs: Vec<CodingJob>,
}

/// Identifies a shard, and its content forever.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ShardId {
    pub volume: VolumeId,
    pub generation: GenerationId,
    pub number: u8,
}

/// A shard that is durable and was verified from the disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ShardReport {
    pub id: ShardId,
    /// The epoch in which it was ordered. Only a decision of a later epoch deletes it.
    pub assigned_in: Epoch,
    pub size_bytes: u64,
    /// Whether a read or scrub has found a corrupt page since it was written.
    pub is_corrupt: bool,
    /// Pages that could not be reconstructed when it was written.
    pub lost_pages: u32,
}

impl ShardReport {
    /// Whether all its pages are believed to be intact.
    pub fn is_intact(&self) -> bool {
        !self.is_corrupt && self.lost_pages == 0
    }
}

/// Whether a replica is a stub, and of which generation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ReplicaReport {
    pub volume: VolumeId,
    /// The accepted epoch, read before `base`: the replica converts only as that epoch or a later one says.
    pub epoch: Epoch,
    /// `None` for a full replica.
    pub base: Option<GenerationId>,
    /// Whether its files are durable and have no known corruption.
    pub is_sound: bool,
    /// Whether a vacuum waits for a new generation.
    pub wants_vacuum: bool,
}

/// Work that the leader orders from one server.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(tag = "task", rename_all = "snake_case")]
pub enum CodingTask {
    /// Streams the live needles to the holders.
    Encode,
    /// Reads all shards, and checks parity, records and checksums.
    Verify,
    /// Copies or reconstructs a shard to this server.
    Rebuild { number: u8, epoch: Epoch },
    /// Replaces the replica by a stub. Members begin it by themselves.
    Switch,
    /// Replaces the stub by a full replica. Members begin it by themselves.
    Decode,
}

impl fmt::Display for CodingTask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Encode => f.write_str("encoding"),
            Self::Verify => f.write_str("verifying the shards"),
            Self::Rebuild { number, .. } => write!(f, "rebuilding shard {number}"),
            Self::Switch => f.write_str("switching to the shards"),
            Self::Decode => f.write_str("decoding"),
        }
    }
}

/// Starts a task, unless the server has started it before.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CodingOrder {
    pub cluster: ClusterId,
    pub volume: VolumeId,
    pub disk: DiskType,
    pub generation: Generation,
    pub task: CodingTask,
}

impl CodingOrder {
    /// `POST`.
    pub const ROUTE: &str = "/coding/order";
}

/// A task that runs or has ended recently.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct CodingJob {
    pub volume: VolumeId,
    pub generation: GenerationId,
    pub task: CodingTask,
    pub state: CodingJobState,
}

#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum CodingJobState {
    Running { done_bytes: u64, total_bytes: u64 },
    Done,
    Failed { error: String },
}

/// Moves shards to the trash.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DiscardShards {
    pub cluster: ClusterId,
    /// Each with the epoch in which it was found to be unneeded.
    pub shards: Vec<(ShardId, Epoch)>,
}

impl DiscardShards {
    /// `POST`.
    pub const ROUTE: &str = "/coding/discard";
}
