//! What masters and volume servers exchange about erasure coding, on a volume server's cluster port.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{DiskType, Epoch, Generation, GenerationId, Incarnation, Neighbour};
use crate::id::{ClusterId, ServerId, VolumeId};

/// A master's request for a [`CodingReport`]. Masters poll, so that they never delete anything
/// based on a stale heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CodingPoll {
    pub cluster: ClusterId,
    /// The addresses of all volume servers; empty if they are unchanged since the last poll.
    pub servers: Vec<Neighbour>,
    /// Whether the report should list the server's replicas.
    pub with_replicas: bool,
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

/// Identifies a shard. One id always stands for the same content.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ShardId {
    pub volume: VolumeId,
    pub generation: GenerationId,
    pub number: u8,
}

/// A server's report of a shard that is durable and was verified by reading it from disk.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ShardReport {
    pub id: ShardId,
    /// The volume's epoch in which the shard was assigned to this server. Only a decision from a
    /// later epoch may delete the shard.
    pub assigned_in: Epoch,
    pub size_bytes: u64,
    /// Whether a read or scrub has found a corrupt page since the shard was written.
    pub is_corrupt: bool,
    /// The number of pages that could not be reconstructed when the shard was written.
    pub lost_pages: u32,
}

impl ShardReport {
    /// Whether all of the shard's pages are believed to be intact.
    pub fn is_intact(&self) -> bool {
        !self.is_corrupt && self.lost_pages == 0
    }
}

/// A server's report of whether a replica is a stub, and of which shard generation.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct ReplicaReport {
    pub volume: VolumeId,
    /// The epoch that the replica has accepted. It is read before `base`, so the replica converts
    /// only as this epoch or a later one requires.
    pub epoch: Epoch,
    /// The shard generation that the stub refers to; `None` for a full replica.
    pub base: Option<GenerationId>,
    /// Whether the replica's files are durable and have no known corruption.
    pub is_sound: bool,
    /// Whether a vacuum of the volume is waiting for a new shard generation.
    pub wants_vacuum: bool,
}

/// An erasure coding task that one server performs, usually at the leader's request.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(tag = "task", rename_all = "snake_case")]
pub enum CodingTask {
    /// Streams the live needles to the servers that will hold the shards.
    Encode,
    /// Reads all shards, and checks parity, records and checksums.
    Verify,
    /// Copies or reconstructs a shard to this server.
    Rebuild { number: u8, epoch: Epoch },
    /// Replaces the full replica by a stub. Members start this task without a request from the
    /// leader.
    Switch,
    /// Replaces the stub by a full replica. Members start this task without a request from the
    /// leader.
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

/// The leader's request to start an erasure coding task. It has no effect if the server has started
/// the task before.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CodingOrder {
    pub cluster: ClusterId,
    pub volume: VolumeId,
    pub disk: DiskType,
    pub generation: Generation,
    pub task: CodingTask,
}

/// An erasure coding task that is running or has ended recently.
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

/// The leader's request to move shards to the trash.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DiscardShards {
    pub cluster: ClusterId,
    /// The shards to discard, each with the volume's epoch in which it was found to be unneeded.
    pub shards: Vec<(ShardId, Epoch)>,
}
