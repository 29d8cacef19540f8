//! The masters as the pages show them, sorted by address.

use dulse_master_core::{
    http::{state::HttpState, view::ClusterDetails},
    topology::host_of,
};
use dulse_shared::{
    net::address::ServerAddress,
    wire::{MasterReport, MasterRole, server_state::ServerState},
};

pub(super) struct MasterRow {
    pub(super) report: MasterReport,
    pub(super) is_up: bool,
    /// The state to show if the master is down: `stopped` if all volume servers on its machine are
    /// stopped, otherwise `unreachable`.
    pub(super) absence: &'static str,
    pub(super) version: String,
    /// The URL of the master's admin pages. `None` if clients do not use the advertised addresses,
    /// and so may be unable to reach it.
    pub(super) page: Option<String>,
}

impl MasterRow {
    pub(super) fn role(&self) -> &'static str {
        match self.report.role {
            MasterRole::Leader => "leader",
            MasterRole::Follower => "follower",
            MasterRole::Learner => "learner",
        }
    }
}

/// Builds one table row for each master. Call this before `take_rows`, which removes the volume
/// servers from `information`.
pub(super) fn master_rows(state: &HttpState, information: &ClusterDetails) -> Vec<MasterRow> {
    let has_links = !information.servers.iter().any(|server| server.follows_request_host);
    let row = |report: &MasterReport| {
        let process = information.versions.iter().find(|it| it.address == report.address);
        let version = process.and_then(|process| process.info.version.as_deref());
        let address = report.address.parse::<ServerAddress>().ok().filter(|_| has_links);
        let host = host_of(&report.address);
        let mut beside =
            information.servers.iter().filter(|it| host_of(&it.url) == host).peekable();
        let is_stopped =
            beside.peek().is_some() && beside.all(|server| server.state == ServerState::Stopped);
        MasterRow {
            absence: if is_stopped { "stopped" } else { "unreachable" },
            report: report.clone(),
            is_up: !information.unreachable_masters.contains(&report.address),
            version: version.unwrap_or("unknown").to_owned(),
            page: address.map(|address| state.relay.http.url(&address.public(), "/ui")),
        }
    };
    let mut rows: Vec<MasterRow> = information.masters.iter().map(row).collect();
    rows.sort_by(|a, b| a.report.address.cmp(&b.report.address));
    rows
}
