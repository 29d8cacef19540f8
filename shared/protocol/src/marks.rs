//! Marks: for each volume, the masters record a log position that is known to be committed. A replica whose log
//! does not contain it is *stale*. They exist from feature level 5 on.

use dulse_shared::{
    id::{LogIndex, VolumeId},
    wire::{Epoch, Incarnation, LogTip},
};
use serde::{Deserialize, Serialize};

/// The end of a prefix of a log. Every log contains the default.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(from = "StoredPosition", into = "StoredPosition")]
pub struct Position {
    pub tip: LogTip,
    /// The run of the primary that wrote its last record, if it is known. Copied masters reuse epochs.
    pub writer: Option<Incarnation>,
}

/// The masters store one for each volume, so it has no field names.
type StoredPosition = (Epoch, LogIndex, Option<Incarnation>);

#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default, Serialize, Deserialize)]
pub struct Mark {
    pub position: Position,
    /// The last epoch in which an operator chose the volume's log, or 0. Records of earlier epochs that this log
    /// lacks may have been committed.
    pub reset: Epoch,
}

/// A mark on its way to a replica.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct VolumeMark {
    pub volume: VolumeId,
    /// The volume's epoch at the sender. A reset lowers the mark, so only this tells which of two is newer.
    pub epoch: Epoch,
    pub mark: Mark,
}

/// A committed position. It raises the mark only while the volume is still in `epoch`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct CommitReport {
    pub volume: VolumeId,
    pub epoch: Epoch,
    pub position: Position,
}

impl CommitReport {
    /// Whether it raises the mark of a volume that is in `epoch`.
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
