//! `/cluster/events`: the events that this master has observed.

use axum::{Extension, extract::State};
use serde::Serialize;

use super::{
    params::{Params, bad_request},
    render::Reply,
    state::HttpState,
};
use crate::cluster::boards::{EventScope, NumberedEvent};
use crate::compat::{event_cursor::EventCursors, long_poll::LongPoll};

#[derive(Serialize)]
struct EventsResponse {
    events: Vec<NumberedEvent>,
    cursor: String,
}

/// Returns the events after `since`, in milliseconds since 1970, or all that are retained. A
/// request with a cursor as `since`, or with `wait`, is held until there is an event.
pub(super) async fn events(
    State(state): State<HttpState>,
    Extension((long_poll, cursors)): Extension<(LongPoll, EventCursors)>,
    params: Params,
) -> Reply {
    let since = params.value("since").unwrap_or("0");
    let cursor_ms = cursors.parse(since);
    let since_ms = cursor_ms.or_else(|| since.parse().ok()).ok_or_else(|| {
        bad_request(format!(
            "invalid since={since}: expected the `at_ms` of the last event received"
        ))
    })?;
    let scope = match params.value("kinds") {
        None => EventScope::Released,
        Some("all") => EventScope::All,
        Some(kinds) => return Err(bad_request(format!("invalid kinds={kinds}: expected `all`"))),
    };
    let board = &state.cluster.events;
    if cursor_ms.is_some() || params.has("wait") {
        long_poll.wait(&params, || !board.since(since_ms, scope).is_empty()).await?;
    }
    let events = board.since(since_ms, scope);
    let cursor = cursors.format(events.last().map_or(since_ms, |last| last.at_ms));
    params.reply(&EventsResponse { events, cursor })
}
