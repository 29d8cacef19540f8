//! The request and the response of an action, in JSON.

use std::{collections::BTreeMap, fmt};

use dulse_shared::{
    duration::in_words,
    id::{Fid, ServerId, VolumeId},
    wire::{CopiesChanged, ErasureCode},
};
use serde::{Deserialize, Serialize};

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ActionRequest {
    pub(crate) step: Step,
    pub(crate) action: Action,
    /// The data loss that the administrator accepts, copied from the preview's `loss`. Used by the
    /// start step.
    pub(super) accepted_loss: Option<String>,
    /// The ticket that the start step returned. Used by the progress step.
    pub(super) ticket: Option<Ticket>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Step {
    Preview,
    Start,
    Progress,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Action {
    Drain {
        server: String,
    },
    CancelDrain {
        server: String,
    },
    Maintenance {
        server: String,
        secs: u64,
    },
    Forget {
        server: String,
    },
    /// Balances the volume servers. The braces are needed for serde to reject unknown fields.
    Balance {},
    Vacuum {
        volume: Option<VolumeId>,
        garbage_threshold: f64,
    },
    Scrub {
        volume: Option<VolumeId>,
    },
    Encode {
        volume: VolumeId,
        code: Option<ErasureCode>,
    },
    /// Deletes a file.
    Delete {
        fid: Fid,
    },
    /// Brings a deleted file back.
    Undelete {
        fid: Fid,
    },
}

impl Action {
    /// Whether the action concerns the cluster. Otherwise it concerns a file, which any master can
    /// reach, and which the server's own user may change without signing in.
    pub(crate) fn concerns_cluster(&self) -> bool {
        !matches!(self, Self::Delete { .. } | Self::Undelete { .. })
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Drain { server } => write!(f, "drain {server}"),
            Self::CancelDrain { server } => write!(f, "cancel the drain of {server}"),
            Self::Maintenance { server, secs } => {
                write!(f, "maintenance of {server} for {}", in_words(*secs))
            }
            Self::Forget { server } => write!(f, "forget {server}"),
            Self::Balance {} => f.write_str("balance the volume servers"),
            Self::Vacuum { volume: Some(id), .. } => write!(f, "vacuum volume {id}"),
            Self::Vacuum { volume: None, .. } => f.write_str("vacuum all volumes"),
            Self::Scrub { volume: Some(id) } => write!(f, "scrub volume {id}"),
            Self::Scrub { volume: None } => f.write_str("scrub all volumes"),
            Self::Encode { volume, .. } => write!(f, "encode volume {volume}"),
            // Events are public, and a fid is as good as a link.
            Self::Delete { fid } => write!(f, "delete a file of volume {}", fid.volume),
            Self::Undelete { fid } => write!(f, "undelete a file of volume {}", fid.volume),
        }
    }
}

/// A description of the work that an action started, which the client sends back to ask for its
/// progress.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Ticket {
    pub(super) jobs: Vec<ServerJobs>,
    /// One message for each server that got no jobs, with the reason.
    pub(super) skipped: Vec<String>,
    pub(super) code: Option<ErasureCode>,
}

/// The scrub or vacuum jobs that an action started on one server.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ServerJobs {
    pub(super) server: ServerId,
    /// The server's incarnation, as text because JavaScript would round the number.
    pub(super) run: String,
    /// The number of jobs that each volume had completed before the action started.
    pub(super) completed: BTreeMap<VolumeId, u64>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    Preview,
    Running,
    Done,
    Failed,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ActionOutcome {
    pub(super) state: State,
    pub(super) message: String,
    /// The amount of remaining work. The unit depends on the action: bytes, volumes or replicas.
    pub(super) left: u64,
    /// The data that the action would destroy.
    pub(super) loss: Option<String>,
    pub(super) ticket: Option<Ticket>,
}

impl ActionOutcome {
    pub(super) fn new(state: State, message: String) -> Self {
        Self { state, message, left: 0, loss: None, ticket: None }
    }

    pub(super) fn running(message: String, left: u64) -> Self {
        Self { left, ..Self::new(State::Running, message) }
    }
}

impl From<CopiesChanged> for ActionOutcome {
    fn from(CopiesChanged { done, left, is_asked }: CopiesChanged) -> Self {
        match left {
            _ if is_asked => Self::new(State::Failed, format!("nothing was changed: {done}")),
            0 => Self::new(State::Done, done),
            _ => Self::running(done, left as u64),
        }
    }
}
