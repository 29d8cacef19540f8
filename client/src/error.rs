//! The error type of the client.
//!
//! Each message is one line that says what failed and what to do. The error itself knows whether it
//! is retryable, so that callers need not interpret status codes.

use std::io;

use dulse_shared::{
    id::Fid,
    net::{
        address::ParseServerAddressError,
        peer::{CallError, PeerError},
    },
    size::ByteSize,
    wire::Code,
};

/// The HTTP status with which a volume server, if so configured, redirects requests for volumes
/// that it does not hold.
const MOVED: u16 = 307;

/// The error of a client operation.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// A master's address is invalid.
    #[error(transparent)]
    MasterAddress(#[from] ParseServerAddressError),
    /// The list of masters is empty.
    #[error("the list of masters is empty: specify at least one host:port")]
    NoMasters,
    /// No master is reachable.
    #[error(
        "cannot reach a master at {tried} ({reason}): start one, or specify its address with \
         --master"
    )]
    NoMasterAnswers {
        /// The addresses that were tried.
        tried: String,
        /// The last error.
        reason: String,
    },
    /// A server was unreachable, returned an error, or sent an invalid response.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// An operation on a server ended before it was complete.
    #[error(
        "{what} was interrupted because the server restarted or the volume was removed: try again"
    )]
    Interrupted {
        /// A description of the operation.
        what: String,
    },
    /// The needle does not exist.
    #[error("needle {0} not found: it was deleted, has expired, or the fid is incorrect")]
    NotFound(Fid),
    /// The download exceeds the caller's size limit.
    #[error("{fid} exceeds the in-memory download limit of {}: download it to a file instead", ByteSize(*limit))]
    OverLimit {
        /// The fid of the download.
        fid: Fid,
        /// The caller's limit in bytes.
        limit: u64,
    },
    /// A checksum mismatch: the data was corrupted in transit.
    #[error(
        "checksum mismatch in the transfer of {fid} (expected {stored:08x}, received \
         {arrived:08x}): try again"
    )]
    Damaged {
        /// The fid of the needle that was transferred.
        fid: Fid,
        /// The CRC-32C at the sender.
        stored: u32,
        /// The CRC-32C at the receiver.
        arrived: u32,
    },
    /// A request cannot be carried out as it is.
    #[error("{0}")]
    Invalid(String),
    /// A listing or a search has not seen everything.
    #[error("{consequence}: {}", causes.join("; "))]
    Incomplete {
        /// What follows for the caller.
        consequence: &'static str,
        /// What could not be seen, and why.
        causes: Vec<String>,
    },
    /// The files of an undelete do not all fit on a server.
    #[error(
        "{0} has too little space for all these files, so nothing was restored: free space on its disk. \
         --incomplete restores those that fit, but a vacuum may then drop the others"
    )]
    NoSpace(String),
    /// An erase would purge these entries of the trash, which may be the last copy of files that nobody
    /// has deleted one by one.
    #[error("the trash has deleted volumes or torn tails, so nothing was erased: {}", .0.join(", "))]
    Unconfirmed(Vec<String>),
    /// The source of an upload cannot be read.
    #[error("cannot read {name}: {source}")]
    Source {
        /// The name of the source.
        name: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The output cannot be written.
    #[error("cannot write {name}: {source}")]
    Sink {
        /// The name of the destination.
        name: String,
        /// The underlying error.
        source: io::Error,
    },
}

/// The category of a [`ClientError`], which says what a program can do about it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The file or its volume does not exist.
    NotFound,
    /// An address, an option, a range or a size is not acceptable. Correct it.
    InvalidInput,
    /// The cluster refuses the client's credentials, or the operation.
    PermissionDenied,
    /// A server is unreachable, or cannot serve the request now. Try again later.
    Unavailable,
    /// A server did not respond in time. A write may have taken effect.
    TimedOut,
    /// The volume or its disk is full.
    StorageFull,
    /// Data does not match its checksum, on a server or after the transfer.
    Corrupt,
    /// The local source or destination failed.
    Io,
    /// Any other error.
    Other,
}

impl ClientError {
    /// The error's category.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotFound(_) => ErrorKind::NotFound,
            Self::MasterAddress(_)
            | Self::NoMasters
            | Self::OverLimit { .. }
            | Self::Invalid(_)
            | Self::Unconfirmed(_) => ErrorKind::InvalidInput,
            Self::NoMasterAnswers { .. } | Self::Interrupted { .. } | Self::Incomplete { .. } => {
                ErrorKind::Unavailable
            }
            Self::NoSpace(_) => ErrorKind::StorageFull,
            Self::Damaged { .. } => ErrorKind::Corrupt,
            Self::Source { .. } | Self::Sink { .. } => ErrorKind::Io,
            Self::Peer(PeerError::Unreachable { source, .. }) => match source {
                CallError::Request(_) => ErrorKind::InvalidInput,
                CallError::Slow(_) => ErrorKind::TimedOut,
                _ => ErrorKind::Unavailable,
            },
            Self::Peer(PeerError::Distrust { .. }) => ErrorKind::PermissionDenied,
            Self::Peer(PeerError::Unreadable { .. }) => ErrorKind::Other,
            Self::Peer(PeerError::Refused { status, code, .. }) => match (status, code) {
                (_, Some(Code::Corrupt)) => ErrorKind::Corrupt,
                (_, Some(Code::NotFound | Code::VolumeNotFound)) => ErrorKind::NotFound,
                (400 | 413 | 416, _) => ErrorKind::InvalidInput,
                (401 | 403, _) => ErrorKind::PermissionDenied,
                (408 | 504, _) => ErrorKind::TimedOut,
                (502 | 503, _) => ErrorKind::Unavailable,
                (507, _) => ErrorKind::StorageFull,
                _ => ErrorKind::Other,
            },
        }
    }

    /// Creates the error for an invalid response from `url`.
    pub(crate) fn unreadable(url: &str, reason: String) -> Self {
        Self::Peer(PeerError::Unreadable { url: url.to_owned(), reason })
    }

    /// Whether the error is transient: a retry, later or on another server, may succeed.
    pub fn is_passing(&self) -> bool {
        match self {
            // The volume has moved since the lookup.
            _ if self.code() == Some(Code::VolumeNotFound) => true,
            Self::Peer(PeerError::Refused { status, .. }) => *status >= 500 || *status == MOVED,
            Self::Peer(PeerError::Unreadable { .. }) => false,
            // A mismatch of the cluster secret counts as transient, because another server may have
            // the right secret.
            Self::Peer(_) | Self::NoMasterAnswers { .. } | Self::Damaged { .. } => true,
            _ => false,
        }
    }

    /// Whether a write that has failed this way may have taken effect.
    pub(crate) fn has_unknown_outcome(&self) -> bool {
        match self {
            Self::Peer(PeerError::Unreachable { source, .. }) => !source.is_connect(),
            error => error.code() == Some(Code::WriteUnknown),
        }
    }

    /// Whether an upload that has failed this way may have stored a needle. A proxy's error has no code.
    pub(crate) fn may_have_written(&self) -> bool {
        self.has_unknown_outcome()
            || matches!(
                self,
                Self::Damaged { .. }
                    | Self::Peer(
                        PeerError::Unreadable { .. }
                            | PeerError::Refused { status: 500.., code: None, .. }
                    )
            )
    }

    /// The error of a temporary file.
    pub(crate) fn of_scratch(source: io::Error) -> Self {
        Self::Sink {
            name: format!("a temporary file in {}", std::env::temp_dir().display()),
            source,
        }
    }

    /// Whether to retry the upload with a new fid.
    pub(crate) fn needs_new_fid(&self) -> bool {
        self.is_passing() || self.code() == Some(Code::CookieMismatch)
    }

    /// The server's error code, if it returned one.
    pub fn code(&self) -> Option<Code> {
        match self {
            Self::Peer(PeerError::Refused { code, .. }) => *code,
            _ => None,
        }
    }
}
