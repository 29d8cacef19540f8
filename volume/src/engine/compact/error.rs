//! The errors of a compaction.

use std::io;

use dulse_shared::id::NeedleKey;

use crate::{
    disk::NoSpace,
    engine::{log::WriteError, volume::Refusal},
};

/// Why a compaction failed. The volume is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum CompactionError {
    /// Another compaction of the volume is running.
    #[error("a vacuum of this volume is already running")]
    Busy,
    /// The volume does not accept deletes in its current condition, so it cannot be compacted
    /// either.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The new file would not fit beside the old one.
    #[error(
        "the vacuum needs {needed} bytes of free space, but {free} are available to it: free disk \
         space or add a disk"
    )]
    NoRoom {
        /// The bytes needed for the live needles and their index.
        needed: u64,
        free: u64,
    },
    /// The deleted files could not be saved, and the compaction can wait.
    #[error("the vacuum is postponed, because the volume's deleted files cannot be saved: {0}")]
    Postponed(String),
    /// The compaction was cancelled.
    #[error("the vacuum was cancelled before it finished")]
    Stopped,
    /// A needle's record is corrupt or unreadable.
    #[error(
        "cannot copy needle {key} at offset {offset}: {reason}; retry the vacuum once another \
         replica has repaired it; if `dulse status` says that it has no intact copy, find its fid \
         with `dulse volume scrub`, and upload it again or delete it"
    )]
    Damaged { key: NeedleKey, offset: u64, reason: String },
    /// Expired needles could not be deleted.
    #[error("cannot delete expired needles: {0}")]
    Expire(#[source] WriteError),
    /// The new file does not match what was copied.
    #[error("the compacted file does not match the data written to it: check the disk for errors")]
    Differs,
    /// The compaction never caught up with incoming writes.
    #[error("the vacuum cannot keep up with incoming writes: try again under lower load")]
    Outrun,
    /// An I/O error.
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<NoSpace> for CompactionError {
    fn from(error: NoSpace) -> Self {
        Self::Io(error.into())
    }
}
