//! The errors of starting a master's Raft node, and of proposing a change.

use std::{io, path::PathBuf};

use dulse_shared::{
    disk::{DiskFailure, parent},
    net::address::ServerAddress,
    wire::{Code, Problem},
};
use openraft::errors::{ClientWriteError, ForwardToLeader, LinearizableReadError, RaftError};

use super::type_config::TypeConfig;

/// Why a master cannot start its node. The message names the path and the remedy.
#[derive(Debug, thiserror::Error)]
pub enum RaftStartError {
    /// The directory cannot be created or written.
    #[error("cannot use {path} for the master's state: {source}; {}", remedy(.source))]
    Unwritable {
        /// The path of the directory, or of the database in it.
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Another process has the database open.
    #[error("{path} is in use by another dulse master: stop it, or choose another directory")]
    InUse { path: PathBuf },
    /// The database is corrupt, or has a bad sector on a disk that otherwise works.
    #[error(
        "{path} is not a valid master database: {reason}; move it away if another program created \
         it or this master's first start was interrupted. Otherwise it is damaged: start this \
         master with --peers if there are others. If it is the only one, move the files in {} \
         aside, start it again, and run `dulse cluster recover --from` with all volume servers \
         (see docs/reference/recovery.md)",
        parent(.path).display()
    )]
    Damaged { path: PathBuf, reason: String },
    /// The database is damaged, and the master cannot rejoin its peers yet.
    #[error(
        "{path} is damaged ({reason}), and this master cannot rejoin the others yet: {obstacle}. If \
         that lasts, or if this master's first start was interrupted, see \"A damaged database\" in \
         docs/reference/masters.md"
    )]
    CannotRejoin { path: PathBuf, reason: String, obstacle: String },
    /// The file is not a master's database, or was written by a newer version.
    #[error(
        "{path} is not a valid master database: {reason}; move it away if another program created \
         it or this master's first start was interrupted, otherwise restore it from a backup"
    )]
    NotOurs { path: PathBuf, reason: String },
    /// The database was opened, but the node did not start.
    #[error("cannot start the master from {path}: {reason}")]
    Failed { path: PathBuf, reason: String },
}

fn remedy(error: &io::Error) -> &'static str {
    match DiskFailure::of(error) {
        DiskFailure::Full => "its disk is full, so free some space on it",
        DiskFailure::Unreadable => "check its disk and that disk's cable",
        _ => "make it writable for this user, or choose another directory",
    }
}

/// Why a command was not committed, or may not have been.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ProposeError {
    /// This master is not the leader. Nothing was changed.
    #[error("this master is not the leader: {}", ask(.leader))]
    NotLeader {
        /// The leader, if one is known.
        leader: Option<ServerAddress>,
    },
    /// Leadership or the quorum was lost during the proposal. The change may be committed, now or
    /// later.
    #[error("the change may or may not have been made: {reason}")]
    Unknown { reason: String },
    /// Too many changes are under way; nothing was changed.
    #[error("the leader has too many pending changes to accept another: try again")]
    Overloaded,
    /// The command is larger than a log entry may be; nothing was changed.
    #[error(
        "a change of {bytes} bytes exceeds the Raft log entry limit of {limit} bytes: split it \
         into smaller changes"
    )]
    TooLarge { bytes: usize, limit: usize },
    /// The node is stopping or has failed.
    #[error("this master is shutting down: use another master, or try again")]
    Stopped,
}

impl From<RaftError<TypeConfig, ClientWriteError<TypeConfig>>> for ProposeError {
    fn from(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> Self {
        match error {
            RaftError::APIError(ClientWriteError::ForwardToLeader(ForwardToLeader {
                leader_node,
                ..
            })) => Self::NotLeader { leader: leader_node.map(|peer| peer.address) },
            RaftError::APIError(other) => Self::Unknown { reason: other.to_string() },
            RaftError::Fatal(_) => Self::Stopped,
        }
    }
}

impl From<RaftError<TypeConfig, LinearizableReadError<TypeConfig>>> for ProposeError {
    fn from(error: RaftError<TypeConfig, LinearizableReadError<TypeConfig>>) -> Self {
        match error {
            RaftError::APIError(LinearizableReadError::ForwardToLeader(ForwardToLeader {
                leader_node,
                ..
            })) => Self::NotLeader { leader: leader_node.map(|peer| peer.address) },
            RaftError::APIError(_) => Self::NotLeader { leader: None },
            RaftError::Fatal(_) => Self::Stopped,
        }
    }
}

fn ask(leader: &Option<ServerAddress>) -> String {
    match leader {
        Some(leader) => format!("send the request to {}", leader.public()),
        None => "the cluster has no leader; try again".to_owned(),
    }
}

/// Converts the error for a command that is safe to retry. Catalog commits are not, and have their
/// own conversion.
impl From<ProposeError> for Problem {
    fn from(error: ProposeError) -> Self {
        let code = match error {
            ProposeError::NotLeader { .. } | ProposeError::Unknown { .. } => Code::NoLeader,
            ProposeError::Overloaded => Code::Overloaded,
            ProposeError::TooLarge { .. } => Code::Internal,
            ProposeError::Stopped => Code::NotReady,
        };
        Self::new(code, error.to_string())
    }
}
