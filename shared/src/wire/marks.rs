//! Marks: for each volume, the masters record a log position that is known to be committed. A
//! replica whose log does not contain the mark is *stale*. Marks exist from feature level 5 on.

use crate::{
    id::{LogIndex, VolumeId},
    wire::{Epoch, Incarnation, LogTip},
};
use serde::{Deserialize, Serialize};

/// A position in a volume's log, identified by the end of the records before it. Every log contains
/// the default position.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(from = "StoredPosition", into = "StoredPosition")]
pub struct Position {
    pub tip: LogTip,
    /// The run of the primary that wrote the last record before this position, if known. The epoch
    /// alone is ambiguous, because masters started from a copy reuse epochs.
    pub writer: Option<Incarnation>,
}

/// The serialized form of a log position. It has no field names to save space, because the masters
/// store one for each volume.
type StoredPosition = (Epoch, LogIndex, Option<Incarnation>);

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Mark {
    pub position: Position,
    /// The last epoch in which an operator reset the volume to one replica's log, or 0. Records of
    /// earlier epochs that the chosen log lacks may have been committed.
    pub reset: Epoch,
}

/// A volume's mark (its last known committed log position), as sent to a replica.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct VolumeMark {
    pub volume: VolumeId,
    /// The volume's epoch at the sender. A reset can lower the mark, so only the epoch tells which
    /// of two marks is newer.
    pub epoch: Epoch,
    pub mark: Mark,
}

/// A server's report of a committed position in a volume's log. The report raises the volume's mark
/// only while the volume is still in `epoch`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct CommitReport {
    pub volume: VolumeId,
    pub epoch: Epoch,
    pub position: Position,
}

impl CommitReport {
    /// Whether this report advances `mark`, for a volume that is currently in `epoch`.
    pub fn raises(&self, mark: &Mark, epoch: Epoch) -> bool {
        self.epoch == epoch && self.position.tip > mark.position.tip
    }
}

impl From<StoredPosition> for Position {
    fn from((epoch, end, writer): StoredPosition) -> Self {
        Self { tip: LogTip { epoch, end }, writer }
    }
}

impl From<Position> for StoredPosition {
    fn from(Position { tip, writer }: Position) -> Self {
        (tip.epoch, tip.end, writer)
    }
}
