//! Why a master does not start. Each text names the thing and the remedy.

use dulse_shared::net::port::BindError;

use crate::raft::RaftStartError;

/// Why a master does not start.
#[derive(Debug, thiserror::Error)]
pub enum MasterStartError {
    /// A port cannot be listened on.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// The address that others are told does not work as one.
    #[error("invalid advertised address {address:?}: pass --advertise with a host name")]
    Advertise {
        /// What was passed.
        address: String,
    },
    /// The list of masters does not have this one.
    #[error(
        "this master's address {here} is not in --peers {peers}: set --ip (or --advertise) and \
         the port to match its entry"
    )]
    NotAmongPeers {
        /// What it advertises.
        here: String,
        /// The list.
        peers: String,
    },
    /// The agreed state cannot be opened.
    #[error(transparent)]
    Raft(#[from] RaftStartError),
}
