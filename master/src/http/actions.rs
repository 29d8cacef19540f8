//! `POST /ui/actions`: authenticates a step of an action, and forwards it to the leader.

use std::time::Duration;

use axum::{
    Json,
    body::to_bytes,
    extract::{Request, State},
};
use dulse_master_core::{
    cluster::forward::at_leader,
    http::{cluster::JsonBody, params::bad_request, render::JsonReply, state::HttpState},
};
use dulse_shared::{
    net::route::Post,
    wire::{Code, Problem},
};

use super::admin_auth::{AdminCredential, unsigned};
use crate::commands::{
    actions::{ActionOutcome, ActionRequest, Step, perform},
    announcement::announce,
};

/// The route on the leader's cluster port to which followers forward actions.
pub(super) const LEADER_ROUTE: Post<ActionRequest, ActionOutcome> = Post::new("/leader/action");
/// The maximum size of an action's request body: enough for the ticket of a scrub of 150,000
/// replicas.
pub(super) const MAX_ACTION_BYTES: usize = 2 << 20;
/// The timeout for reading the request body, and also for the leader's response.
const LIMIT: Duration = Duration::from_secs(30);

pub(super) async fn act(
    State(state): State<HttpState>,
    request: Request,
) -> JsonReply<ActionOutcome> {
    let (head, body) = request.into_parts();
    let claim = AdminCredential::of(&state, &head)?;
    let body = tokio::time::timeout(LIMIT, to_bytes(body, MAX_ACTION_BYTES)).await;
    let body = body
        .map_err(|_| Problem::new(Code::TooSlow, "the action's body did not arrive in time"))?
        .map_err(|error| bad_request(format!("cannot read an action of up to 2 MiB: {error}")))?;
    let is_signed_in = !matches!(claim, AdminCredential::Owner);
    let credential = claim.verify(&state, &body).await?;
    let request: ActionRequest = serde_json::from_slice(&body).map_err(invalid)?;

    let cluster = &*state.cluster;
    let here = || perform(&state, &request);
    let outcome = if !request.action.concerns_cluster() {
        here().await?
    } else if is_signed_in {
        at_leader(cluster, &state.peers, LEADER_ROUTE, &request, LIMIT, here).await?
    } else {
        return Err(unsigned());
    };
    if request.step == Step::Start {
        tracing::info!("confirmed with {credential}: {}", request.action);
        // Events are public, so they do not name the key.
        let text = format!("an administrator confirmed: {}", request.action);
        announce(cluster, &state.peers, &text).await;
    }
    Ok(Json(outcome))
}

/// Handles an action that a follower has authenticated and forwarded.
pub(super) async fn act_as_leader(
    State(state): State<HttpState>,
    body: JsonBody<ActionRequest>,
) -> JsonReply<ActionOutcome> {
    let Json(request) = body.map_err(invalid)?;
    perform(&state, &request).await.map(Json)
}

fn invalid(error: impl std::fmt::Display) -> Problem {
    bad_request(format!("invalid action: {error}"))
}
