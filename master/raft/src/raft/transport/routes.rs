//! The routes under `/raft/` on the cluster port, by which the other masters reach this node.
//!
//! A handler decodes the request, checks that it is addressed to this node, and passes it to the
//! core. Bodies are bounded before they are read.

use std::sync::Arc;

use axum::{
    Json, Router,
    body::Body,
    extract::{DefaultBodyLimit, Query, Request, State},
    middleware::{self, Next},
    response::Response,
    routing::get,
};
use dulse_shared::{
    net::{
        call::serve_calls, feature_level::caller_level, json_request::JsonRequest,
        route::TypedRouter, tasks::Tasks,
    },
    wire::{Code, Problem},
};
use futures_util::{FutureExt, StreamExt};
use openraft::{
    alias,
    async_runtime::watch::WatchReceiver,
    errors::{Fatal, RaftError},
    raft::{
        AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};

use super::rpc::{
    self, Addressed, AppendCall, AppendResponseJson, SnapshotRequest, TargetQuery, VoteRequestJson,
};
use crate::{
    cluster_state::desired::ReplicatedState,
    raft::{
        members::{
            hello::{HELLO, Introduction, JOIN, JoinRequest, Joined},
            joining,
        },
        monitor::{self, MasterHealthReport},
        node::Raft,
        persistence::{
            format::{FormatError, Version},
            resync,
        },
        recovery::{damaged_files, divergence, sole_voter, stray, timeline},
        type_config::{TypeConfig, Vote},
    },
};

/// The maximum body size of votes and similar requests, which normally take a few hundred bytes.
const MAX_SMALL_BYTES: usize = 64 << 10;
/// The maximum body size of a snapshot, which is decoded in memory. It is enough for about half a
/// million volumes.
const MAX_SNAPSHOT_BYTES: usize = 256 << 20;

/// The furthest that a request's term may be ahead of the current one: more elections than an
/// absent master can have missed.
const MAX_LEAP: u64 = 1 << 32;

type RaftRequest<T> = JsonRequest<Addressed<T>>;
type JsonResult<T> = Result<Json<T>, Problem>;

pub(in crate::raft) fn routes(raft: Raft, tasks: Tasks) -> Router {
    let appends =
        get(move |State(raft), request| async move { append_calls(raft, request, &tasks) });
    Router::new()
        .post(rpc::VOTE, vote)
        .post(rpc::PRE_VOTE, pre_vote)
        .post(rpc::TRANSFER_LEADER, transfer_leader)
        .post(JOIN, join)
        .get(rpc::CATALOG, catalog)
        .get(monitor::CATALOG_REPORT, catalog_report)
        .layer(DefaultBodyLimit::max(MAX_SMALL_BYTES))
        .route(rpc::APPEND.path, appends)
        .merge(
            Router::new()
                .post(rpc::SNAPSHOT, snapshot)
                .layer(DefaultBodyLimit::max(MAX_SNAPSHOT_BYTES)),
        )
        .route_layer(middleware::from_fn_with_state(raft.clone(), refuse_outdated))
        // This route stays open to a master of too old a version, so that it goes on to request a
        // join and logs the refusal.
        .merge(Router::new().post(HELLO, hello).layer(DefaultBodyLimit::max(MAX_SMALL_BYTES)))
        .with_state(raft)
}

async fn refuse_outdated(
    State(raft): State<Raft>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    raft.applied.feature_level().admit("this master", caller_level(request.headers()))?;
    Ok(next.run(request).await)
}

/// Unwraps a Raft request. Fails if it is addressed to another node, or if this node does not take
/// requests now.
fn request<T>(raft: &Raft, addressed: Addressed<T>) -> Result<T, Problem> {
    let request = addressed_here(raft, addressed)?;
    require_participation(raft).map(|()| request)
}

fn addressed_here<T>(raft: &Raft, addressed: Addressed<T>) -> Result<T, Problem> {
    let id = raft.status.id;
    if addressed.to == id {
        return Ok(addressed.request);
    }
    let message = format!(
        "this master is node {id}, but the Raft request is addressed to node {} (from {}): a \
         master gets a new node ID when it loses its data directory",
        addressed.to, addressed.from
    );
    Err(Problem::new(Code::OtherCluster, message))
}

fn require_participation(raft: &Raft) -> Result<(), Problem> {
    if raft.status.is_sole_voter() {
        let message = "this master is the only voter of its cluster, and follows no other";
        return Err(Problem::new(Code::Conflict, message));
    }
    if raft.status.is_sidelined() {
        // Not `NotReady`, for which a leader would keep its log and offer a snapshot again and again.
        return Err(Problem::new(Code::Overloaded, "this master's disk is full or stalled"));
    }
    Ok(())
}

/// Fails if a vote's term is implausibly far ahead. Terms rise by one per election, and after the
/// highest term no leader could ever be elected.
fn check_term(raft: &Raft, vote: &Vote) -> Result<(), Problem> {
    let term = vote.leader_id.term;
    let known = raft.status.leadership().term;
    if term <= known.saturating_add(MAX_LEAP) {
        return Ok(());
    }
    let message =
        format!("invalid Raft request: term {term} is too far ahead of the current term {known}");
    Err(Problem::new(Code::BadRequest, message))
}

fn append_calls(raft: Raft, request: Request, tasks: &Tasks) -> Response {
    let handler = move |body| {
        let raft = raft.clone();
        rpc::APPEND.respond(body, |call| append(raft, call)).boxed()
    };
    serve_calls(request, rpc::APPEND.max_request_bytes, tasks, Arc::new(handler))
}

pub(in crate::raft) async fn append(
    raft: Raft,
    call: AppendCall<'static>,
) -> Result<AppendResponseJson, Problem> {
    let entries = addressed_here(&raft, call)?.into_owned();
    check_term(&raft, &entries.vote)?;
    let status = &raft.status;
    let is_full = status.full_disk.is_full();
    let needs_no_disk = !is_full && !status.is_sole_voter() && is_stored(&raft, &entries);
    if !needs_no_disk {
        if is_full || status.is_blocked() {
            status.hear_refused_leader(entries.vote.leader_id);
        }
        require_participation(&raft)?;
    }
    let named = entries.entries.iter().map(|entry| entry.log_id).chain(entries.prev_log_id);
    divergence::check(&raft, &entries.vote, named.chain(entries.leader_commit))?;
    let response = raft.core.append_entries(entries).await.map_err(stopped)?.into();
    if !matches!(response, AppendResponseJson::HigherVote(_)) {
        raft.status.hear_leader();
    }
    Ok(response)
}

/// Whether a request is a heartbeat whose vote and log position are already durable on this node.
/// The position must be from the leader's own term, so that any later position on the disk implies
/// it.
fn is_stored(raft: &Raft, request: &AppendEntriesRequest<TypeConfig>) -> bool {
    let AppendEntriesRequest { vote, prev_log_id, entries, .. } = request;
    entries.is_empty()
        && prev_log_id.is_some_and(|log_id| *log_id.leader_id == vote.leader_id.term)
        && raft
            .core
            .watch_log_progress()
            .get()
            .is_some_and(|flushed| flushed.vote == *vote && flushed.last_log_id >= *prev_log_id)
}

fn vote_request(
    raft: &Raft,
    body: Addressed<VoteRequestJson>,
) -> Result<VoteRequest<TypeConfig>, Problem> {
    let asked = request(raft, body)?;
    Ok(asked.into_request(raft.status.metrics.borrow_watched().vote))
}

async fn vote(
    State(raft): State<Raft>,
    JsonRequest(body): RaftRequest<VoteRequestJson>,
) -> JsonResult<VoteResponse<TypeConfig>> {
    let asked = vote_request(&raft, body)?;
    check_term(&raft, &asked.vote)?;
    raft.core.vote(asked).await.map(Json).map_err(stopped)
}

async fn pre_vote(
    State(raft): State<Raft>,
    JsonRequest(body): RaftRequest<VoteRequestJson>,
) -> JsonResult<VoteResponse<TypeConfig>> {
    let asked = vote_request(&raft, body)?;
    if raft.log.vote_hold.candidate().is_some_and(|held| held != asked.vote.leader_id) {
        let vote = raft.status.metrics.borrow_watched().vote;
        return Ok(Json(VoteResponse::new(vote, None, false)));
    }
    raft.core.pre_vote(asked).await.map(Json).map_err(stopped)
}

async fn snapshot(
    State(raft): State<Raft>,
    JsonRequest(body): RaftRequest<SnapshotRequest>,
) -> JsonResult<SnapshotResponse<TypeConfig>> {
    let SnapshotRequest { vote, snapshot } = request(&raft, body)?;
    check_term(&raft, &vote)?;
    let (meta, snapshot) = snapshot.into_parts().map_err(unreadable)?;
    divergence::check(&raft, &vote, meta.last_log_id.into_iter())?;
    raft.catalog.raise_level(snapshot.cluster.feature_level);
    resync::require(&raft, snapshot.cluster.catalog).await?;
    let snapshot = alias::SnapshotOf::<TypeConfig, ReplicatedState> { meta, snapshot };
    raft.core.install_full_snapshot(vote, snapshot).await.map(Json).map_err(fatal)
}

impl TargetQuery {
    fn check(&self, raft: &Raft) -> Result<(), Problem> {
        let id = raft.status.id;
        match self.node.filter(|node| *node != id) {
            Some(node) => Err(Problem::new(
                Code::OtherCluster,
                format!(
                    "the Raft request reached the wrong master: it is addressed to node {node}, \
                     but this master is node {id}"
                ),
            )),
            None => Ok(()),
        }
    }
}

async fn catalog(
    State(raft): State<Raft>,
    Query(target): Query<TargetQuery>,
) -> Result<Body, Problem> {
    target.check(&raft)?;
    let body = raft.catalog.send(None).await.map_err(|error| {
        Problem::new(Code::NotReady, format!("this master cannot send its catalog: {error}"))
    })?;
    let retention = raft.retention.clone();
    Ok(Body::from_stream(body.into_data_stream().inspect(move |_| retention.hold())))
}

async fn catalog_report(
    State(raft): State<Raft>,
    Query(target): Query<TargetQuery>,
) -> JsonResult<MasterHealthReport> {
    target.check(&raft)?;
    let transfer_failure = raft.resync.failure.lock().clone();
    let is_disk_full = raft.status.full_disk.is_full();
    Ok(Json(MasterHealthReport {
        damage: raft.catalog.damage(),
        transfer_failure,
        is_disk_full,
        disk_stall: raft.disk_stall(),
        disk_failure: monitor::describe_disk_failure(&raft),
        disk_wear: damaged_files::warning(&raft),
        received_bytes: Some(raft.resync.received_bytes.load(std::sync::atomic::Ordering::Relaxed)),
    }))
}

async fn transfer_leader(
    State(raft): State<Raft>,
    JsonRequest(body): RaftRequest<TransferLeaderRequest<TypeConfig>>,
) -> JsonResult<TransferLeaderResponse<TypeConfig>> {
    raft.core.handle_transfer_leader(request(&raft, body)?).await.map(Json).map_err(fatal)
}

/// Exchanges introductions with another master. The request names no recipient, because the caller
/// wants to learn which node is at this address.
async fn hello(
    State(raft): State<Raft>,
    JsonRequest(other): JsonRequest<Introduction>,
) -> JsonResult<Introduction> {
    let me = raft.peers.introduction().await?;
    timeline::check_introduction(&raft, &me, &other);
    if !timeline::is_superseded(&other, &me) {
        raft.peers.learn(&other);
        joining::hear(&raft, &other);
        stray::hear(&raft, &me, &other);
        sole_voter::check_introduction(&raft, &other).await;
    }
    Ok(Json(me))
}

async fn join(
    State(raft): State<Raft>,
    JsonRequest(request): JsonRequest<JoinRequest>,
) -> JsonResult<Joined> {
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
    let message = format!("this master is shutting down: {error}");
    Problem::new(Code::NotReady, message)
}
