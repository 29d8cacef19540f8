//! `/dir/assign`: assigns one fid or several.

use axum::{
    extract::{Request, State},
    http::HeaderMap,
};
use dulse_shared::{
    net::{
        gateway::Caller,
        token::{Claim, bearer},
    },
    wire::{AssignResponse, Location},
};

use super::{
    client_location::for_client,
    location_filter::require_known_servers,
    params::Params,
    render::Reply,
    state::HttpState,
    upload_links::{LinkRequest, link_url},
};

/// Serves `/dir/assign`. Takes the parameters `count`, `collection`, `replication`, `ttl`, `disk`,
/// `dataCenter`, `rack`, `dataNode`, `writableVolumeCount` and `cm`, and those of an upload link.
/// Responds with 503 while no volume is writable.
pub(super) async fn assign(State(state): State<HttpState>, request: Request) -> Reply {
    let (head, body) = request.into_parts();
    let caller = Caller::of(&head);
    state.check_fid_api(caller)?;
    let params = Params::read(head.uri.query(), &head.headers, body).await?;
    let may_list = params.flag("cm")?;
    if may_list {
        state.require_trust(&head, "storing a chunk manifest")?;
    } else {
        state.require_uploader(&head)?;
    }
    let mut wanted = params.assign_request(&state)?;
    if caller == Caller::Gateway {
        wanted.local_server = params.value("near").map(str::to_owned);
    }
    let link = LinkRequest::parse(&state, &params, &head.headers, &wanted)?;
    require_known_servers(&state, &params)?;
    let assignment = state.assign(caller, &wanted, &[]).await?;
    let now_secs = state.cluster.clock.wall_secs();
    let claim = Claim { fid: assignment.fid, may_list, more: assignment.count.saturating_sub(1) };
    let is_link = link.is_some();
    let auth = match link {
        Some(link) => link.sign(assignment.fid, now_secs),
        None => {
            state.tokens.write.as_ref().map(|key| key.sign(claim, now_secs)).unwrap_or_default()
        }
    };
    let shown = bearer(&auth);
    let Location { url, public_url } = match caller {
        Caller::Public | Caller::Trusted => for_client(&assignment.place, &head.headers),
        Caller::Gateway => for_client(&assignment.place, &HeaderMap::new()),
    };
    let upload_url =
        if is_link { link_url(&state, &public_url, assignment.fid, &auth) } else { String::new() };
    let body = AssignResponse {
        fid: assignment.fid,
        url,
        public_url,
        count: assignment.count,
        auth,
        upload_url,
    };
    let mut response = params.reply(&body)?;
    response.headers_mut().extend(shown);
    Ok(response)
}
