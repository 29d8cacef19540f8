//! The routes that pace a rolling restart: `/cluster/safe-to-stop`, and two on the cluster port.

use axum::{Json, Router, extract::State};
use dulse_master_core::{
    health::restart,
    http::{
        cluster::{JsonBody, parsed},
        render::JsonReply,
        state::HttpState,
    },
};
use dulse_shared::{
    id::VolumeId,
    net::{route::TypedRouter, routes},
    wire::{Code, Member, Problem},
};
use serde_json::{Value, json};

pub(super) fn cluster_routes() -> Router<HttpState> {
    Router::new()
        .post(routes::PREPARE_STOP, prepare_stop)
        .post(routes::SYNCING_VOLUMES, syncing_volumes)
}

/// Reports whether a server can be stopped now, and fails if it is too early. A cluster configured
/// without redundancy succeeds with the status `not_redundant`, because waiting would not help.
pub(super) async fn safe_to_stop(State(state): State<HttpState>) -> JsonReply<Value> {
    let assessment = state.assessor.current().await;
    let turn =
        assessment.stop_turn.as_ref().map(|server| format!("{server} has the turn to restart"));
    if let Some(reason) = restart::obstacle(&state.cluster, &assessment).or(turn) {
        return Err(Problem::new(Code::NotReady, format!("do not stop a server yet: {reason}")));
    }
    let is_redundant = restart::is_redundant(&state.cluster, &assessment);
    Ok(Json(json!({ "status": if is_redundant { "safe" } else { "not_redundant" } })))
}

async fn prepare_stop(
    State(state): State<HttpState>,
    body: JsonBody<String>,
) -> JsonReply<Option<String>> {
    let address = parsed(body, "stop")?;
    let assessment = state.assessor.as_leader()?;
    restart::take_turn(&state.cluster, &assessment, &address).map(Json)
}

async fn syncing_volumes(
    State(state): State<HttpState>,
    body: JsonBody<Member>,
) -> JsonReply<Vec<VolumeId>> {
    restart::syncing_volumes(&state.cluster, parsed(body, "startup")?).map(Json)
}
