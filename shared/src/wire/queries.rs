//! The queries of requests to cluster ports.

use serde::{Deserialize, Serialize};

use super::Epoch;
use crate::id::{LogIndex, NeedleKey, ServerId, Ts, VolumeId};

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct LookupQuery {
    #[serde(rename = "volumeId")]
    pub volume: VolumeId,
    /// Whether the primary is to come first.
    #[serde(default)]
    pub write: bool,
}

/// Restricts the report on scrubs or vacuums to one volume.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct JobQuery {
    pub volume: Option<VolumeId>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct ListingQuery {
    pub volume: VolumeId,
    /// Whether to list the expired needles, and of the others only manifests and chunks.
    #[serde(default)]
    pub erase: bool,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct SearchQuery {
    /// Whether to find only manifests and marked chunks.
    #[serde(default)]
    pub large: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct EpochQuery {
    pub volume: VolumeId,
    /// The server that the request is meant for, because another may have taken over its address.
    pub to: Option<ServerId>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct NeedlesQuery {
    pub volume: VolumeId,
    /// The first key to list.
    pub first: Option<NeedleKey>,
}

/// Asks for a record that is corrupt in another replica or in a backup.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct RecordQuery {
    pub volume: VolumeId,
    pub key: NeedleKey,
    pub len: u64,
    pub ts: Option<Ts>,
    pub epoch: Epoch,
    /// The key and timestamp of the record that follows it in the caller's replica.
    pub next_key: Option<NeedleKey>,
    pub next_ts: Option<Ts>,
    /// The log index up to which both replicas have the same records.
    pub shared_end: Option<LogIndex>,
}

impl RecordQuery {
    /// Asks for the needle's current version.
    pub fn new(volume: VolumeId, epoch: Epoch, key: NeedleKey, len: u64) -> Self {
        Self { volume, key, len, ts: None, epoch, next_key: None, next_ts: None, shared_end: None }
    }
}
