//! How a backup follows a volume's log, and what a mirror tells the masters. Not a stable Rust API.

use serde::{Deserialize, Serialize};

use super::Epoch;
use crate::id::{ClusterId, LogIndex, VolumeId};

/// The *ending* of a record or file is the CRC32C of this many last bytes. That is the shortest record, and
/// includes any record's checksum and timestamp.
pub const ENDING_BYTES: usize = 32;

/// A backup's position in a volume's log. It is valid on every replica, and stored in backups.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TailCursor {
    /// The index of the next record.
    pub next: LogIndex,
    /// The epoch of the last record. None in an empty, restored or imported volume.
    pub epoch: Option<Epoch>,
    /// The ending of the last record, unless it was compacted. Masters that are rolled back reuse epochs.
    pub ending: Option<u32>,
    /// The digest of the live needles. None if the copy's index may be incomplete.
    pub digest: Option<u64>,
}

/// The copy of a volume that a backup has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KnownCopy {
    pub cursor: TailCursor,
    /// The length and ending of its `.dat`, by which a volume that was restored from it is recognized.
    pub file: Option<(u64, u32)>,
}

/// `POST /replica/tail` on a volume server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TailRequest {
    pub cluster: ClusterId,
    pub volume: VolumeId,
    pub copy: Option<KnownCopy>,
    /// Asks for the volume's files instead of its new records.
    pub whole: bool,
}

/// Begins the response, as JSON after its length in four big-endian bytes. Only committed records follow.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum TailHeader {
    /// This many bytes of records follow, up to `cursor`.
    Records { bytes: u64, cursor: TailCursor, volume_bytes: u64 },
    /// `.dat` and `.idx` follow, as the snapshot header describes them.
    Whole { snapshot: String, cursor: TailCursor },
    /// The volume descends from the copy, but its log no longer reaches back to it.
    Compacted,
    /// The volume has lost records that the copy has.
    Diverged,
}

/// `POST /admin/mirror` on the leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorReport {
    pub name: String,
    pub event: MirrorEvent,
}

impl MirrorReport {
    const MAX_NAME_BYTES: usize = 200;

    /// A name appears unescaped in metric labels and in suggested commands.
    pub fn is_name_character(character: char) -> bool {
        character.is_ascii_alphanumeric() || "._-:/".contains(character)
    }

    pub fn parse_name(name: &str) -> Result<String, String> {
        let max = Self::MAX_NAME_BYTES;
        if (1..=max).contains(&name.len()) && name.chars().all(Self::is_name_character) {
            return Ok(name.to_owned());
        }
        Err(format!("--name must have 1 to {max} letters, digits or characters of ._-:/"))
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum MirrorEvent {
    /// A round begins. Only this event adds a mirror to the status.
    Started {
        max_age_secs: u64,
    },
    /// A duration instead of a time, so that the two sites' clocks need not agree.
    Completed {
        round_ms: u64,
    },
    Failed {
        error: String,
    },
    Forgotten,
}

/// A mirror in `/cluster/health`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub name: String,
    /// `copying` until its first complete round, then `current` or `late`; or `failing`.
    pub state: String,
    /// Since its last complete round began, or else its first one.
    pub age_secs: u64,
    pub max_age_secs: u64,
    /// Why its last round was not complete.
    pub error: Option<String>,
}
