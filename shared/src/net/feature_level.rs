//! How servers learn which feature levels their peers support.

use std::time::Duration;

use http::HeaderMap;

use super::{
    peer::{LEVEL_HEADER, PeerClient, PeerError},
    route::Get,
};
use crate::wire::{Code, FeatureLevel, ServerLevels};

/// The route of every cluster port that returns its server's levels.
pub const LEVELS: Get<ServerLevels> = Get::new("/feature-level");

/// The timeout for fetching a server's feature levels. It is short, because the response is served
/// from memory.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the highest feature level that the sender of a request supports. [`PeerClient`] states
/// it in a header of every request.
pub fn caller_level(headers: &HeaderMap) -> FeatureLevel {
    let stated = headers.get(LEVEL_HEADER).and_then(|value| value.to_str().ok()?.parse().ok());
    stated.map_or(FeatureLevel::INITIAL, FeatureLevel)
}

/// Fetches a server's feature levels from its cluster port. A build without the route supports only
/// level 1, and must not pass for a server that is down.
pub async fn fetch_levels(peers: &PeerClient, address: &str) -> Result<ServerLevels, PeerError> {
    match peers.fetch(address, LEVELS, TIMEOUT).await {
        Err(PeerError::Refused { code: Some(Code::NoRoute), .. }) => Ok(ServerLevels::default()),
        answer => answer,
    }
}
