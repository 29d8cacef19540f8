//! `/dir/assign`: a fid to write to, or several.

use axum::{
    extract::{Request, State},
    http::{HeaderMap, StatusCode, header},
    response::Response,
};
use dulse_shared::{
    net::{
        gateway::Caller,
        token::{Claim, bearer},
    },
    wire::{AssignResponse, Problem},
};

use super::{
    location_wish::require_known_place,
    params::{Params, bad_request},
    render::json,
    state::HttpState,
};
use crate::assign::Assignment;

/// Answers `count`, `collection`, `replication`, `ttl`, `disk`, `dataCenter`, `rack`, `dataNode`,
/// `writableVolumeCount` and `cm`; 503 while nothing is writable.
pub(super) async fn assign(
    State(state): State<HttpState>,
    request: Request,
) -> Result<Response, Problem> {
    let (head, body) = request.into_parts();
    let caller = Caller::of(&head);
    state.check_fid_api(caller)?;
    refuse_multipart(&head.headers)?;
    let params = Params::read(head.uri.query(), &head.headers, body).await?;
    let mut wanted = params.assign_request(&state)?;
    if caller == Caller::Gateway {
        wanted.near = params.value("near").map(str::to_owned);
    }
    require_known_place(&state, &wanted.wish)?;
    let assignment = state.assign(caller, &wanted, &[]).await?;
    let now_secs = state.cluster.clock.wall_secs();
    let claim = Claim {
        fid: assignment.fid,
        may_list: params.is_true("cm"),
        more: assignment.count.saturating_sub(1),
    };
    let auth = state.tokens.write.as_ref().map(|key| key.sign(claim, now_secs)).unwrap_or_default();
    let shown = bearer(&auth);
    let mut response = json(StatusCode::OK, &params, &answer(assignment, auth))?;
    response.headers_mut().extend(shown);
    Ok(response)
}

/// Whoever sends parameters in such a form would get one fid where it asked for five.
fn refuse_multipart(headers: &HeaderMap) -> Result<(), Problem> {
    let kind = headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok());
    if !kind.is_some_and(|kind| kind.trim_start().to_ascii_lowercase().starts_with("multipart/")) {
        return Ok(());
    }
    let message = "/dir/assign does not accept multipart forms: send parameters in the query \
                   string or a URL-encoded body (with curl, use -d instead of -F)";
    Err(bad_request(message))
}

fn answer(assignment: Assignment, auth: String) -> AssignResponse {
    AssignResponse {
        fid: assignment.fid,
        url: assignment.place.url.clone(),
        public_url: assignment.place.public_url.clone(),
        count: assignment.count,
        auth,
    }
}
