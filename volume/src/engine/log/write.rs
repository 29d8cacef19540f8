//! A write to a volume, its result and its errors.

use std::io;

use dulse_shared::{
    id::{Cookie, NeedleKey, Ts, VolumeId},
    shell::ShellCommand,
};

use crate::{
    engine::{needle_data::NeedleData, verified::Place, volume::Refusal},
    format::{DataLen, EncodeError, NewNeedle, TOMBSTONE_LEN},
};

/// The size above which a write counts as large, and gets a batch of its own. It takes about a
/// millisecond of a disk's time.
pub(super) const LARGE_ABOVE_BYTES: u64 = 1 << 20;

/// One client write.
#[derive(Clone, Debug)]
pub enum Write {
    /// A needle to store.
    Put(NewNeedle<NeedleData>),
    /// A needle to delete.
    Delete {
        key: NeedleKey,
        /// The fid's cookie, which proves that the caller knows the fid.
        cookie: Cookie,
    },
    /// Deletes one expired version of a needle. A newer version is left alone.
    Expire {
        key: NeedleKey,
        cookie: Cookie,
        /// The timestamp of the expired version.
        written: Ts,
    },
}

impl Write {
    /// The approximate number of bytes that this write appends.
    pub fn weight(&self) -> u64 {
        match self {
            Self::Put(needle) => needle.data.data_len(),
            Self::Delete { .. } | Self::Expire { .. } => TOMBSTONE_LEN as u64,
        }
    }

    /// Whether the write's data is in a spool file instead of memory.
    pub fn is_spooled(&self) -> bool {
        matches!(self, Self::Put(needle) if needle.data.is_spooled())
    }

    /// Whether this write takes long enough to delay others: it is spooled, or above 1 MiB.
    pub(super) fn is_large(&self) -> bool {
        self.is_spooled() || self.weight() > LARGE_ABOVE_BYTES
    }

    pub(super) fn cookie(&self) -> Cookie {
        match self {
            Self::Put(needle) => needle.cookie,
            Self::Delete { cookie, .. } | Self::Expire { cookie, .. } => *cookie,
        }
    }

    pub(super) fn key(&self) -> NeedleKey {
        match self {
            Self::Put(needle) => needle.key,
            Self::Delete { key, .. } | Self::Expire { key, .. } => *key,
        }
    }
}

/// What a put requires of the needle that it would replace.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PutCondition {
    /// The key has no record and no tombstone, and is above the volume's floor. Otherwise the put fails
    /// with [`WriteError::Exists`].
    Absent,
    /// The needle is still as a restore saw it. Otherwise the put fails with
    /// [`WriteError::NotFound`]. A full volume accepts such a put.
    Restore {
        /// The place of the needle's live record, or `None` if it had none.
        seen: Option<Place>,
    },
}

/// The result of a successful write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Written {
    /// The needle is stored.
    Stored,
    /// The needle is deleted. `body_bytes` is the size of its body, and never 0.
    Deleted { body_bytes: u64 },
}

/// Why a write failed. Only after [`WriteError::Unknown`] may it have taken effect.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// There is no such needle to delete, or no such version of it.
    #[error("needle not found: it was deleted, has expired, or never existed")]
    NotFound,
    /// The stored needle has a different cookie.
    #[error("the fid's cookie does not match the stored needle")]
    CookieMismatch,
    /// The put was for a new needle, and the key has a record or a tombstone, or may have had one.
    #[error("the fid has been used")]
    Exists,
    /// The volume's condition does not allow this write.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// A restored needle would leave too few offsets for deletes.
    #[error(
        "volume {0} has reached the maximum size of a volume file: run `{vacuum}`, and try again",
        vacuum = ShellCommand::new("dulse volume vacuum")
            .option("--volume", .0.to_string())
            .flag("--garbage-threshold 0")
    )]
    NoOffsets(VolumeId),
    /// The needle exceeds a limit of the file format.
    #[error(transparent)]
    Invalid(#[from] EncodeError),
    /// The existing version of the needle, which the write would replace, cannot be read.
    #[error(
        "cannot read the existing needle from disk: {0}; try again, or run `dulse volume scrub`, \
         after which unreadable needles can be overwritten or deleted"
    )]
    Unreadable(#[source] io::Error),
    /// The upload was corrupted between its receipt and the append.
    #[error(
        "the upload to volume {0} could not be read back intact from its temporary file; nothing \
         was stored: retry the upload and check the disk"
    )]
    Mangled(VolumeId),
    /// The disk write failed and was rolled back.
    #[error(
        "the write to volume {0} failed with a disk error; nothing was stored: try again, and if \
         that fails too, drain the disk and replace it"
    )]
    NotStored(VolumeId),
    /// The write queue is full.
    #[error("the write queue of volume {0} is full: try again")]
    Overloaded(VolumeId),
    /// The write may or may not have taken effect: the disk failed, or another replica did not
    /// acknowledge.
    #[error(
        "the outcome of the write to volume {0} is unknown: not every replica confirmed that it \
         was stored; repeat the request"
    )]
    Unknown(VolumeId),
}
