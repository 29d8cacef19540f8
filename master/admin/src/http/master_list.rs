//! The masters as the pages show them, sorted by address.

use dulse_master_core::{
    http::{state::HttpState, view::Information},
    topology::host_of,
};
use dulse_shared::{
    net::address::ServerAddress,
    wire::{MasterReport, MasterRole},
};

pub(super) struct MasterRow {
    pub(super) report: MasterReport,
    pub(super) is_up: bool,
    /// The master's state while it is down, in the word that its machine's volume servers have.
    pub(super) absence: &'static str,
    pub(super) version: String,
    /// The URL of its pages. `None` where clients do not use the advertised names, and so may not reach them.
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

/// Call it while `information` still has its volume servers.
pub(super) fn master_rows(state: &HttpState, information: &Information) -> Vec<MasterRow> {
    let has_links = !information.servers.iter().any(|server| server.follows_request_host);
    let row = |report: &MasterReport| {
        let process = information.versions.iter().find(|it| it.address == report.address);
        let version = process.and_then(|process| process.info.version.as_deref());
        let address = report.address.parse::<ServerAddress>().ok().filter(|_| has_links);
        let host = host_of(&report.address);
        let mut beside =
            information.servers.iter().filter(|it| host_of(&it.url) == host).peekable();
        let is_stopped = beside.peek().is_some() && beside.all(|server| server.state == "stopped");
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
