//! The heartbeat routes of the cluster port.

use axum::{
    Json,
    extract::{Query, State},
    http::HeaderMap,
};
use dulse_protocol::{
    compat::legacy_heartbeat::{LegacyQuery, LegacyResponse, encode_error},
    heartbeat::{HeartbeatError, HeartbeatReply, HeartbeatRequest, HeartbeatResponse},
    json_request::JsonRequest,
};
use dulse_shared::{
    net::{
        feature_level::caller_level,
        public_url::{HOST_PLACEHOLDER, with_host},
    },
    wire::{Code, FindingCode, Heartbeat, Problem},
};

use super::{render::JsonReply, state::HttpState};
use crate::{
    cluster::rollback,
    control::{
        heartbeat::{self, HeartbeatSender},
        reachability,
    },
};

pub(super) async fn heartbeat(
    State(state): State<HttpState>,
    headers: HeaderMap,
    JsonRequest(request): JsonRequest<HeartbeatRequest>,
) -> JsonReply<HeartbeatReply> {
    match respond(&state, &headers, request).await {
        Ok(response) => Ok(Json(Ok(response))),
        Err(HeartbeatError::Refused(refusal)) => Ok(Json(Err(refusal))),
        Err(HeartbeatError::Failed(problem)) => Err(problem),
    }
}

pub(super) async fn legacy_heartbeat(
    State(state): State<HttpState>,
    headers: HeaderMap,
    Query(query): Query<LegacyQuery>,
    JsonRequest(report): JsonRequest<Heartbeat>,
) -> JsonReply<LegacyResponse> {
    let request = HeartbeatRequest { report, facts: query.into() };
    let response = respond(&state, &headers, request).await.map_err(encode_error)?;
    Ok(Json(LegacyResponse { answer: response.answer, orders: response.orders }))
}

async fn respond(
    state: &HttpState,
    headers: &HeaderMap,
    HeartbeatRequest { report: mut heartbeat, facts }: HeartbeatRequest,
) -> Result<HeartbeatResponse, HeartbeatError> {
    if facts.follows_request_host {
        heartbeat.public_url = with_host(&heartbeat.public_url, HOST_PLACEHOLDER);
    }
    if !heartbeat.access.is_empty() && heartbeat.access != state.access {
        let sentence = "the --jwt-*, --tls-* or --s3-only settings differ from this master's, so \
                        clients may be rejected or admitted without a token: use the same \
                        settings on all servers";
        heartbeat.warnings.push(FindingCode::OtherAccess.warning(sentence));
    }
    heartbeat::check_cluster(&state.cluster, &heartbeat)?;
    let witness = format!("volume server {}", heartbeat.url);
    if let Some(reason) = state.cluster.log.check_timeline(&witness, facts.timeline) {
        return Err(Problem::new(Code::Conflict, reason).into());
    }
    let level = state.cluster.feature_level();
    level.admit(&witness, caller_level(headers))?;
    // Do this before the server's volumes can be picked, so that no assignment reuses a key that
    // they hold.
    state.assigner.keys.keep_above(heartbeat.max_key);
    state.relay.spools.respect_reserves(&heartbeat.dirs);
    let server = heartbeat.server;
    let seen = facts.catalog_position;
    let tenure = rollback::examine(&state.cluster, seen).await;
    let probed = reachability::probe_newcomer(&state.cluster, &state.peers, &heartbeat).await;
    let sender = HeartbeatSender { facts, probed };
    let mut response = heartbeat::receive(&state.cluster, heartbeat, sender).await?;
    response.orders.catalog_position =
        tenure.and_then(|tenure| rollback::position_for(&state.cluster, tenure, server, seen));
    Ok(response)
}
