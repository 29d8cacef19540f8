//! Sends Raft's requests to the other masters.
//!
//! Appends are framed calls, and the others are HTTP requests. An append's deadline grows with its size. Failures
//! are classified as Raft needs them: unreachable, which makes it back off, timed out, or broken.

use std::{borrow::Cow, future::Future, time::Duration};

use dulse_shared::{
    net::{
        address::ServerAddress,
        call::CallClient,
        peer::{PeerClient, PeerError},
    },
    wire::Code,
};
use futures_util::{Stream, StreamExt, future::BoxFuture, stream::BoxStream};
use openraft::{
    OptionalSend, RPCTypes, RaftNetworkFactory, RaftNetworkV2, alias,
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, stream_append_sequential},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    address_book::AddressBook,
    commit_index::defer_commit_index,
    rpc::{self, Addressed, AppendCall, AppendResponseJson, Rpc, SnapshotRequest, VoteRequestJson},
};
use crate::{
    cluster_state::desired::ReplicatedState,
    raft::{
        election::{timing::Timing, vote_hold::MAX_HOLD},
        persistence::{
            format::{SnapshotJson, Version},
            log_store::entry_bytes,
            retention::LogRetention,
        },
        type_config::{NodeId, Peer, TypeConfig, Vote},
    },
};

type RpcError = RPCError<TypeConfig>;
type Snapshot = alias::SnapshotOf<TypeConfig, ReplicatedState>;

/// The pause between offers of a snapshot to a follower that is still receiving the catalog.
const OFFER_PAUSE: Duration = Duration::from_millis(200);

/// The factory for one node's connections to the other masters.
#[derive(Clone)]
pub(in crate::raft) struct Network {
    pub(in crate::raft) from: NodeId,
    pub(in crate::raft) client: PeerClient,
    pub(in crate::raft) address_book: AddressBook,
    pub(in crate::raft) timing: Timing,
    pub(in crate::raft) retention: LogRetention,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: NodeId, node: &Peer) -> Self::Network {
        let appends = CallClient::new(self.client.clone(), rpc::APPEND);
        Connection {
            network: self.clone(),
            to: target,
            member_address: node.address.clone(),
            appends,
        }
    }
}

/// A Raft connection from this node to one other master.
pub(in crate::raft) struct Connection {
    network: Network,
    to: NodeId,
    /// The peer's address in the committed membership, used unless it has announced a newer one.
    member_address: ServerAddress,
    /// The client for append requests. Heartbeats have a `Connection` of their own, so they never
    /// wait behind entries.
    appends: CallClient<AppendCall<'static>, AppendResponseJson>,
}

impl Connection {
    async fn call<Q: Serialize + Sync, A: DeserializeOwned>(
        &self,
        route: Rpc<Q, A>,
        kind: RPCTypes,
        request: Q,
        limit: Duration,
    ) -> Result<A, RpcError> {
        let request = self.addressed(request);
        let response = self.network.client.post(&self.address(), route, &request, limit).await;
        response.map_err(|error| self.classify(error, kind, limit))
    }

    /// Sends an append request as a framed call. The bodies are JSON, the only encoding that log
    /// entries have.
    async fn append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        limit: Duration,
    ) -> Result<AppendResult<TypeConfig>, PeerError> {
        let address = self.address();
        let call = self.addressed(Cow::Borrowed(request));
        let response = self.appends.call(&address, &call, limit).await?;
        response.into_result(request).ok_or_else(|| PeerError::Unreadable {
            url: address,
            reason: "it reports an impossible conflict".to_owned(),
        })
    }

    /// Turns a follower's later vote for this leader into one for the follower. A leader that runs on
    /// an older copy of its directory can meet such a vote. openraft would adopt it without stepping
    /// down, and remain a leader that nobody follows.
    fn disown(&self, vote: &mut Vote) {
        if !vote.committed && vote.leader_id.voted_for == self.network.from {
            vote.leader_id.voted_for = self.to;
        }
    }

    fn address(&self) -> String {
        let address = self.network.address_book.address(self.to);
        address.as_ref().unwrap_or(&self.member_address).cluster()
    }

    fn addressed<T>(&self, request: T) -> Addressed<T> {
        Addressed { version: Version, from: self.network.from, to: self.to, request }
    }

    /// Offers a snapshot repeatedly until the follower has the matching catalog, and meanwhile
    /// keeps the log after the snapshot from being purged.
    async fn offer(
        &self,
        request: SnapshotRequest,
        limit: Duration,
    ) -> Result<SnapshotResponse<TypeConfig>, RpcError> {
        let request = self.addressed(request);
        loop {
            match self.network.client.post(&self.address(), rpc::SNAPSHOT, &request, limit).await {
                Err(PeerError::Refused { code: Some(Code::NotReady), .. }) => {
                    self.network.retention.hold()
                }
                Err(error) => return Err(self.classify(error, RPCTypes::InstallSnapshot, limit)),
                Ok(response) => return Ok(response),
            }
            tokio::time::sleep(OFFER_PAUSE).await;
        }
    }

    fn classify(&self, error: PeerError, action: RPCTypes, timeout: Duration) -> RpcError {
        // Log authentication failures, because retries will not fix them.
        if matches!(
            error,
            PeerError::Distrust { .. } | PeerError::Refused { code: Some(Code::Forbidden), .. }
        ) {
            tracing::warn!("another master rejected a Raft request: {error}");
        }
        match &error {
            PeerError::Unreachable { source, .. } if source.is_timeout() => {
                RPCError::Timeout(Timeout {
                    action,
                    id: self.network.from,
                    target: self.to,
                    timeout,
                })
            }
            PeerError::Unreachable { source, .. } if !source.is_connect() => {
                RPCError::Network(NetworkError::new(&error))
            }
            PeerError::Unreadable { .. } => RPCError::Network(NetworkError::new(&error)),
            // A peer that refuses is stopping, or is another node than expected.
            _ => RPCError::Unreachable(Unreachable::new(&error)),
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Connection {
    type SnapshotData = ReplicatedState;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RpcError> {
        let limit = self.network.timing.append_limit(rpc.entries.iter().map(entry_bytes).sum());
        let mut response = self.append(&rpc, limit).await;
        if let Ok(Err(AppendError::HigherVote(vote))) = &mut response {
            self.disown(vote);
        }
        response.map_err(|error| self.classify(error, RPCTypes::AppendEntries, limit))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<TypeConfig>, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        stream_append_sequential(self, defer_commit_index(requests.boxed()), option)
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        // A vote waits for the voter's disk. openraft counts it even after its own deadline.
        let limit = option.hard_ttl().max(MAX_HOLD);
        self.call(rpc::VOTE, RPCTypes::Vote, VoteRequestJson::from(rpc), limit).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RpcError> {
        self.call(rpc::PRE_VOTE, RPCTypes::Vote, VoteRequestJson::from(rpc), option.soft_ttl())
            .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let snapshot = SnapshotJson::new(&snapshot.meta, snapshot.snapshot);
        let request = SnapshotRequest { vote, snapshot };
        let mut response = tokio::select! {
            response = self.offer(request, option.soft_ttl()) => response?,
            closed = cancel => return Err(closed.into()),
        };
        self.disown(&mut response.vote);
        Ok(response)
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RpcError> {
        self.call(rpc::TRANSFER_LEADER, RPCTypes::TransferLeader, req, option.soft_ttl()).await
    }
}
