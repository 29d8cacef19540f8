//! The routes of the cluster port: heartbeats, watches, forwarded requests and operator commands.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::{
        DefaultBodyLimit, Query, State,
        rejection::{JsonRejection, QueryRejection},
    },
    routing::{any, get, post},
};
use dulse_shared::{
    net::{address::ServerAddress, gateway::gateway_routes},
    wire::{
        ChangeCluster, ChangeCoding, ChangeCopies, ChangeMasters, Code, CodingStatus,
        CopiesChanged, FeatureLevel, FinalizedUpgrade, GatewayOrders, GatewayReport, Masters,
        Problem, RecoveryOutcome, ServerLevels, StartRecovery, Watch, WatchAnswer, route,
    },
};

use super::{
    actions::{self, MAX_ACTION_BYTES},
    heartbeat::{heartbeat, legacy_heartbeat},
    lookup,
    render::JsonReply,
    state::{HttpState, Serving},
};
use crate::{
    admin::{
        coding,
        colocation::{self, COLOCATIONS, MOVE_MASTER},
        dispatch,
    },
    assign::{
        Assignment,
        forward::{self, ASSIGN, AssignCall, GROW, GrowCall, Grown},
    },
    cluster::{
        boards::{Colocations, ProcessInfo},
        upgrade,
    },
    cluster_state::desired::DefaultReplication,
    control::master_probes::PROCESS_ROUTE,
    convergence::DEFAULT_REPLICATION_ROUTE,
    health::{ASSESSMENT_ROUTE, Assessment},
    recovery::{continuation, takeover},
};

/// A full report of 100,000 volumes, the most that a server can have, takes about 40 MB.
const MAX_HEARTBEAT_BYTES: usize = 64 << 20;

const MAX_SMALL_BYTES: usize = 64 << 10;

/// The routes of the cluster port that are not Raft's.
pub(crate) fn cluster_routes(state: HttpState) -> Router {
    let for_gateways = Router::new().route("/dir/assign", any(super::assign::assign));
    let heartbeats = Router::new()
        .route(dulse_protocol::heartbeat::ROUTE, post(heartbeat))
        .route(dulse_protocol::legacy_heartbeat::ROUTE, post(legacy_heartbeat))
        .layer(DefaultBodyLimit::max(MAX_HEARTBEAT_BYTES));
    Router::new()
        .route(ASSIGN, post(assign))
        .route(GROW, post(grow))
        .route(MOVE_MASTER, post(move_master))
        .route(COLOCATIONS, get(colocations))
        .route(ASSESSMENT_ROUTE, post(assessment))
        .route(DEFAULT_REPLICATION_ROUTE, get(default_replication))
        .route(route::RECOVER, post(recover))
        .route(route::MASTERS, get(masters).post(change_masters))
        .route(route::CHANGE_REPLICAS, post(change_replicas))
        .route(ChangeCluster::ROUTE, post(change_cluster))
        .route(ChangeCoding::ROUTE, post(change_coding))
        .route(ServerLevels::ROUTE, get(levels))
        .route(FinalizedUpgrade::ROUTE, post(finalize_upgrade))
        .route(PROCESS_ROUTE, get(process))
        .route(GatewayReport::ROUTE, post(gateway_report))
        .route("/watch", get(watch))
        .route("/lookup", get(lookup::lookup_for_peer))
        .route(route::VOLUME_SERVERS, get(lookup::volume_servers))
        .merge(super::backup::routes())
        .merge(super::restart::cluster_routes())
        .layer(DefaultBodyLimit::max(MAX_SMALL_BYTES))
        .route(
            actions::LEADER_ROUTE,
            post(actions::act_as_leader).layer(DefaultBodyLimit::max(MAX_ACTION_BYTES)),
        )
        .merge(heartbeats)
        .with_state(state.clone())
        .merge(gateway_routes(for_gateways.with_state::<()>(state)))
}

/// Forwarded by a follower.
async fn assign(
    State(state): State<HttpState>,
    body: JsonBody<AssignCall>,
) -> JsonReply<Assignment> {
    let AssignCall { request, avoid } = parsed(body, "assign")?;
    // Never forwarded again: the follower finds the leader itself.
    state.assigner.assign(&request, &avoid).await.map(Json)
}

/// Forwarded by a follower.
async fn grow(State(state): State<HttpState>, body: JsonBody<GrowCall>) -> JsonReply<Grown> {
    let call = parsed(body, "growth")?;
    state.cluster.log.require_leadership()?;
    forward::grow(&state.assigner, &call).await.map(Json)
}

async fn move_master(State(state): State<HttpState>, body: JsonBody<String>) -> JsonReply<()> {
    colocation::permit_move(&state.cluster, &parsed(body, "master move")?).await.map(Json)
}

async fn colocations(State(state): State<HttpState>) -> JsonReply<Colocations> {
    // A master that has just started may not have been told yet.
    state.cluster.cluster_id()?;
    Ok(Json(state.cluster.colocations.own.lock().clone()))
}

/// Relayed by a follower.
async fn assessment(State(state): State<HttpState>) -> JsonReply<Arc<Assessment>> {
    state.assessor.as_leader().map(Json)
}

async fn default_replication(State(state): State<HttpState>) -> Json<DefaultReplication> {
    Json(state.cluster.convergence.settings().default_replication)
}

async fn process(State(state): State<HttpState>) -> Json<ProcessInfo> {
    Json(state.cluster.masters.own())
}

async fn gateway_report(
    State(state): State<HttpState>,
    body: JsonBody<GatewayReport>,
) -> JsonReply<GatewayOrders> {
    let (cluster, report) = (&state.cluster, parsed(body, "gateway report")?);
    let others =
        cluster.log.other_masters().filter_map(|it| it.address.parse::<ServerAddress>().ok());
    let mut orders = GatewayOrders::default();
    orders.other_masters = others.map(|address| address.cluster()).collect();
    orders.checks = cluster.gateways.receive(report, cluster.clock.boot());
    Ok(Json(orders))
}

async fn levels(State(state): State<HttpState>) -> Json<ServerLevels> {
    let active = state.cluster.feature_level();
    Json(ServerLevels { active, supported: FeatureLevel::HIGHEST })
}

async fn finalize_upgrade(
    State(state): State<HttpState>,
    body: JsonBody<()>,
) -> JsonReply<FinalizedUpgrade> {
    parsed(body, "upgrade finalization")?;
    upgrade::finalize(&state.cluster, &state.peers).await.map(Json)
}

async fn masters(State(state): State<HttpState>) -> Json<Masters> {
    Json(Masters { masters: state.cluster.log.masters() })
}

/// Changes the masters. Operators' commands find the leader by themselves.
async fn change_masters(
    State(state): State<HttpState>,
    body: JsonBody<ChangeMasters>,
) -> JsonReply<Masters> {
    let request = parsed(body, "membership change")?;
    state.cluster.log.change_masters(request).await?;
    Ok(masters(State(state)).await)
}

async fn change_replicas(
    State(state): State<HttpState>,
    body: JsonBody<ChangeCopies>,
) -> JsonReply<CopiesChanged> {
    let request = parsed(body, "replica change")?;
    if let ChangeCopies::Forget { server, is_sure } = &request
        && state.cluster.log.is_recovering()
    {
        return continuation::forget(&state.cluster, server, *is_sure).await.map(Json);
    }
    state.cluster.log.require_leadership()?;
    dispatch::change(&state.cluster, &state.peers, &request).await.map(Json)
}

async fn change_cluster(
    State(state): State<HttpState>,
    body: JsonBody<ChangeCluster>,
) -> JsonReply<CopiesChanged> {
    let request = parsed(body, "cluster change")?;
    state.cluster.log.require_leadership()?;
    dispatch::change_cluster(&state.cluster, &state.peers, &request).await.map(Json)
}

async fn change_coding(
    State(state): State<HttpState>,
    body: JsonBody<Option<ChangeCoding>>,
) -> JsonReply<CodingStatus> {
    let request = parsed(body, "erasure coding")?;
    state.cluster.log.require_leadership()?;
    if let Some(change) = request {
        coding::change_coding(&state.cluster, change).await?;
    }
    Ok(Json(state.coding_status().await))
}

async fn recover(
    State(state): State<HttpState>,
    body: JsonBody<StartRecovery>,
) -> JsonReply<RecoveryOutcome> {
    let request = parsed(body, "recovery")?;
    let Serving { cluster, assigner, peers, .. } = &*state;
    takeover::recover(cluster, assigner, peers, &request).await.map(Json)
}

async fn watch(
    State(state): State<HttpState>,
    watch: Result<Query<Watch>, QueryRejection>,
) -> JsonReply<WatchAnswer> {
    let Query(watch) = watch.map_err(|error| Problem::new(Code::BadRequest, error.body_text()))?;
    state.watches.hold(watch).await.map(Json)
}

/// The body of a request, for [`parsed`].
pub(super) type JsonBody<T> = Result<Json<T>, JsonRejection>;

/// The parsed body. `what` names the request in the error.
pub(super) fn parsed<T>(body: JsonBody<T>, what: &str) -> Result<T, Problem> {
    body.map(|Json(request)| request).map_err(|error| {
        let message = format!("invalid {what} request: {error}");
        Problem::new(Code::BadRequest, message)
    })
}
