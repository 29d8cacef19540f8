//! The defects that a check can find, each with a message and a stable code.

use dulse_shared::id::NeedleKey;

use crate::format::DecodeError;

/// A defect of a volume's files.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Finding {
    /// The volume cannot be opened.
    #[error("{0}")]
    Unreadable(String),
    /// The `.dat` is missing, but other files of the volume exist.
    #[error("the volume file is missing although {0} exists: restore it from a backup")]
    NoVolumeFile(String),
    /// A record that was durable is corrupt.
    #[error("needle {key} at offset {offset} is corrupt: {reason}")]
    Record { key: NeedleKey, offset: u64, reason: DecodeError },
    /// Records that were durable are missing, or cannot be located.
    #[error(
        "the records from offset {offset} onward are lost: restore the volume, or salvage the \
         remaining needles with `dulse export`"
    )]
    Lost { offset: u64 },
    /// The file ends with an incomplete write, which was never acknowledged.
    #[error(
        "incomplete write (torn tail) of {len} bytes at offset {offset}; no acknowledged data is \
         affected"
    )]
    TornTail { offset: u64, len: u64 },
    /// The index disagrees with the volume file about a needle.
    #[error(
        "the index entry for needle {key} does not match the volume file: rebuild the index with \
         `dulse check --repair`, and do not delete it"
    )]
    Index { key: NeedleKey },
    /// The index does not match the checkpoint.
    #[error("the index does not match the checkpoint: the server rebuilds it at the next start")]
    Checkpoint,
    /// A file remains from an interrupted operation.
    #[error(
        "the file {0} remains from an interrupted operation: the server cleans it up at the next \
         start"
    )]
    Stray(String),
}

impl Finding {
    /// A stable code for programs.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Unreadable(_) => "unreadable",
            Self::NoVolumeFile(_) => "no_volume_file",
            Self::Record { .. } => "damaged_record",
            Self::Lost { .. } => "lost_records",
            Self::TornTail { .. } => "torn_tail",
            Self::Index { .. } => "index",
            Self::Checkpoint => "checkpoint",
            Self::Stray(_) => "stray",
        }
    }

    /// Whether needles are or may be lost.
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Record { .. } | Self::Lost { .. })
    }
}
