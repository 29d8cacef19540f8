//! Writes to a volume and what becomes of them.

use std::io;

use dulse_shared::id::{Cookie, NeedleKey, Ts, VolumeId};

use crate::{
    engine::{needle_data::NeedleData, volume::Refusal},
    format::{DataLen, EncodeError, NewNeedle, TOMBSTONE_LEN},
};

/// About a millisecond of a disk's time.
const LARGE_ABOVE_BYTES: u64 = 1 << 20;

/// One write, as it comes from a client.
#[derive(Clone, Debug)]
pub enum Write {
    /// A needle to store.
    Put(NewNeedle<NeedleData>),
    /// A needle to delete.
    Delete {
        key: NeedleKey,
        /// The caller's proof that it was told the fid.
        cookie: Cookie,
    },
    /// A version of a needle to delete because its time is over; whatever was written since stays.
    Expire {
        key: NeedleKey,
        cookie: Cookie,
        /// The stamp of that version.
        written: Ts,
    },
}

impl Write {
    /// Bytes that it adds to the volume, roughly.
    pub fn weight(&self) -> u64 {
        match self {
            Self::Put(needle) => needle.data.data_len(),
            Self::Delete { .. } | Self::Expire { .. } => TOMBSTONE_LEN as u64,
        }
    }

    /// Whether its data lies in a file and has to be copied first.
    pub fn is_spooled(&self) -> bool {
        matches!(self, Self::Put(needle) if needle.data.is_spooled())
    }

    /// Whether writing and syncing it takes long enough to delay others.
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

/// What a write did.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Written {
    /// The needle is stored.
    Stored,
    /// The needle is deleted; how many bytes its body took, never 0.
    Deleted { body_bytes: u64 },
}

/// Why a write did nothing, or may have done something.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// There is no such needle to delete, or no such version of it.
    #[error("needle not found: it was deleted, has expired, or never existed")]
    NotFound,
    /// The stored needle has another cookie.
    #[error("the fid's cookie does not match the stored needle")]
    CookieMismatch,
    /// The volume takes no such write; nothing was stored.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// It does not fit the format; nothing was stored.
    #[error(transparent)]
    Invalid(#[from] EncodeError),
    /// The needle that it would replace cannot be read; nothing was stored.
    #[error(
        "cannot read the existing needle from disk: {0}; try again, or run `dulse volume scrub`, \
         after which unreadable needles can be overwritten or deleted"
    )]
    Unreadable(#[source] io::Error),
    /// What was received did not survive until it was to be stored; nothing was stored.
    #[error(
        "the upload to volume {0} could not be read back intact from its temporary file; nothing \
         was stored: retry the upload and check the disk"
    )]
    Mangled(VolumeId),
    /// The disk failed, and the file is as it was before.
    #[error(
        "the write to volume {0} failed with a disk error; nothing was stored: try again and \
         check the disk"
    )]
    NotStored(VolumeId),
    /// Too much waits; nothing was stored.
    #[error(
        "the write queue of volume {0} is full: try again, or request a new fid from the master"
    )]
    Overloaded(VolumeId),
    /// The disk failed, or another copy did not answer.
    #[error(
        "the outcome of the write to volume {0} is unknown: not every replica confirmed that it \
         was stored; repeat the request, or upload to a new fid"
    )]
    Unknown(VolumeId),
}
