//! The heartbeat route of the cluster port.

use axum::{Json, extract::State, http::HeaderMap};
use dulse_shared::{
    net::{
        feature_level::caller_level,
        heartbeat::{HeartbeatError, HeartbeatReply, HeartbeatRequest, HeartbeatResponse},
        json_request::JsonRequest,
        public_url::{HOST_PLACEHOLDER, with_host},
    },
    wire::{Code, FindingCode, Problem},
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

async fn respond(
    state: &HttpState,
    headers: &HeaderMap,
    HeartbeatRequest { report: mut heartbeat, facts }: HeartbeatRequest,
) -> Result<HeartbeatResponse, HeartbeatError> {
    if facts.follows_request_host {
        heartbeat.public_url = with_host(&heartbeat.public_url, HOST_PLACEHOLDER);
    }
    let is_reported =
        heartbeat.warnings.iter().any(|it| it.code == FindingCode::OtherAccess.as_str());
    if !heartbeat.access.is_empty() && heartbeat.access != state.access && !is_reported {
        let sentence = "the --jwt-*, --public-collections, --tls-* or --s3-only settings differ from this master's, so \
                        clients may be rejected or admitted without a token, and an empty server \
                        gets no volumes: use the same settings on all servers";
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
    let position = rollback::examine(&state.cluster, facts.catalog_position).await;
    let probed = reachability::probe_newcomer(&state.cluster, &state.peers, &heartbeat).await;
    let sender = HeartbeatSender { facts, probed };
    let mut response = heartbeat::receive(&state.cluster, heartbeat, sender).await?;
    response.orders.catalog_position = position;
    Ok(response)
}
