//! The parameters `dataCenter`, `rack` and `dataNode`, which choose the location of an upload.
//!
//! A location without any volume server is refused before the body is read. It is a typing error,
//! and no growth could satisfy it.

use dulse_shared::wire::Problem;

use super::{
    params::{Params, bad_request},
    state::HttpState,
};
use crate::placement::LocationFilter;

impl Params {
    pub(super) fn location_filter(&self) -> LocationFilter {
        let location = |name| self.value(name).map(str::to_owned);
        LocationFilter {
            data_center: location("dataCenter"),
            rack: location("rack"),
            data_node: location("dataNode"),
        }
    }
}

/// Refuses a location that no known server matches, unless the servers have yet to report.
pub(super) fn require_known_location(
    state: &HttpState,
    location: &LocationFilter,
) -> Result<(), Problem> {
    if location.is_none() {
        return Ok(());
    }
    let is_known = state.cluster.read(|replicated, topology| {
        let mut known = topology.servers().filter(|server| !server.url.is_empty());
        topology.alive().next().is_none()
            || state.cluster.awaits_members(replicated, topology)
            || known.any(|s| location.matches(&s.data_center, &s.rack, &s.url))
    });
    if is_known {
        return Ok(());
    }
    Err(bad_request(format!(
        "no volume server matches {location}: see `dulse status` for valid names, or omit the parameter"
    )))
}
