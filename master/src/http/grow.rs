//! `/vol/grow`: creates volumes in advance.

use axum::extract::{Request, State};
use dulse_master_core::{
    assign::forward::{GrowCall, grow_anywhere},
    http::{
        location_filter::require_known_servers,
        params::{Params, bad_request},
        render::Reply,
        state::HttpState,
    },
    plan::growth::MAX_REQUESTED,
};
use dulse_shared::wire::Problem;

/// Creates `count` volumes of a layout, all or none.
pub(super) async fn grow(State(state): State<HttpState>, request: Request) -> Reply {
    let (head, body) = request.into_parts();
    let params = Params::read(head.uri.query(), &head.headers, body).await?;
    let key = params
        .layout_key(|collection| state.cluster.placement_of(collection), state.default_disk())?;
    let location = params.location_filter();
    let volumes = volume_count(&params)?;
    require_known_servers(&state, &params)?;
    let call = GrowCall { key, location, volumes, follows_default: params.follows_default() };
    let grown = grow_anywhere(&state.cluster, &state.assigner, &state.peers, &call).await?;
    params.reply(&grown)
}

fn volume_count(params: &Params) -> Result<usize, Problem> {
    let asked = params.value("count").unwrap_or_default();
    let count: Option<usize> =
        asked.parse().ok().filter(|count| (1..=MAX_REQUESTED).contains(count));
    count.ok_or_else(|| {
        let message = format!(
            "invalid count {asked:?}: expected a number of volumes from 1 to {MAX_REQUESTED}, for \
             example /vol/grow?count=4"
        );
        bad_request(message)
    })
}
