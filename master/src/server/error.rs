//! The errors of starting a master. Each message names the cause and the remedy.

use dulse_master_raft::raft::RaftStartError;
use dulse_shared::net::port::BindError;

/// Why a master cannot start.
#[derive(Debug, thiserror::Error)]
pub enum MasterStartError {
    /// A port cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The advertised address is invalid.
    #[error("invalid advertised address {address:?}: pass --advertise with a host name")]
    Advertise {
        /// The invalid host name that was given.
        address: String,
    },
    /// `--peers` does not list this master.
    #[error(
        "this master's address {here} is not in --peers {peers}: set --ip (or --advertise) and \
         the port to match its entry"
    )]
    NotAmongPeers {
        /// The address that this master advertises.
        here: String,
        /// The value of `--peers`.
        peers: String,
    },
    /// The replicated state cannot be opened.
    #[error(transparent)]
    Raft(#[from] RaftStartError),
}

impl MasterStartError {
    /// Whether the disk is at fault, so that a later attempt may succeed with the same flags and files.
    pub const fn is_disk_failure(&self) -> bool {
        matches!(
            self,
            Self::Raft(RaftStartError::Unwritable { .. } | RaftStartError::Failed { .. })
        )
    }
}
