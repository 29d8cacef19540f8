//! A volume server as a row of a table.

use dulse_client::admin::cluster_health::{ClusterHealth, HealthyServer};
use dulse_shared::{plural::counted, wire::server_state::ServerState};

pub(crate) fn server_row(server: &HealthyServer) -> [String; 5] {
    let mut state = server.state.clone();
    if !server.plan.is_empty() {
        state += &format!(", {}", server.plan);
    }
    if server.volumes_behind > 0 {
        state += &format!(", {} out of date", counted(server.volumes_behind, "volume"));
    }
    [
        server.url.clone(),
        server.data_center.clone(),
        server.rack.clone(),
        state,
        server.volumes.to_string(),
    ]
}

/// Like [`server_row`], in the words of the pages, and without a count that was not reported.
pub(super) fn shown_server_row(status: &ClusterHealth, server: &HealthyServer) -> [String; 5] {
    let [url, data_center, rack, state, mut volumes] = server_row(server);
    let gone = ServerState::Gone;
    if server.volumes == 0
        && server.state == gone.as_str()
        && status.unreported_servers.contains(&url)
    {
        "unknown".clone_into(&mut volumes);
    }
    [url, data_center, rack, state.replacen(gone.as_str(), gone.words(), 1), volumes]
}
