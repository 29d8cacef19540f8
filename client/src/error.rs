//! What can go wrong between a program and the store.
//!
//! Each message is one whole line: what failed, on what, what to do. Whether trying again may
//! help is a property of the error, so that no caller judges by status codes.

use std::io;

use dulse_shared::{
    id::Fid,
    net::{address::ParseServerAddressError, peer::PeerError},
    size::ByteSize,
    wire::Code,
};

/// What a volume server answers instead of a needle that is on another one, if it is told to.
const MOVED: u16 = 307;

/// A call that did not succeed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// A master's address cannot be read.
    #[error(transparent)]
    MasterAddress(#[from] ParseServerAddressError),
    /// The list of masters is empty.
    #[error("the list of masters is empty: specify at least one host:port")]
    NoMasters,
    /// Every master was tried, none could be talked to.
    #[error(
        "cannot reach a master at {tried} ({reason}): start one, or specify its address with \
         --master"
    )]
    NoMasterAnswers {
        /// The masters.
        tried: String,
        /// What happened at the last one.
        reason: String,
    },
    /// A server was not reached, or refused, or gave no answer of ours.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// What was under way on a server is not any more, and was not finished.
    #[error(
        "{what} was interrupted because the server restarted or the volume was removed: try again"
    )]
    Interrupted {
        /// What was under way.
        what: String,
    },
    /// No such needle.
    #[error("needle {0} not found: it was deleted, has expired, or the fid is incorrect")]
    NotFound(Fid),
    /// More was fetched than the caller wanted to hold.
    #[error("{fid} exceeds the in-memory download limit of {}: download it to a file instead", ByteSize(*limit))]
    OverLimit {
        /// The needle.
        fid: Fid,
        /// The caller's limit in bytes.
        limit: u64,
    },
    /// The bytes that arrived are not the bytes that were stored.
    #[error(
        "checksum mismatch in the transfer of {fid} (expected {stored:08x}, received \
         {arrived:08x}): try again"
    )]
    Damaged {
        /// The needle.
        fid: Fid,
        /// CRC-32C of the stored bytes.
        stored: u32,
        /// CRC-32C of those that arrived.
        arrived: u32,
    },
    /// What was to be uploaded cannot be read.
    #[error("cannot read {name}: {source}")]
    Source {
        /// What was to be uploaded.
        name: String,
        /// Why.
        source: io::Error,
    },
    /// What was fetched cannot be written.
    #[error("cannot write {name}: {source}")]
    Sink {
        /// Where to.
        name: String,
        /// Why.
        source: io::Error,
    },
}

impl ClientError {
    /// What `url` answered is not what it should be.
    pub(crate) fn unreadable(url: &str, reason: String) -> Self {
        Self::Peer(PeerError::Unreadable { url: url.to_owned(), reason })
    }

    /// Whether the same call may succeed elsewhere or a moment later.
    pub fn is_passing(&self) -> bool {
        match self {
            // The volume moved since the caller was told where it is.
            _ if self.code() == Some(Code::VolumeNotFound) => true,
            Self::Peer(PeerError::Refused { status, .. }) => *status >= 500 || *status == MOVED,
            Self::Peer(PeerError::Unreadable { .. }) => false,
            // Where a server has another secret, others may know the volume or the masters.
            Self::Peer(_) | Self::NoMasterAnswers { .. } | Self::Damaged { .. } => true,
            _ => false,
        }
    }

    /// Whether another fid may be written where this one was not.
    pub(crate) fn calls_for_another_fid(&self) -> bool {
        self.is_passing() || self.code() == Some(Code::CookieMismatch)
    }

    /// The server's stable word, if it refused with one.
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Peer(PeerError::Refused { code, .. }) => *code,
            _ => None,
        }
    }
}
