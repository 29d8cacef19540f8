//! The parameters `dataCenter`, `rack` and `dataNode`, which choose the location of an upload.
//!
//! A location or a disk type without any volume server is refused before the body is read. It is a
//! typing error, and no growth could satisfy it.

use dulse_shared::wire::{DiskType, Problem};

use super::{
    params::{Params, bad_request},
    state::HttpState,
};
use crate::placement::{LocationFilter, PlacementError};

impl Params {
    pub fn location_filter(&self) -> LocationFilter {
        let location = |name| self.value(name).map(str::to_owned);
        LocationFilter {
            data_center: location("dataCenter"),
            rack: location("rack"),
            data_node: location("dataNode"),
        }
    }
}

/// Refuses a location or a disk type that no known server has, unless the servers have yet to report.
pub fn require_known_servers(state: &HttpState, params: &Params) -> Result<(), Problem> {
    let location = params.location_filter();
    let disk = params.disk()?;
    if location.is_none() && disk.is_none() {
        return Ok(());
    }
    state.cluster.read(|replicated, topology| {
        if topology.alive().next().is_none() || state.cluster.awaits_members(replicated, topology) {
            return Ok(());
        }
        let known = || topology.servers().filter(|server| !server.url.is_empty());
        if !known().any(|s| location.matches(&s.data_center, &s.rack, &s.url)) {
            return Err(bad_request(format!(
                "no volume server matches {location}: see `dulse status` for valid names, or omit the parameter"
            )));
        }
        // After a master's restart, a down server's disk type is known only from its volumes.
        let exists = |disk: &DiskType| {
            known().flat_map(|server| &server.dirs).any(|dir| dir.disk == *disk)
                || replicated.configs().any(|config| config.disk == *disk)
        };
        match disk {
            Some(disk) if !exists(&disk) => Err(bad_request(PlacementError::NoSuchDisk(disk.0))),
            _ => Ok(()),
        }
    })
}
