//! `/healthz`, `/readyz`, `/cluster/health` and `/metrics`: the routes for monitoring.

use axum::{
    extract::State,
    http::{HeaderValue, header, request::Parts},
    response::Response,
};
use dulse_shared::wire::{Code, Problem};
use serde_json::json;

use super::{
    client_location::adapt_to_client,
    params::Params,
    render::Reply,
    state::HttpState,
    view::{StatusView, all_volumes, health_view, status_view},
};
use crate::cluster::boards::EventScope;

pub(super) async fn healthz(params: Params) -> Reply {
    params.reply(&json!({ "status": "alive" }))
}

/// Serves `/readyz`, which succeeds if a leader is known, the cluster is initialized, the master's
/// disk responds, and it is not stopping.
pub(super) async fn readyz(State(state): State<HttpState>, params: Params) -> Reply {
    if state.tasks.is_stopping() {
        return Err(Problem::new(Code::NotReady, "the master is not ready: it is shutting down"));
    }
    if let Some(stray) = state.cluster.log.stray() {
        return Err(Problem::new(Code::NotReady, stray.sentence.clone()));
    }
    if let Some(hang) = state.cluster.log.disk_hang() {
        return Err(Problem::new(Code::NotReady, hang));
    }
    let leadership = state.cluster.log.leadership();
    if leadership.leader.is_none() && !leadership.is_leader {
        let message = "the cluster has no leader: check that a majority of the masters is running";
        return Err(Problem::new(Code::NotReady, message));
    }
    state.cluster.cluster_id()?;
    params.reply(&json!({ "status": "ready" }))
}

/// Serves `/cluster/health`: the leader's assessment of the cluster.
pub(super) async fn cluster_health(
    State(state): State<HttpState>,
    params: Params,
    request: Parts,
) -> Reply {
    let mut view = health_view(&state).await;
    adapt_to_client(&mut view.information.servers, &request.headers);
    if !state.is_trusted(&request) {
        return params.reply(&view);
    }
    view.information.show_private_notices();
    let mut response = params.reply(&view)?;
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("private"));
    Ok(response)
}

/// Serves `/cluster/erasure-coding`: the coded volumes and their shards, as this master sees them.
pub(super) async fn erasure_coding(State(state): State<HttpState>, params: Params) -> Reply {
    params.reply(&state.coding_status().await)
}

/// Serves `/metrics`: all metrics of the process.
pub(super) async fn metrics(State(state): State<HttpState>) -> Response {
    if !state.cluster.log.leads() {
        // Fetch the leader's assessment now, because the metric collectors cannot wait for it.
        state.assessor.current().await;
    }
    state.metrics.response()
}

/// Serves `/ui/status.json`: the data of the status pages.
pub(super) async fn status_json(State(state): State<HttpState>, params: Params) -> Reply {
    let view =
        StatusView { volumes: all_volumes(&state), ..status_view(&state, EventScope::Major).await };
    params.reply(&view)
}
