//! One volume with its replicas and shards: the page `/ui/volumes/ID`, and `/cluster/volumes/ID` in JSON.

use askama::Template;
use axum::{extract::State, http::Uri, response::IntoResponse};
use dulse_master_core::{
    coding::coding_status,
    health::absences::absent_servers,
    http::{
        params::{Params, bad_request},
        render::Reply,
        state::HttpState,
        view::{VolumeView, volume_view},
    },
    topology::{Topology, addresses::no_such_volume},
};
use dulse_shared::{
    id::{ServerId, VolumeId},
    net::pages::{PageFrame, page},
    wire::{Problem, ShardState, ShardStatus, VolumeConfig, VolumeReport, VolumeState},
};
use serde::Serialize;

use super::frame::frame;

#[derive(Serialize)]
pub(super) struct VolumeDetail {
    #[serde(flatten)]
    pub(super) volume: VolumeView,
    pub(super) replicas: Vec<ReplicaView>,
    pub(super) shards: Vec<ShardStatus>,
    /// The servers whose replica or shard cannot be read, including former members.
    absent_servers: Vec<String>,
}

#[derive(Serialize)]
pub(super) struct ReplicaView {
    pub(super) server: String,
    pub(super) role: &'static str,
    pub(super) state: &'static str,
    /// The server's last report on this replica, kept even while the server is unreachable.
    report: Option<VolumeReport>,
}

#[derive(Template)]
#[template(path = "volume.html")]
struct VolumePage {
    frame: PageFrame,
    detail: VolumeDetail,
    now_secs: u64,
}

#[derive(Template)]
#[template(path = "no_volume.html")]
struct ProblemPage {
    frame: PageFrame,
    message: String,
}

impl ReplicaView {
    /// The CSS class that colours the replica by whether it can be relied on for reads.
    pub(super) fn css_class(&self) -> &'static str {
        match self.state {
            "unreachable" | "missing" | "damaged" | "failed" => "bad",
            "corrupt" | "starting" | "stuck" => "warn",
            _ if self.role == "catching up" => "warn",
            _ => "good",
        }
    }
}

fn detail(state: &HttpState, uri: &Uri) -> Result<VolumeDetail, Problem> {
    let id = uri.path().rsplit('/').next().unwrap_or_default();
    let id = id.parse::<VolumeId>().map_err(|error| bad_request(error.to_string()))?;
    detail_of(state, id)
}

pub(super) fn detail_of(state: &HttpState, id: VolumeId) -> Result<VolumeDetail, Problem> {
    state.cluster.cluster_id()?;
    let coded = coding_status(&state.cluster).volumes.into_iter().find(|coded| coded.id == id);
    let layouts = state.cluster.layouts();
    state.cluster.read(|replicated, topology| {
        let config = replicated.volume(id).ok_or_else(|| no_such_volume(id))?;
        let absent = absent_servers(replicated, topology, config);
        Ok(VolumeDetail {
            volume: volume_view(config, replicated, topology, &layouts),
            replicas: replicas(config, topology),
            shards: coded.map(|coded| coded.shards).unwrap_or_default(),
            absent_servers: absent.into_iter().map(|id| topology.name_of(id)).collect(),
        })
    })
}

fn replicas(config: &VolumeConfig, topology: &Topology) -> Vec<ReplicaView> {
    let view = |id: ServerId, role| {
        let server = topology.server(id);
        let report = server.and_then(|server| server.volumes.get(&config.id)).cloned();
        let state = match &report {
            _ if !server.is_some_and(|server| server.is_alive) => "unreachable",
            Some(report) => report.condition.word(),
            None => "missing",
        };
        ReplicaView { server: topology.name_of(id), role, state, report }
    };
    let mut replicas = Vec::new();
    for member in &config.members {
        let is_primary = replicas.is_empty() && config.state == VolumeState::Writable;
        replicas.push(view(member.server, if is_primary { "primary" } else { "replica" }));
    }
    if let VolumeState::Repairing { target } = config.state {
        replicas.push(view(target, "catching up"));
    }
    replicas
}

pub(super) async fn as_page(State(state): State<HttpState>, uri: Uri) -> Reply {
    let detail = match detail(&state, &uri) {
        Ok(detail) => detail,
        Err(problem) => {
            let html =
                ProblemPage { frame: frame("Volumes", &uri), message: problem.message.clone() };
            return Ok((problem.into_response().status(), page(html.render())?).into_response());
        }
    };
    let now_secs = state.cluster.clock.wall_secs();
    page(VolumePage { frame: frame("Volumes", &uri), detail, now_secs }.render())
}

pub(super) async fn as_json(State(state): State<HttpState>, uri: Uri, params: Params) -> Reply {
    params.reply(&detail(&state, &uri)?)
}
