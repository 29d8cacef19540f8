//! What can be wrong with a volume, in words and as a code for programs.

use dulse_shared::id::NeedleKey;

use crate::format::DecodeError;

/// Something that is not as it should be.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Finding {
    /// The volume cannot even be looked at.
    #[error("{0}")]
    Unreadable(String),
    /// A volume's other files are there without it.
    #[error("the volume file is missing although {0} exists: restore it from a backup")]
    NoVolumeFile(String),
    /// A record that was durable is damaged.
    #[error("needle {key} at offset {offset} is corrupt: {reason}")]
    Record { key: NeedleKey, offset: u64, reason: DecodeError },
    /// Records that were durable are gone, or nothing says where they are.
    #[error(
        "the records from offset {offset} onward are lost: restore the volume, or salvage the \
         remaining needles with `dulse export`"
    )]
    Lost { offset: u64 },
    /// The end of the file was never acknowledged.
    #[error(
        "incomplete write (torn tail) of {len} bytes at offset {offset}; no acknowledged data is \
         affected"
    )]
    TornTail { offset: u64, len: u64 },
    /// The index does not say where a needle is.
    #[error(
        "the index entry for needle {key} does not match the volume file: delete the .idx file, \
         and the server rebuilds it at the next start"
    )]
    Index { key: NeedleKey },
    /// The checkpoint does not fit the files.
    #[error("the index does not match the checkpoint: the server rebuilds it at the next start")]
    Checkpoint,
    /// A leftover of something that was interrupted.
    #[error(
        "the file {0} remains from an interrupted operation: the server cleans it up at the next \
         start"
    )]
    Stray(String),
}

impl Finding {
    /// One word for programs.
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
