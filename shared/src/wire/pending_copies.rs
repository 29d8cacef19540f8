//! How far the copies of replicas have come: what a volume server reports about each, and the two
//! figures that the leader derives for operators.

use std::{fmt, time::Duration};

use crate::{duration::in_words, id::VolumeId, size::ByteSize};
use serde::{Deserialize, Serialize};

/// How long work may go without advancing before it needs an operator.
pub const STALL_LIMIT: Duration = Duration::from_secs(120);
/// The lowest rate at which received files are assumed to be verified and installed.
const VERIFIED_BYTES_PER_SEC: u64 = 10 << 20;

/// [`STALL_LIMIT`], plus the time to verify and install `received_bytes`.
pub fn stall_limit(received_bytes: u64) -> Duration {
    STALL_LIMIT + Duration::from_secs(received_bytes / VERIFIED_BYTES_PER_SEC)
}

/// A copy that a volume server receives, or that has recently failed there.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CopyState {
    pub volume: VolumeId,
    /// The bytes of `.dat` that have arrived in files which are no replica yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub received_bytes: Option<u64>,
    /// The latest error in receiving or sending the volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The `pending_copies` field of `/cluster/health`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PendingCopies {
    /// The replicas and shards that are missing.
    pub repairs: CopyFigures,
    /// The replicas and shards that are due to move.
    pub moves: CopyFigures,
}

/// The work that is left of one kind, including the copies that have not begun.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct CopyFigures {
    pub copies: usize,
    pub bytes_left: u64,
    /// `None` unless bytes have recently been copied.
    pub bytes_per_sec: Option<u64>,
    /// `None` without a rate, or while a copy is blocked.
    pub secs_left: Option<u64>,
}

impl PendingCopies {
    /// Each kind that has work left, with its name for display.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, CopyFigures)> + use<> {
        let all = [("repairs", self.repairs), ("moves", self.moves)];
        all.into_iter().filter(|(_, figures)| figures.copies > 0)
    }
}

impl CopyFigures {
    /// The same figures for work that cannot end by itself.
    pub const fn blocked(self) -> Self {
        Self { secs_left: None, ..self }
    }
}

/// Formats the figures as in `29 MB left at 2 MB/s, about 14 s`.
impl fmt::Display for CopyFigures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} left", ByteSize(self.bytes_left))?;
        if let Some(rate) = self.bytes_per_sec {
            write!(f, " at {}/s", ByteSize(rate))?;
        }
        if let Some(secs) = self.secs_left {
            write!(f, ", about {}", in_words(secs))?;
        }
        Ok(())
    }
}
