//! The admin pages for the cluster, its volumes and its events, and the S3 console. All except the
//! console are rendered on the server.

use std::collections::{BTreeMap, BTreeSet};

use askama::Template;
use axum::{
    extract::State,
    http::{HeaderMap, HeaderValue, Uri, header, uri::Authority},
    response::Response,
};
use dulse_master_core::{
    cluster::boards::EventScope,
    http::{
        css,
        render::Reply,
        state::HttpState,
        view::{EventView, StatusView, VolumeView, all_volumes, event_views, status_view},
    },
    topology::host_of,
};
use dulse_master_raft::finding::Finding;
use dulse_shared::{
    history::Sample,
    net::{
        address::{DEFAULT_S3_PORT, ServerAddress},
        pages::{PageFrame, graphs, page},
        table::{Column, FIELDS, Table},
    },
    shell::ShellCommand,
    wire::status::{AttentionLevel, HealthState, StatusLine},
};

use super::{
    frame::frame,
    machines::{Machine, SortKey, machines, sorted},
    master_list::master_rows,
    server_list::{ServerRow, take_rows},
};

#[derive(Template)]
#[template(path = "cluster.html")]
struct ClusterPage<'a> {
    frame: PageFrame,
    /// The cluster's status, without its volume servers, which are in `rows`.
    view: &'a StatusView,
    rows: &'a [ServerRow],
    machines: &'a [Machine<'a>],
    /// The order of the machines, and those that are shown.
    table: Table<SortKey>,
    machine_rows: Vec<&'a Machine<'a>>,
    has_locations: bool,
    now: Sample,
    /// The command that starts a volume server, with the address by which the browser reached this
    /// master.
    volume_command: ShellCommand,
    /// Whether a file can be stored without a key.
    is_open: bool,
    is_s3_only: bool,
}

struct FindingLine<'a> {
    label: &'static str,
    css_class: &'static str,
    sentence: &'a str,
    codes: BTreeSet<&'a str>,
}

impl<'a> FindingLine<'a> {
    /// Builds one line from `findings`, which must be non-empty and share one message.
    fn of(findings: &[&'a Finding]) -> Self {
        let first = findings[0];
        let (label, css_class) = if first.in_progress {
            ("in progress", "working")
        } else if first.verdict.is_healthy() {
            ("notice", "faint")
        } else {
            (first.verdict.words(), css::of_verdict(first.verdict))
        };
        let codes = findings.iter().map(|finding| &*finding.code).collect();
        Self { label, css_class, sentence: &first.sentence, codes }
    }
}

#[derive(Template)]
#[template(path = "volumes.html")]
struct VolumesPage {
    frame: PageFrame,
    table: Table<VolumeView>,
    /// The number of volumes in each state. One with a pending move is in two.
    states: BTreeMap<String, usize>,
}

#[derive(Template)]
#[template(path = "events.html")]
struct EventsPage {
    frame: PageFrame,
    table: Table<EventView>,
}

#[derive(Template)]
#[template(path = "files.html")]
struct FilesPage {
    frame: PageFrame,
    s3_port: u16,
    is_open: bool,
}

/// The Content Security Policy of the pages that access files. It allows connections and media from
/// any origin, because gateways and volume servers have their own. Scripts and styles stay
/// restricted, and nothing can be framed.
pub(super) const FILES_POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'self'; connect-src *; img-src *; media-src *; frame-src 'none'; \
     object-src 'none'; base-uri 'none'; frame-ancestors 'none'",
);

const VOLUME_COLUMNS: [Column<VolumeView>; 8] = [
    Column::text("Id", |a, b| a.id.cmp(&b.id)),
    Column::text("Collection", |a, b| a.collection.cmp(&b.collection)),
    Column::text("State", |a, b| a.state.cmp(b.state)),
    Column::number("Replicas", |a, b| a.copies.cmp(&b.copies)),
    Column::number("Size", |a, b| a.size_bytes.cmp(&b.size_bytes)),
    Column::number("Needles", |a, b| a.live_needles.cmp(&b.live_needles)),
    Column::number("Garbage", |a, b| a.garbage_percent().cmp(&b.garbage_percent())),
    Column::text("TTL", |a, b| a.ttl.cmp(&b.ttl)),
];

#[expect(clippy::unused_self, reason = "templates call methods of the page")]
impl ClusterPage<'_> {
    /// The maximum number of machines shown, unless they are sorted. The page is rendered again every
    /// two seconds, and browsers lay out long tables slowly.
    const MAX_MACHINES: usize = 12;
    /// The maximum number of gateways shown in one machine's row.
    const MAX_GATEWAYS: usize = 4;

    /// The CSS class that colours a statement by its severity.
    fn css_class(&self, statement: &StatusLine) -> &'static str {
        match statement.level {
            AttentionLevel::Good => "good",
            AttentionLevel::Info => "",
            AttentionLevel::Warning => "warn",
            AttentionLevel::Critical => "bad",
        }
    }

    /// The CSS class of the headline, which is informative only while the cluster works or starts.
    fn headline_class(&self) -> &'static str {
        let headline = &self.view.information.safety.headline;
        if headline.level == AttentionLevel::Info { "working" } else { self.css_class(headline) }
    }

    /// Whether this master has yet to hear from the servers, so that their absence means nothing.
    fn is_starting(&self) -> bool {
        self.view.health.state() == HealthState::Starting
    }

    /// The CSS class of a role that lacks some of its servers.
    fn absence_class(&self) -> &'static str {
        if self.is_starting() { "working" } else { "bad" }
    }

    /// Returns the lines of findings to show: the most severe first, then notices, then work in
    /// progress. The findings of one machine share a line.
    fn findings(&self) -> Vec<FindingLine<'_>> {
        let mut all: Vec<&Finding> =
            self.view.health.findings.iter().chain(&self.view.information.notices).collect();
        all.sort_by_key(|finding| finding.in_progress);
        all.chunk_by(|one, next| one.sentence == next.sentence).map(FindingLine::of).collect()
    }

    fn servers_up(&self) -> usize {
        self.rows.iter().filter(|row| row.is_up()).count()
    }

    fn machines_up(&self) -> usize {
        self.machines.iter().filter(|machine| machine.is_up()).count()
    }
}

/// Returns the `host:port` by which the browser reached this master, or the advertised address if
/// the request has no valid `Host`.
pub(super) fn own_address(state: &HttpState, headers: &HeaderMap) -> String {
    let host =
        headers.get(header::HOST).and_then(|host| host.to_str().ok()?.parse::<Authority>().ok());
    let advertised = || {
        let own = state.cluster.log.masters().into_iter().find(|master| master.is_this_one)?;
        Some(own.address.parse::<ServerAddress>().ok()?.public())
    };
    host.map(|host| host.to_string()).or_else(advertised).unwrap_or_default()
}

pub(super) async fn cluster(State(state): State<HttpState>, uri: Uri, headers: HeaderMap) -> Reply {
    let mut view = status_view(&state, EventScope::All).await;
    let masters = master_rows(&state, &view.information);
    let rows = take_rows(&state, &mut view.information, &headers);
    let machines = &machines(&view.information, &masters, &rows);
    let has_locations = rows.iter().any(|row| !row.server.location.is_empty());
    let table = sorted(machines, has_locations, &uri);
    let most = if table.sort().is_empty() { ClusterPage::MAX_MACHINES } else { usize::MAX };
    let cluster_page = ClusterPage {
        frame: frame("Cluster", &uri),
        view: &view,
        rows: &rows,
        machines,
        machine_rows: table.shown.iter().take(most).map(|key| &machines[key.index]).collect(),
        table,
        has_locations,
        now: state.history.now(),
        volume_command: ShellCommand::new("dulse volume --dir DIR")
            .option("--master", own_address(&state, &headers)),
        is_open: state.is_open(),
        is_s3_only: state.s3_only,
    };
    page(cluster_page.render())
}

pub(super) async fn volumes(State(state): State<HttpState>, uri: Uri) -> Reply {
    let mut volumes = all_volumes(&state);
    volumes.sort_by_key(|volume| css::urgency(volume.css_class));
    let mut states = BTreeMap::new();
    for state in volumes.iter().flat_map(VolumeView::states) {
        *states.entry(state.replace('_', " ")).or_default() += 1;
    }
    let table = Table::new(volumes, &VOLUME_COLUMNS, &uri, |volume| {
        let VolumeView { id, ttl, disk, .. } = volume;
        let collection = volume.collection_label();
        let state = Vec::from_iter(volume.states()).join(" ").replace('_', " ");
        let servers = volume.servers.join(" ");
        let mut fields = format!("collection={collection}");
        for state in volume.states() {
            fields += &format!(" state={state}");
        }
        for server in &volume.holders {
            fields += &format!(" server={server} machine={}", host_of(server));
        }
        format!("{id} {collection} {state} {ttl} {disk} {servers}{FIELDS}{fields}")
    });
    page(VolumesPage { frame: frame("Volumes", &uri), table, states }.render())
}

pub(super) async fn events(State(state): State<HttpState>, uri: Uri) -> Reply {
    let events = event_views(&state, usize::MAX, EventScope::All);
    let table = Table::new(events, &[], &uri, |one| {
        format!("{} {}", one.event.kind_words(), one.event.text)
    });
    page(EventsPage { frame: frame("Events", &uri), table }.render())
}

/// Serves the S3 console, a file browser whose script signs each request and sends it to the S3
/// port.
pub(super) async fn files(State(state): State<HttpState>, uri: Uri) -> Reply {
    let s3_port = state.s3_port.get().copied().unwrap_or(DEFAULT_S3_PORT);
    let is_open = state.is_open();
    let mut response = page(FilesPage { frame: frame("S3", &uri), s3_port, is_open }.render())?;
    response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, FILES_POLICY);
    Ok(response)
}

pub(super) async fn history(State(state): State<HttpState>, uri: Uri) -> Response {
    graphs(&state.history, &uri)
}

pub(super) async fn s3_history(State(state): State<HttpState>, uri: Uri) -> Response {
    graphs(&state.s3_history, &uri)
}
