//! The routes of the cluster port: heartbeats, watches and forwarded requests.

use std::sync::Arc;

use axum::{
    Json, Router,
    extract::{
        DefaultBodyLimit, Query, Request, State,
        rejection::{JsonRejection, QueryRejection},
    },
    http::{HeaderMap, Uri},
    response::Response,
    routing::{any, delete, get},
};
use dulse_master_raft::cluster_state::desired::DefaultReplication;
use dulse_shared::{
    net::{
        address::ServerAddress,
        call::serve_calls,
        feature_level::{LEVELS, caller_level},
        gateway::{gateway_routes, trusted_routes},
        json_request::JsonRequest,
        route::TypedRouter,
        routes,
    },
    wire::{
        Code, FeatureLevel, GatewayOrders, GatewayReport, Masters, Problem, ServerLevels, Watch,
        WatchAnswer,
    },
};
use futures_util::FutureExt;

use super::{fid_writes, heartbeat::heartbeat, lookup, render::JsonReply, state::HttpState};
use crate::{
    assign::forward::{self, ASSIGN, GROW, GrowCall, Grown},
    cluster::boards::MasterProbe,
    control::master_probes::PROCESS_ROUTE,
    convergence::DEFAULT_REPLICATION_ROUTE,
    health::{ASSESSMENT_ROUTE, Assessment, ROUTINE_QUERY},
};

/// The maximum size of a heartbeat's body. A full report of 100,000 volumes, the most that a server
/// can have, takes about 40 MB.
const MAX_HEARTBEAT_BYTES: usize = 64 << 20;

pub const MAX_SMALL_BYTES: usize = 64 << 10;

/// The routes of the cluster port that are not Raft's.
pub fn cluster_routes(state: HttpState, administration: Router<HttpState>) -> Router {
    let for_gateways = lookup::detour_route().route("/dir/assign", any(super::assign::assign));
    let for_trusted_clients = Router::new()
        .route("/dir/assign", any(super::assign::assign))
        .route("/dir/lookup", any(lookup::lookup))
        .route("/cluster/health", get(super::health::cluster_health))
        .route("/{fid}", delete(fid_writes::relay).put(fid_writes::relay));
    let heartbeats = Router::new()
        .post(routes::HEARTBEAT, heartbeat)
        .layer(DefaultBodyLimit::max(MAX_HEARTBEAT_BYTES));
    Router::new()
        .route(ASSIGN.path, get(assign_calls))
        .post(GROW, grow)
        .post(ASSESSMENT_ROUTE, assessment)
        .get(DEFAULT_REPLICATION_ROUTE, default_replication)
        .get(routes::MASTERS, masters)
        .get(LEVELS, levels)
        .get(PROCESS_ROUTE, process)
        .post(routes::GATEWAY_REPORT, gateway_report)
        .get(routes::WATCH, watch)
        .get(routes::LOOKUP, lookup::lookup_for_peer)
        .get(routes::VOLUME_SERVERS, lookup::volume_servers)
        .layer(DefaultBodyLimit::max(MAX_SMALL_BYTES))
        .merge(administration)
        .merge(heartbeats)
        .with_state(state.clone())
        .merge(gateway_routes(for_gateways.with_state::<()>(state.clone())))
        .merge(trusted_routes(for_trusted_clients.with_state::<()>(state)))
}

async fn assign_calls(State(state): State<HttpState>, request: Request) -> Response {
    let assigner = state.assigner.clone();
    let handler = move |body| forward::assign_here(assigner.clone(), body).boxed();
    serve_calls(request, ASSIGN.max_request_bytes, &state.tasks, Arc::new(handler))
}

/// Serves a request to create volumes that a follower has forwarded.
async fn grow(
    State(state): State<HttpState>,
    JsonRequest(call): JsonRequest<GrowCall>,
) -> JsonReply<Grown> {
    state.cluster.log.require_leadership()?;
    forward::grow(&state.assigner, &call).await.map(Json)
}

/// Serves the leader's health assessment to a follower.
async fn assessment(State(state): State<HttpState>, uri: Uri) -> JsonReply<Arc<Assessment>> {
    let is_routine = uri.query() == Some(ROUTINE_QUERY);
    if is_routine { state.assessor.for_routine() } else { state.assessor.as_leader() }.map(Json)
}

async fn default_replication(State(state): State<HttpState>) -> Json<DefaultReplication> {
    Json(state.cluster.convergence.settings().default_replication)
}

async fn process(State(state): State<HttpState>) -> Json<MasterProbe> {
    let cluster = &state.cluster;
    Json(MasterProbe {
        process: cluster.masters.own(),
        access: cluster.access.report(cluster.clock.boot()),
        trusted_clients: cluster.access.trusted_clients().clone(),
        trusted_uploads_only: cluster.access.trusted_uploads_only(),
    })
}

async fn gateway_report(
    State(state): State<HttpState>,
    headers: HeaderMap,
    JsonRequest(mut report): JsonRequest<GatewayReport>,
) -> JsonReply<GatewayOrders> {
    report.supported_level = caller_level(&headers);
    let cluster = &state.cluster;
    let others =
        cluster.log.other_masters().filter_map(|it| it.address.parse::<ServerAddress>().ok());
    let mut orders = GatewayOrders::default();
    orders.other_masters = others.map(|address| address.cluster()).collect();
    orders.log_lines = cluster.gateways.command_lines.exchange(&report, cluster.clock.boot());
    orders.checks = cluster.gateways.receive(report, cluster.clock.boot());
    Ok(Json(orders))
}

async fn levels(State(state): State<HttpState>) -> Json<ServerLevels> {
    let active = state.cluster.feature_level();
    Json(ServerLevels { active, supported: FeatureLevel::HIGHEST })
}

pub async fn masters(State(state): State<HttpState>) -> Json<Masters> {
    Json(Masters { masters: state.cluster.log.masters() })
}

async fn watch(
    State(state): State<HttpState>,
    watch: Result<Query<Watch>, QueryRejection>,
) -> JsonReply<WatchAnswer> {
    let Query(watch) = watch.map_err(|error| Problem::new(Code::BadRequest, error.body_text()))?;
    state.watches.hold(watch).await.map(Json)
}

/// The JSON body of an operator's request, or why it could not be parsed. Pass it to [`parsed`].
pub type JsonBody<T> = Result<Json<T>, JsonRejection>;

/// Unwraps a JSON body, or fails with a bad request error. `what` names the request in that error.
pub fn parsed<T>(body: JsonBody<T>, what: &str) -> Result<T, Problem> {
    body.map(|Json(request)| request).map_err(|error| {
        let message = format!("invalid {what} request: {error}");
        Problem::new(Code::BadRequest, message)
    })
}
