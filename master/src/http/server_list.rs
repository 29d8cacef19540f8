//! Builds the table rows of the volume servers, and the page `/ui/servers`, which also lists the
//! masters and gateways. Servers that need attention come first.

use std::collections::HashMap;

use askama::Template;
use axum::{
    extract::State,
    http::{HeaderMap, Uri},
};
use dulse_master_core::http::{
    client_location::adapt_to_client,
    render::Reply,
    state::HttpState,
    view::{ClusterDetails, ServerView, health_view},
};
use dulse_shared::{
    net::{
        pages::{PageFrame, page},
        table::Table,
    },
    wire::{inventory::Usage, server_state::ServerState},
};

use super::{
    frame::frame,
    master_list::{MasterRow, master_rows},
};

pub(super) struct ServerRow {
    pub(super) server: ServerView,
    /// The URL of the server's status page.
    pub(super) page: String,
    /// The server's disk usage, or `None` unless the server is alive.
    pub(super) usage: Option<Usage>,
}

#[derive(Template)]
#[template(path = "servers.html")]
struct ServersPage {
    frame: PageFrame,
    table: Table<ServerRow>,
    has_locations: bool,
    masters: Vec<MasterRow>,
    information: ClusterDetails,
}

impl ServerRow {
    pub(super) fn is_up(&self) -> bool {
        self.server.is_alive && self.server.state != ServerState::Unreachable
    }

    /// Why the server needs attention, in a word or two, or `None` if it does not. A drain is planned
    /// work, and needs none.
    pub(super) fn trouble(&self) -> Option<&'static str> {
        let ServerView { state, dirs, plan, drain, .. } = &self.server;
        if *state != ServerState::Alive {
            Some(state.words())
        } else if dirs.iter().any(|dir| dir.trouble.is_some()) {
            Some("disk failed")
        } else if dirs.iter().any(|dir| dir.is_low) {
            Some("disk full")
        } else {
            (drain.is_none() && !plan.is_empty()).then_some("maintenance")
        }
    }

    /// The server's address, or its id if another server has also had that address.
    pub(super) fn unique_name(&self) -> &str {
        if self.server.shares_address { &self.server.id } else { &self.server.url }
    }
}

/// Moves the volume servers out of `information` into table rows. Servers that need attention come
/// first.
pub(super) fn take_rows(
    state: &HttpState,
    information: &mut ClusterDetails,
    headers: &HeaderMap,
) -> Vec<ServerRow> {
    adapt_to_client(&mut information.servers, headers);
    let servers = &information.disk_usage.usage.servers;
    let usages: HashMap<&str, Usage> =
        servers.iter().map(|it| (it.address.as_str(), it.usage)).collect();
    let row = |server: ServerView| ServerRow {
        page: state.relay.http.url(&server.public_url, "/ui"),
        usage: usages.get(server.url.as_str()).copied().filter(|_| server.is_alive),
        server,
    };
    let mut rows: Vec<ServerRow> = information.servers.drain(..).map(row).collect();
    rows.sort_by_key(|row| (row.is_up(), row.trouble().is_none(), row.server.drain.is_none()));
    rows
}

pub(super) async fn as_page(State(state): State<HttpState>, uri: Uri, headers: HeaderMap) -> Reply {
    let mut information = health_view(&state).await.information;
    let masters = master_rows(&state, &information);
    let rows = take_rows(&state, &mut information, &headers);
    let has_locations = rows.iter().any(|row| !row.server.location.is_empty());
    let table = Table::new(rows, &[], &uri, |row| {
        let ServerView { url, state, plan, location, version, .. } = &row.server;
        let state = state.as_str();
        let trouble = row.trouble().unwrap_or_default();
        format!("{url} {state} {trouble} {plan} {location} {version}")
    });
    page(
        ServersPage { frame: frame("Cluster", &uri), table, has_locations, masters, information }
            .render(),
    )
}
