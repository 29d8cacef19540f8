//! The routes other than needles: status, health, metrics and the status page.
//!
//! They are read-only, and escape all that they show. Figures come from the store at the time of
//! the request.

use std::{collections::BTreeSet, mem::take, sync::atomic::Ordering};

use askama::Template;
use axum::{
    Json,
    http::{HeaderValue, Method, StatusCode, header, request::Parts},
    response::{IntoResponse, Response},
};
use dulse_shared::{
    history::Sample,
    id::{ClusterId, Collection, VolumeId},
    net::{
        pages::{Frame, PageFrame, asset, graphs, page},
        public_url::{HOST_PLACEHOLDER, host_of, request_host, with_host},
        table::{Column, Table},
    },
    wire::{Code, Condition, DirReport, JobProgress, Problem, UnservedVolume, VolumeReport},
};
use serde::Serialize;

use super::{needle_path, state::PublicPort, status};
use crate::{
    cluster::masters::Contradiction,
    store::{Foreign, stalls::total_stall},
};

/// Serves the page at the path, or returns `None` if it may name a needle. HEAD is handled like
/// GET, and the listener drops the body.
pub(super) fn serve(state: &PublicPort, request: &Parts) -> Option<Result<Response, Problem>> {
    let path = request.uri.path();
    if needle_path::begins_with_volume(path) {
        return None;
    }
    let page = match path {
        "/" | "/ui" | "/ui/" | "/ui/index.html" => server(state, request),
        "/ui/history.json" => Ok(graphs(&state.settings.history, &request.uri)),
        "/ui/status.json" => Ok(Json(Overview::of(state)).into_response()),
        "/status" => Ok(Json(status::status(&state.settings)).into_response()),
        "/healthz" => Ok(StatusCode::OK.into_response()),
        "/readyz" => ready(state),
        "/metrics" => Ok(state.settings.metrics.response()),
        "/favicon.ico" => Err(Problem::new(Code::NoRoute, "favicon.ico not found")),
        path => Ok(asset(path)?),
    };
    if matches!(request.method, Method::GET | Method::HEAD) {
        return Some(page);
    }
    let text = format!("{path} is read-only: use GET");
    let mut response = Problem::new(Code::MethodNotAllowed, text).into_response();
    response.headers_mut().insert(header::ALLOW, HeaderValue::from_static("GET, HEAD"));
    Some(Ok(response))
}

fn ready(state: &PublicPort) -> Result<Response, Problem> {
    if state.settings.tasks.is_stopping() {
        return Err(Problem::new(Code::NotReady, "the volume server is not ready: it is stopping"));
    }
    if let Some(stall) = total_stall(&state.settings.store) {
        return Err(Problem::new(Code::NotReady, stall));
    }
    state.settings.masters.require_accepted()?;
    if !state.settings.masters.has_found_own() {
        let text = "the volume server is not connected to a master yet: check --master and that \
                    the master is running";
        return Err(Problem::new(Code::NotReady, text));
    }
    Ok(StatusCode::OK.into_response())
}

/// The data of the server's status page, which `/ui/status.json` also serves.
#[derive(Debug, Serialize)]
struct Overview {
    version: &'static str,
    url: String,
    cluster: Option<ClusterId>,
    masters: BTreeSet<String>,
    uptime_secs: u64,
    volume_size_limit_bytes: u64,
    dirs: Vec<DirReport>,
    volumes: Vec<VolumeLine>,
    /// The running background jobs.
    jobs: Vec<JobProgress>,
    /// The current time on the server's clock, in seconds since 1970.
    now_secs: u64,
    unserved: Vec<UnservedVolume>,
    foreign: Vec<ForeignLine>,
    contradictions: Vec<Contradiction>,
}

/// A status row for a foreign volume: one that another program wrote, and that is not served yet.
#[derive(Debug, Serialize)]
struct ForeignLine {
    id: VolumeId,
    collection: Collection,
    /// The volume's admission status, or why it was refused.
    state: String,
}

/// A status row with a volume's report and state.
#[derive(Debug, Serialize)]
struct VolumeLine {
    #[serde(flatten)]
    report: VolumeReport,
    /// The bytes of the volume's file that belong to no needle.
    overhead_bytes: u64,
    state: &'static str,
    /// When the volume was last scrubbed completely, in seconds since 1970. 0 if it never was.
    last_scrub_secs: u64,
    /// The number of records that failed verification in the last scrub.
    scrub_findings: u64,
}

impl Overview {
    fn of(state: &PublicPort) -> Self {
        let settings = &state.settings;
        let volumes = settings.store.volumes();
        let lines = volumes.iter().map(|volume| {
            let report = volume.report();
            let state = report.condition.word();
            let (last_scrub_secs, scrub_findings) = volume.scrubbed().last();
            let overhead_bytes = report.overhead_bytes();
            VolumeLine { report, overhead_bytes, state, last_scrub_secs, scrub_findings }
        });
        Self {
            version: dulse_shared::version::current(),
            url: settings.url.clone(),
            cluster: settings.store.cluster(),
            masters: settings.masters.reported_to(),
            uptime_secs: settings.clock.since(state.started).as_secs(),
            volume_size_limit_bytes: settings
                .store
                .shared()
                .volume_size_limit_bytes
                .load(Ordering::Relaxed),
            dirs: settings.store.dirs(),
            volumes: lines.collect(),
            jobs: settings.maintenance.running(),
            now_secs: settings.clock.wall_secs(),
            unserved: settings.store.unserved(),
            foreign: settings.store.foreign().all().into_iter().map(ForeignLine::of).collect(),
            contradictions: settings.masters.contradictions(&settings.store),
        }
    }
}

impl ForeignLine {
    fn of(foreign: Foreign) -> Self {
        let Foreign { volume, refused } = foreign;
        let state = refused.unwrap_or_else(|| status::NOT_ADMITTED.to_owned());
        Self { id: volume.id, collection: volume.collection, state }
    }
}

const COLUMNS: [Column<VolumeLine>; 8] = [
    Column::text("Id", |a, b| a.report.id.cmp(&b.report.id)),
    Column::text("Collection", |a, b| a.report.collection.cmp(&b.report.collection)),
    Column::text("State", |a, b| a.state.cmp(b.state)),
    Column::number("Size", |a, b| a.report.size_bytes.cmp(&b.report.size_bytes)),
    Column::number("Needles", |a, b| a.report.live_needles.cmp(&b.report.live_needles)),
    Column::number("Garbage", |a, b| a.report.garbage_bytes.cmp(&b.report.garbage_bytes)),
    Column::text("TTL", |a, b| a.report.ttl.to_string().cmp(&b.report.ttl.to_string())),
    Column::text("Scrubbed", |a, b| a.last_scrub_secs.cmp(&b.last_scrub_secs)),
];

#[derive(Template)]
#[template(path = "server.html")]
struct ServerPage {
    frame: PageFrame,
    overview: Overview,
    table: Table<VolumeLine>,
    now: Sample,
    /// Each master's address, and its URL for this browser.
    masters: Vec<(String, String)>,
}

impl VolumeLine {
    fn is_writable(&self) -> bool {
        self.report.condition == Condition::Writable
    }

    fn state_words(&self) -> String {
        self.state.replace('_', " ")
    }

    /// The text against which the status page's filter matches this row.
    fn text(&self) -> String {
        let VolumeReport { id, collection, ttl, .. } = &self.report;
        format!("{id} {collection} {} {ttl}", self.state_words())
    }
}

impl ServerPage {
    fn further_volumes(&self, dir: &DirReport) -> u64 {
        dir.further_volumes(self.overview.volume_size_limit_bytes)
    }

    /// The problem to show at the top of the page, if any.
    fn trouble(&self) -> Option<String> {
        let Overview { cluster, dirs, unserved, .. } = &self.overview;
        if cluster.is_none() {
            return Some("Not connected to a master yet: check --master.".to_owned());
        }
        if let Some((dir, trouble)) = dirs.iter().find_map(|dir| Some((dir, dir.trouble.as_ref()?)))
        {
            return Some(format!("{} cannot be used: {trouble}", dir.dir));
        }
        if let Some(dir) = dirs.iter().find(|dir| dir.is_low) {
            return Some(format!("{} is low on space and accepts no new files.", dir.dir));
        }
        (!unserved.is_empty()).then(|| "Some volumes cannot be served: see below.".to_owned())
    }
}

fn server(state: &PublicPort, request: &Parts) -> Result<Response, Problem> {
    let mut overview = Overview::of(state);
    let table = Table::new(take(&mut overview.volumes), &COLUMNS, &request.uri, VolumeLine::text);
    // If clients reach this server by a host name of their choice, they reach the masters by that
    // name too.
    let host = request_host(&request.headers)
        .filter(|_| host_of(&state.settings.public_url) == HOST_PLACEHOLDER);
    let link = |master: &String| {
        let address = with_host(master, host.unwrap_or(host_of(master)));
        (master.clone(), state.http.url(&address, ""))
    };
    let masters: Vec<_> = overview.masters.iter().map(link).collect();
    let cluster = masters.first().map(|(_, url)| url.clone()).unwrap_or_default();
    let frame = PageFrame::new(Frame { cluster, tab: "" }, &request.uri);
    page(ServerPage { frame, overview, table, now: state.settings.history.now(), masters }.render())
}
