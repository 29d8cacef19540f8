//! Adapts a volume server's addresses to the client that asks for them.

use axum::http::HeaderMap;
use dulse_shared::{
    net::{
        address::is_loopback,
        public_url::{host_of, request_host, with_host},
    },
    wire::Location,
};

use super::view::ServerView;
use crate::volume_layout::ServerLocation;

/// Returns a volume server's addresses, as the client that sent `headers` can reach them.
pub fn for_client(place: &ServerLocation, headers: &HeaderMap) -> Location {
    let mut url = place.url.clone();
    let mut public_url = place.public_url.clone();
    if place.follows_request_host
        && let Some(host) = request_host(headers)
    {
        public_url = with_host(&public_url, host);
        // Many clients upload to `url`, where a loopback address would mean their own machine.
        if is_loopback(host_of(&url)) && !is_loopback(host) {
            url = with_host(&url, host);
        }
    }
    Location { url, public_url }
}

/// Adapts the public addresses in `servers` to the client that sent `headers`.
pub fn adapt_to_client(servers: &mut [ServerView], headers: &HeaderMap) {
    let Some(host) = request_host(headers) else { return };
    for server in servers.iter_mut().filter(|server| server.follows_request_host) {
        server.public_url = with_host(&server.public_url, host);
    }
}
