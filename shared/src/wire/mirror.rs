//! How a backup follows a volume's log, and what a mirror tells the masters. Not a stable Rust API.

use serde::{Deserialize, Serialize};

use super::Epoch;
use crate::id::{ClusterId, LogIndex, VolumeId};

/// The number of final bytes of a record or file that its *ending*, a CRC32C, covers. This is the
/// size of the shortest record, and includes any record's checksum and timestamp.
pub const ENDING_BYTES: usize = 32;

/// A backup's position in a volume's log. It is valid on every replica, and stored in backups.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TailCursor {
    /// The log index of the next record to copy.
    pub next: LogIndex,
    /// The epoch of the last record; `None` in an empty, restored or imported volume.
    pub epoch: Option<Epoch>,
    /// The CRC32C of the last record's final bytes, unless that record was compacted away. The
    /// epoch alone is ambiguous, because masters that are rolled back reuse epochs.
    pub ending: Option<u32>,
    /// The digest of the live needles; `None` if the index of the backup's copy may be incomplete.
    pub digest: Option<u64>,
}

/// Describes the copy of a volume that a backup already has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KnownCopy {
    pub cursor: TailCursor,
    /// The length of the copy's `.dat` file and the CRC32C of its final bytes. They identify a
    /// volume that was restored from this copy.
    pub file: Option<(u64, u32)>,
}

/// A backup's request for the records that its copy of a volume lacks: `POST /replica/tail` on a
/// volume server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TailRequest {
    pub cluster: ClusterId,
    pub volume: VolumeId,
    pub copy: Option<KnownCopy>,
    /// Whether to send the volume's complete files instead of its new records.
    pub whole: bool,
}

/// What a backup accepts besides intact bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Tolerance {
    /// Whether bad sectors are sent as zeros.
    pub zeros: bool,
    /// Whether new records are followed by their index rows, which lead past the corrupt ones.
    pub rows: bool,
}

impl Tolerance {
    pub const NONE: Self = Self { zeros: false, rows: false };
    pub const ZEROS: Self = Self { zeros: true, rows: false };
    pub const ZEROS_AND_ROWS: Self = Self { zeros: true, rows: true };
}

/// The header of the response to a `TailRequest`, sent as JSON after its length in four big-endian
/// bytes. Only committed records follow it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum TailHeader {
    /// The new records follow. They take `bytes` bytes, and end at `cursor`.
    Records {
        bytes: u64,
        cursor: TailCursor,
        volume_bytes: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rows: Option<RowsHeader>,
    },
    /// The whole `.dat` and `.idx` files follow, as the `snapshot` header describes them.
    Whole { snapshot: String, cursor: TailCursor },
    /// The volume descends from the backup's copy, but compaction has removed the log records that
    /// follow the copy.
    Compacted,
    /// The volume has lost records that the backup's copy has.
    Diverged,
}

/// The index rows that follow the records, if they were requested.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RowsHeader {
    pub bytes: u64,
    pub is_large: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "is", rename_all = "snake_case")]
pub enum MirrorEvent {
    /// A mirror round has begun. Only this event adds a mirror to the status.
    Started {
        max_age_secs: u64,
    },
    /// A mirror round has completed. It reports its duration instead of a timestamp, so that the
    /// two sites' clocks need not agree.
    Completed {
        round_ms: u64,
    },
    Failed {
        error: String,
    },
    Forgotten,
}

/// The status of a mirror in `/cluster/health`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MirrorStatus {
    pub name: String,
    /// The mirror's state: `copying` until its first complete round, then `current` or `late`; or
    /// `failing`.
    pub state: String,
    /// The time since the mirror's last complete round began. If no round has completed, the time
    /// since its first round began.
    pub age_secs: u64,
    pub max_age_secs: u64,
    /// Why the mirror's last round did not complete.
    pub error: Option<String>,
}
