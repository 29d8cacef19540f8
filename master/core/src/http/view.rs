//! The data of the status page, rendered as HTML at `/ui` and as JSON at `/ui/status.json`.

mod volumes;

use std::collections::BTreeMap;

use dulse_master_raft::{cluster_state::ClusterState, finding::Finding, raft::Leadership};
use dulse_shared::{
    clock::Clock,
    duration::in_words,
    id::{ClusterId, ServerId},
    net::public_url::{direct_address, is_proxy_location},
    wire::{
        CodingStatus, DirReport, EventTargetStatus, FeatureLevel, MasterReport, S3Status,
        VolumeReport,
        inventory::Process,
        pending_copies::PendingCopies,
        server_state::ServerState,
        status::{DestinationStatus, Safety, Space},
    },
};
use serde::Serialize;

use self::volumes::count_by_state;
pub use self::volumes::{VolumeView, all_volumes, collection_label, volume_view};
use super::{disk_usage::DiskUsageView, overview::Overview, state::HttpState, status};
use crate::{
    cluster::boards::{EventScope, GatewayView, ListedEvent},
    health::{Assessment, Health, Tolerance, absences, drains::DrainStage, moves, processes},
    placement::{has_left, is_forgotten},
    plan::admission::{Admission, plan_admission},
    topology::{Topology, VolumeServer},
    volume_layout::{Capacity, Layouts, RepairProgressTotals},
};

/// The number of events on the cluster page. The events page shows them all.
const EVENTS_SHOWN: usize = 8;

/// All the data of the status page.
#[derive(Serialize)]
pub struct StatusView {
    pub version: &'static str,
    pub health: Health,
    #[serde(flatten)]
    pub information: ClusterDetails,
    pub dir: String,
    pub volume_size_limit_bytes: u64,
    pub default_replication: String,
    pub capacity: ClusterTotals,
    pub volumes: Vec<VolumeView>,
    /// The reason why each refused foreign volume is not imported into the cluster.
    pub refused: Vec<String>,
    /// A message for each volume report that contradicts the cluster state.
    pub contradictions: Vec<String>,
    /// The latest events, newest first.
    pub events: Vec<EventView>,
}

/// The cluster's health, without the list of volumes.
#[derive(Serialize)]
pub struct HealthView {
    #[serde(flatten)]
    health: Health,
    #[serde(flatten)]
    pub information: ClusterDetails,
    /// The number of volumes with each status.
    volumes: BTreeMap<&'static str, usize>,
}

/// The details of the cluster that both the status page and the health response show, besides the
/// verdict.
#[derive(Serialize)]
pub struct ClusterDetails {
    /// The cluster's id, or `None` until the cluster is initialized.
    pub cluster: Option<ClusterId>,
    /// The leader's public address, or an empty string if there is no leader.
    leader: String,
    is_leader: bool,
    term: u64,
    pub masters: Vec<MasterReport>,
    pub unreachable_masters: Vec<String>,
    pub servers: Vec<ServerView>,
    /// The addresses of the volume servers that have not reported to this master.
    unreported_servers: Vec<String>,
    pub safety: Safety,
    space: Space,
    /// The repairs and moves that are left. `None` unless a leader of this release reports them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending_copies: Option<PendingCopies>,
    #[serde(skip)]
    pub overview: Overview,
    pub feature_level: FeatureLevel,
    pub notices: Vec<Finding>,
    #[serde(skip)]
    private_notices: Vec<Finding>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub s3: Option<S3Status>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub event_targets: Vec<EventTargetStatus>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mirrors: Vec<DestinationStatus>,
    pub erasure_coding: CodingStatus,
    pub tolerance: Tolerance,
    pub disk_usage: DiskUsageView,
    pub gateways: Vec<GatewayView>,
    pub versions: Vec<Process>,
}

/// The cluster's totals.
#[derive(Serialize)]
pub struct ClusterTotals {
    pub servers: usize,
    pub volumes: usize,
    #[serde(flatten)]
    pub(super) left: Capacity,
    /// How much new data fits at the default replication.
    pub usable_bytes: u64,
    pub live_needles: u64,
    pub live_bytes: u64,
    pub garbage_bytes: u64,
    /// The number of volumes that lack a replica.
    pub under_replicated: usize,
    /// The number of volumes that cannot be read.
    pub unavailable: usize,
    pub repairs: RepairProgressTotals,
}

#[derive(Serialize)]
pub struct ServerView {
    pub id: String,
    pub url: String,
    /// The address at which external clients reach this very server, so never a proxy's location.
    pub public_url: String,
    #[serde(skip)]
    pub follows_request_host: bool,
    pub cluster_url: String,
    pub data_center: String,
    pub rack: String,
    /// The data center and rack for display, omitting default names.
    #[serde(skip)]
    pub location: String,
    pub version: String,
    pub is_alive: bool,
    pub state: ServerState,
    /// A description of the server's drain or maintenance period, or an empty string if it has
    /// neither.
    pub plan: String,
    #[serde(skip)]
    pub drain: Option<DrainStage>,
    /// Whether this server is dead, and another server has or had the same address.
    #[serde(skip)]
    pub shares_address: bool,
    /// Whether the server has reported to this master. If not, only its address and what the
    /// cluster state assigns to it are known.
    #[serde(skip)]
    pub has_reported: bool,
    pub heard_secs_ago: f64,
    /// The number of volumes on the server. If it is down, only those count whose replica or shard
    /// on it has not been replaced.
    pub volumes: usize,
    pub max_volumes: u64,
    pub free_slots: u64,
    /// The number of volumes that the server reports at an older epoch than the committed one.
    pub volumes_behind: usize,
    pub dirs: Vec<DirReport>,
}

#[derive(Serialize)]
pub struct EventView {
    #[serde(flatten)]
    pub event: ListedEvent,
    pub(super) secs_ago: u64,
}

/// Builds the data of the status page, without the list of volumes.
pub async fn status_view(state: &HttpState, events: EventScope) -> StatusView {
    let assessment = state.assessor.current().await;
    let layouts = state.cluster.layouts();
    let information = ClusterDetails::of(state, &assessment);
    let default_replication = state.default_replication().to_string();
    state.cluster.read(|replicated, topology| StatusView {
        version: status::VERSION,
        health: assessment.health.clone(),
        capacity: sums(&information.overview, replicated, topology, &layouts, &assessment),
        information,
        dir: state.dir.display().to_string(),
        volume_size_limit_bytes: layouts.volume_size_limit_bytes,
        default_replication,
        volumes: Vec::new(),
        refused: refused(replicated, topology),
        contradictions: assessment.describe_contradictions(&layouts),
        events: with_ages(state, state.cluster.events.newest_batched(EVENTS_SHOWN, events)),
    })
}

/// The last events, newest first.
pub fn event_views(state: &HttpState, most: usize, scope: EventScope) -> Vec<EventView> {
    with_ages(state, state.cluster.events.newest(most, scope))
}

fn with_ages(state: &HttpState, events: Vec<ListedEvent>) -> Vec<EventView> {
    let now_ms = state.cluster.clock.wall_ns() / 1_000_000;
    let view = |event: ListedEvent| EventView {
        secs_ago: now_ms.saturating_sub(event.at_ms) / 1_000,
        event,
    };
    events.into_iter().map(view).collect()
}

/// Builds the cluster's health view. It omits the list of volumes, so it is cheap enough to poll.
pub async fn health_view(state: &HttpState) -> HealthView {
    let assessment = state.assessor.current().await;
    state.cluster.rebuild_if_stale();
    let volumes = count_by_state(state);
    let information = ClusterDetails::of(state, &assessment);
    HealthView { health: assessment.health.clone(), information, volumes }
}

impl ClusterDetails {
    /// Adds what only a trusted client may see.
    pub(super) fn show_private_notices(&mut self) {
        for private in self.private_notices.drain(..) {
            if let Some(notice) = self.notices.iter_mut().find(|it| it.code == private.code) {
                *notice = private;
            }
        }
    }

    fn of(state: &HttpState, assessment: &Assessment) -> Self {
        let Leadership { leader, is_leader, term } = state.cluster.log.leadership();
        let (cluster, servers) = state.cluster.read(|replicated, topology| {
            (replicated.cluster, server_views(replicated, topology, &state.cluster.clock))
        });
        let overview = Overview::of(state, assessment);
        let unreported = servers.iter().filter(|server| !server.has_reported);
        Self {
            cluster,
            leader: leader.map(|leader| leader.public()).unwrap_or_default(),
            is_leader,
            term,
            masters: assessment.masters.clone(),
            unreachable_masters: assessment.unreachable_masters.clone(),
            unreported_servers: unreported.map(|server| server.url.clone()).collect(),
            servers,
            safety: assessment.safety(),
            space: overview.space(),
            pending_copies: assessment.pending_copies,
            overview,
            feature_level: state.cluster.feature_level(),
            notices: assessment.notices.clone(),
            private_notices: assessment.private_notices.clone(),
            s3: assessment.s3.clone(),
            event_targets: assessment.event_targets.clone(),
            mirrors: assessment.mirrors.clone(),
            erasure_coding: assessment.erasure_coding.clone(),
            tolerance: assessment.tolerance,
            disk_usage: DiskUsageView::of(&state.cluster),
            gateways: state.cluster.listed_gateways(),
            versions: processes::list(&state.cluster),
        }
    }
}

fn sums(
    overview: &Overview,
    replicated: &ClusterState,
    topology: &Topology,
    layouts: &Layouts,
    assessment: &Assessment,
) -> ClusterTotals {
    let reports: Vec<&VolumeReport> =
        replicated.configs().filter_map(|config| topology.last_report_of(config)).collect();
    let sum = |of: fn(&VolumeReport) -> u64| reports.iter().copied().map(of).sum();
    ClusterTotals {
        servers: topology.alive().count(),
        volumes: layouts.volumes.len(),
        left: layouts.capacity,
        usable_bytes: overview.usable_bytes,
        live_needles: sum(|report| report.live_needles),
        live_bytes: sum(|report| report.live_bytes),
        garbage_bytes: sum(|report| report.garbage_bytes),
        under_replicated: assessment.under_replicated_volumes,
        unavailable: assessment.unavailable_volumes,
        repairs: layouts.repairs,
    }
}

/// The number of volumes that `server` reports at an older epoch than the committed one. It is
/// usually 0, because a server catches up within a heartbeat. The epochs of a move do not count.
fn volumes_behind(server: &VolumeServer, replicated: &ClusterState, topology: &Topology) -> usize {
    let is_behind = |report: &&VolumeReport| {
        replicated.volumes.get(&report.id).is_some_and(|config| {
            config.epoch > report.epoch && !moves::is_moving(replicated, topology, config)
        })
    };
    server.volumes.values().filter(is_behind).count()
}

fn maintenance_of(replicated: &ClusterState, server: ServerId, now_secs: u64) -> String {
    let until_secs = replicated.awaited.get(&server).copied().unwrap_or(0);
    match until_secs.saturating_sub(now_secs) {
        0 => String::new(),
        secs => format!("in maintenance for another {}", in_words(secs)),
    }
}

fn server_views(replicated: &ClusterState, topology: &Topology, clock: &Clock) -> Vec<ServerView> {
    let now = clock.boot();
    let now_secs = clock.wall_secs();
    let absent = absences::volumes_of_absent(replicated, topology);
    let view = |server: &VolumeServer, drain: Option<DrainStage>| ServerView {
        id: server.id.to_string(),
        url: server.url.clone(),
        public_url: direct_address(&server.url, &server.public_url).to_owned(),
        follows_request_host: server.follows_request_host && !is_proxy_location(&server.public_url),
        cluster_url: server.cluster_url.clone(),
        data_center: server.data_center.clone(),
        rack: server.rack.clone(),
        location: server.named_location(),
        version: server.version.clone(),
        is_alive: server.is_alive,
        state: match (server.is_alive, server.stopping) {
            (true, false) if server.is_avoided => ServerState::Unreachable,
            (true, false) => ServerState::Alive,
            (true, true) => ServerState::Stopping,
            (false, true) => ServerState::Stopped,
            (false, false) => ServerState::Gone,
        },
        shares_address: !server.is_alive
            && topology.servers().any(|other| other.id != server.id && other.url == server.url),
        plan: match drain {
            Some(stage) => stage.words().to_owned(),
            None => maintenance_of(replicated, server.id, now_secs),
        },
        drain,
        has_reported: topology.has_reported(server.id),
        heard_secs_ago: now.since(server.last_seen).as_secs_f64(),
        volumes: absent.get(&server.id).copied().unwrap_or(server.volumes.len()),
        max_volumes: server.max_volumes(),
        free_slots: server.empty_slots(None),
        volumes_behind: volumes_behind(server, replicated, topology),
        dirs: server.dirs.clone(),
    };
    let servers = topology.sorted_by_location(|server| {
        // A drained server is listed until it is forgotten, or a master that never heard from it
        // takes over.
        let is_over = is_forgotten(replicated, topology, server.id)
            || (server.seq == 0 && has_left(replicated, topology, server));
        !server.url.is_empty() && !is_over
    });
    servers.into_iter().map(|it| view(it, DrainStage::of(replicated, topology, it.id))).collect()
}

fn refused(replicated: &ClusterState, topology: &Topology) -> Vec<String> {
    let foreign = topology
        .alive()
        .flat_map(|server| server.foreign.iter().map(move |foreign| (server, foreign)));
    let refused = foreign.filter_map(|(server, foreign)| {
        match plan_admission(replicated, topology, server, foreign) {
            Admission::Refused(refused) => Some(refused.reason),
            Admission::Admit(_) | Admission::Admitted(_) => None,
        }
    });
    refused.collect()
}

impl EventView {
    /// How long ago the event happened, in words.
    pub fn ago(&self) -> String {
        format!("{} ago", in_words(self.secs_ago))
    }
}

impl ServerView {
    /// The age of the server's last heartbeat, in words.
    pub fn last_contact(&self) -> String {
        if !self.has_reported {
            return "last contact unknown".to_owned();
        }
        format!("last seen {} ago", in_words(self.heard_secs_ago as u64))
    }
}
