//! `/cluster/events`: the events that this master has observed.

use axum::extract::State;
use serde::Serialize;

use super::{
    params::{Params, bad_request},
    render::Reply,
    state::HttpState,
};
use crate::cluster::boards::{EventScope, ListedEvent};

#[derive(Serialize)]
struct EventsResponse {
    events: Vec<ListedEvent>,
}

/// Returns the events after `since`, in milliseconds since 1970, or all that are retained.
pub(super) async fn events(State(state): State<HttpState>, params: Params) -> Reply {
    if params.has("wait") {
        return Err(bad_request("wait is not supported: poll with `since`".to_owned()));
    }
    let since = params.value("since").unwrap_or("0");
    let since_ms = since.parse().map_err(|_| {
        bad_request(format!(
            "invalid since={since}: expected the `at_ms` of the last event received"
        ))
    })?;
    let scope = match params.value("kinds") {
        None => EventScope::Major,
        Some("all") => EventScope::All,
        Some(kinds) => return Err(bad_request(format!("invalid kinds={kinds}: expected `all`"))),
    };
    params.reply(&EventsResponse { events: state.cluster.events.since(since_ms, scope) })
}
