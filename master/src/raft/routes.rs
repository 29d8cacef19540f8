//! The routes under `/raft/` on the cluster port, by which the other masters reach this node.
//!
//! A handler decodes, checks that the caller means this very node, and asks the core; it decides
//! nothing. Bodies are bounded before they are read.

use axum::{
    Json, Router,
    body::{Body, Bytes},
    extract::{DefaultBodyLimit, State},
    routing::{get, post},
};
use dulse_shared::wire::{Code, Problem};
use openraft::{
    alias,
    errors::{Fatal, RaftError},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use serde::de::DeserializeOwned;

use super::{
    format::{FormatError, Version, decode},
    hello::{HELLO, Introduction, JOIN, JoinRequest, Joined},
    node::Raft,
    rpc::{self, Addressed, SnapshotRequest},
    type_config::{NodeId, TypeConfig, Vote},
};
use crate::cluster_state::ClusterState;

/// Votes and the like: a few hundred bytes.
const MAX_SMALL_BYTES: usize = 64 << 10;
/// Entries: as many as are sent at once, each as large as it may be, and what JSON adds.
const MAX_APPEND_BYTES: usize = 48 << 20;
/// A snapshot: about half a million volumes. It is decoded in memory.
const MAX_SNAPSHOT_BYTES: usize = 256 << 20;

/// More elections than a master that was away can have missed.
const MAX_LEAP: u64 = 1 << 32;

type Answer<T> = Result<Json<T>, Problem>;

/// The routes of a node.
pub(super) fn routes(raft: Raft) -> Router {
    Router::new()
        .route(rpc::VOTE, post(vote))
        .route(rpc::PRE_VOTE, post(pre_vote))
        .route(rpc::TRANSFER_LEADER, post(transfer_leader))
        .route(HELLO, post(hello))
        .route(JOIN, post(join))
        .route(rpc::CATALOG, get(catalog))
        .layer(DefaultBodyLimit::max(MAX_SMALL_BYTES))
        .route(rpc::APPEND, post(append).layer(DefaultBodyLimit::max(MAX_APPEND_BYTES)))
        .route(rpc::SNAPSHOT, post(snapshot).layer(DefaultBodyLimit::max(MAX_SNAPSHOT_BYTES)))
        .with_state(raft)
}

/// The request in `body`, if it is for this node.
fn request<T: DeserializeOwned>(raft: &Raft, body: &Bytes) -> Result<T, Problem> {
    let addressed: Addressed<T> = decode("the request", body).map_err(unreadable)?;
    let id = raft.status.id;
    if addressed.to == id {
        return Ok(addressed.request);
    }
    let message = format!(
        "this master is node {id}, not {} as {} believes: a master that lost its directory comes back \
         as another node",
        addressed.to, addressed.from
    );
    Err(Problem::new(Code::OtherCluster, message))
}

/// Terms rise by one an election. After the highest there is none: nobody could lead ever again.
fn check_term(raft: &Raft, vote: &Vote) -> Result<(), Problem> {
    let (term, known) = (vote.leader_id.term, raft.status.leadership().term);
    if term <= known.saturating_add(MAX_LEAP) {
        return Ok(());
    }
    let message =
        format!("term {term} is far beyond {known}, the last one here: no master says so");
    Err(Problem::new(Code::BadRequest, message))
}

async fn append(
    State(raft): State<Raft>,
    body: Bytes,
) -> Answer<AppendEntriesResponse<TypeConfig>> {
    let entries: AppendEntriesRequest<TypeConfig> = request(&raft, &body)?;
    check_term(&raft, &entries.vote)?;
    let answer = raft.core.append_entries(entries).await.map_err(stopped)?;
    if !matches!(answer, AppendEntriesResponse::HigherVote(_)) {
        raft.status.hear_leader();
    }
    Ok(Json(answer))
}

async fn vote(State(raft): State<Raft>, body: Bytes) -> Answer<VoteResponse<TypeConfig>> {
    let asked: VoteRequest<TypeConfig> = request(&raft, &body)?;
    check_term(&raft, &asked.vote)?;
    raft.core.vote(asked).await.map(Json).map_err(stopped)
}

async fn pre_vote(State(raft): State<Raft>, body: Bytes) -> Answer<VoteResponse<TypeConfig>> {
    raft.core.pre_vote(request(&raft, &body)?).await.map(Json).map_err(stopped)
}

async fn snapshot(State(raft): State<Raft>, body: Bytes) -> Answer<SnapshotResponse<TypeConfig>> {
    let SnapshotRequest { vote, snapshot } = request(&raft, &body)?;
    check_term(&raft, &vote)?;
    let (meta, snapshot) = snapshot.into_parts().map_err(unreadable)?;
    if snapshot.catalog > raft.catalog.applied() {
        receive_catalog(&raft, vote.leader_id.voted_for).await?;
    }
    let snapshot = alias::SnapshotOf::<TypeConfig, ClusterState> { meta, snapshot };
    raft.core.install_full_snapshot(vote, snapshot).await.map(Json).map_err(fatal)
}

async fn catalog(State(raft): State<Raft>) -> Body {
    raft.catalog.send(dulse_shared::wire::FeatureLevel::INITIAL)
}

/// Takes the rows that the leader has. That may take longer than it waits for an answer: then it sends its
/// snapshot again, and finds them here.
async fn receive_catalog(raft: &Raft, leader: NodeId) -> Result<(), Problem> {
    let not_ready = |text: String| Problem::new(Code::NotReady, text);
    let Ok(receiving) = raft.receiving.clone().try_lock_owned() else {
        return Err(not_ready("the catalog is on its way here".to_owned()));
    };
    let address = raft.status.address_of(leader);
    let address = address.ok_or_else(|| not_ready(format!("where is {leader}?")))?;
    let (client, catalog) = (raft.peers.client.clone(), raft.catalog.clone());
    let received = raft.runtime().spawn(async move {
        let _receiving = receiving;
        let sent = client.download(&address.cluster(), rpc::CATALOG).await;
        catalog.receive(sent.map_err(std::io::Error::other)?).await
    });
    let received = received.await.map_err(std::io::Error::from).flatten();
    received.map_err(|error| not_ready(format!("the catalog did not come whole: {error}")))
}

async fn transfer_leader(
    State(raft): State<Raft>,
    body: Bytes,
) -> Answer<TransferLeaderResponse<TypeConfig>> {
    raft.core.handle_transfer_leader(request(&raft, &body)?).await.map(Json).map_err(fatal)
}

/// For whoever is here: that is what is asked.
async fn hello(State(raft): State<Raft>, body: Bytes) -> Result<Json<Introduction>, Problem> {
    let other: Introduction = decode("an introduction", &body).map_err(unreadable)?;
    raft.peers.learn(&other);
    Ok(Json(raft.peers.introduction().await?))
}

async fn join(State(raft): State<Raft>, body: Bytes) -> Result<Json<Joined>, Problem> {
    let request: JoinRequest = decode("a request to join", &body).map_err(unreadable)?;
    raft.members.replace(request.node, &request.address.address).await?;
    Ok(Json(Joined { version: Version }))
}

fn unreadable(error: FormatError) -> Problem {
    Problem::new(Code::BadRequest, error.to_string())
}

fn stopped(error: RaftError<TypeConfig>) -> Problem {
    fatal(error.unwrap_fatal())
}

fn fatal(error: Fatal<TypeConfig>) -> Problem {
    let message = format!("this master is stopping: {error}");
    Problem::new(Code::NotReady, message)
}
