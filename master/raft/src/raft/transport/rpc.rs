//! The routes and JSON bodies of `/raft/...` on the cluster port.
//!
//! Each request names its sender and its recipient, because a new node can take over an address
//! without knowing its predecessor's promises. Masters of different releases exchange these
//! bodies. So a message has a type here if openraft's encoding of it differs from the released one,
//! and a test fails if an update of openraft changes any other.

use std::borrow::Cow;

use dulse_shared::net::{
    call::{Calls, Encoding},
    route::{Get, Post, Stream},
};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use crate::raft::{
    persistence::format::{SnapshotJson, Version},
    type_config::{LogId, NodeId, TypeConfig, Vote},
};

/// The route for append requests, which carry log entries or a heartbeat. Its limit has room for the
/// largest entries and their JSON overhead.
pub(in crate::raft) const APPEND: Calls<AppendCall<'static>, AppendResponseJson> =
    Calls::new("/raft/append", Encoding::Json, 48 << 20);
pub(in crate::raft) const VOTE: Rpc<VoteRequestJson, VoteResponse<TypeConfig>> =
    Rpc::new("/raft/vote");
/// The route for pre-votes, which ask how an election would end and change nothing.
pub(in crate::raft) const PRE_VOTE: Rpc<VoteRequestJson, VoteResponse<TypeConfig>> =
    Rpc::new("/raft/pre-vote");
pub(in crate::raft) const SNAPSHOT: Rpc<SnapshotRequest, SnapshotResponse<TypeConfig>> =
    Rpc::new("/raft/snapshot");
/// The route that streams all rows of the catalog.
pub(in crate::raft) const CATALOG: Get<Stream, TargetQuery> = Get::new("/raft/catalog");
/// The route by which the leader asks the receiver to take over leadership.
pub(super) const TRANSFER_LEADER: Rpc<
    TransferLeaderRequest<TypeConfig>,
    TransferLeaderResponse<TypeConfig>,
> = Rpc::new("/raft/transfer-leader");

pub(super) type Rpc<Q, A> = Post<Addressed<Q>, A>;
pub(in crate::raft) type AppendCall<'a> = Addressed<Cow<'a, AppendEntriesRequest<TypeConfig>>>;

/// Names the node that a `GET` is meant for.
#[derive(Serialize, Deserialize)]
pub(in crate::raft) struct TargetQuery {
    pub(in crate::raft) node: Option<NodeId>,
}

/// A Raft request with the node ids of its sender and recipient.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct Addressed<T> {
    pub(in crate::raft) version: Version,
    pub(in crate::raft) from: NodeId,
    pub(in crate::raft) to: NodeId,
    pub(in crate::raft) request: T,
}

/// A request to install a snapshot of the whole state, sent to a node that lacks entries which have
/// been purged.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct SnapshotRequest {
    pub(in crate::raft) vote: Vote,
    pub(in crate::raft) snapshot: SnapshotJson,
}

/// A request for a vote or a pre-vote.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) struct VoteRequestJson {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// Whether the leader of the previous term has asked the candidate to take over.
    #[serde(default)]
    leadership_transfer: bool,
}

impl From<VoteRequest<TypeConfig>> for VoteRequestJson {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, leadership_transfer: leadership_transfer_from.is_some() }
    }
}

impl VoteRequestJson {
    /// Converts the request for a voter whose vote is `current`. A term has one leader, so a voter
    /// that follows the leader of the previous term follows the one that began the transfer.
    pub(in crate::raft) fn into_request(self, current: Vote) -> VoteRequest<TypeConfig> {
        let Self { vote, last_log_id, leadership_transfer } = self;
        let is_previous = current.leader_id.term.checked_add(1) == Some(vote.leader_id.term);
        let is_authorized = leadership_transfer && current.committed && is_previous;
        VoteRequest {
            vote,
            last_log_id,
            leadership_transfer_from: is_authorized.then_some(current),
        }
    }
}

/// The response to an append request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(in crate::raft) enum AppendResponseJson {
    /// The follower has stored all entries of the request.
    Success,
    /// The follower lacks the entry that precedes those of the request.
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponseJson {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendResponseJson {
    /// Converts the response to `request`. `None` for a conflict before the first entry of the log,
    /// which no follower can have.
    pub(super) fn into_result(
        self,
        request: &AppendEntriesRequest<TypeConfig>,
    ) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            Self::Success => Ok(request.last_log_id()),
            Self::Conflict => {
                Err(AppendError::Conflict { log_id: request.prev_log_id?, hint: None })
            }
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}
