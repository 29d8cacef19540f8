//! Assembles the layers of a master, starts their loops and serves its ports.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    Router,
    extract::{Request, State},
    middleware::{self, Next},
    response::Response,
};
use dulse_master_raft::{cluster_state::desired::DefaultReplication, raft::Raft};
use dulse_shared::{
    clock::Clock,
    history::{History, Look},
    net::{
        access::Protections,
        call::CallClient,
        metrics::{Metrics, RequestMetrics},
        peer::PeerClient,
        port::Port,
        tasks::Tasks,
    },
};

use super::{
    gauges,
    graphs::{self, ClusterTraffic},
};
use crate::{
    assign::{Assigner, forward::ASSIGN},
    catalog_service::CatalogService,
    cluster::{
        Cluster,
        boards::{AccessSettings, ConvergenceSettings},
        revision::RoundGate,
        upgrade,
    },
    coding::{self, Coordinator},
    config::MasterConfig,
    control::{
        cleanup, growth::Provisioner, liveness::Watches, marks, master_probes, progress,
        reachability, replication::ReplicationController,
    },
    convergence,
    health::{Assessor, forecast::Forecaster},
    http::{HandlerContext, HttpState, Relay, cluster_routes},
};

/// The interval between checks for heartbeat timeouts, and so the most by which one is detected
/// late. A server also times out only after four ticks.
const TICK: Duration = Duration::from_millis(500);
/// How often the leader checks for interrupted creations and expired volumes.
const UNFINISHED_TICK: Duration = Duration::from_secs(1);
/// The pause between two rebuilds of the layouts for applied Raft entries. It batches changes, and
/// delays a follower's lookups by the same time.
const APPLIED_PAUSE: Duration = Duration::from_millis(20);

/// Builds the state that the HTTP routes share, and starts the loops for replication, erasure
/// coding and convergence.
pub fn serving(
    config: MasterConfig,
    raft: &Raft,
    peers: PeerClient,
    clock: Clock,
    metrics: Metrics,
    tasks: &Tasks,
) -> HttpState {
    let options = config.options;
    let limit_bytes = config.volume_size_limit_bytes;
    let cluster = Arc::new(Cluster::new(Arc::new(raft.clone()), limit_bytes, clock));
    if let Some(tls) = &config.listening.tls {
        cluster.masters.own_tls.get_or_init(|| tls.clone());
    }
    cluster.access.configure(access_settings(&config));
    let default_replication = DefaultReplication {
        placement: config.default_replication,
        is_implicit: options.is_replication_implicit,
    };
    cluster
        .convergence
        .configure(ConvergenceSettings { default_replication, s3_only: options.s3_only });
    let replication =
        ReplicationController::new(cluster.clone(), peers.clone(), config.repair_delay);
    tasks.spawn("replicas", replication.run(tasks.clone()));
    tasks.spawn_loop("progress", progress::run(cluster.clone(), config.repair_delay));
    tasks.spawn("marks", marks::run(cluster.clone(), tasks.clone()));
    cluster.coding.configure(options.into());
    coding::register_metrics(&metrics, cluster.clone());
    let coordinator = Coordinator::new(cluster.clone(), peers.clone());
    tasks.spawn_loop("erasure coding", coordinator.run());
    let provisioner = Arc::new(Provisioner::new(cluster.clone(), peers.clone(), tasks.clone()));
    tasks.spawn_loop("convergence", convergence::run(cluster.clone(), peers.clone()));
    let assessor = Arc::new(Assessor::new(cluster.clone(), provisioner.clone(), peers.clone()));
    tasks.spawn_loop("assessment", assessor.clone().keep_relaying());
    let assigner = Arc::new(Assigner::new(cluster.clone(), provisioner));
    Arc::new(HandlerContext {
        assessor,
        assignments: CallClient::new(peers.clone(), ASSIGN),
        assigner,
        relay: Relay::new(
            config.listening.tls.as_ref().map(|tls| &tls.authorities),
            config.dir.clone(),
            raft.disk_progress().clone(),
        ),
        watches: Watches::new(cluster.clone(), peers.clone(), tasks.clone()),
        cluster,
        peers,
        max_needle_bytes: config.max_needle_bytes,
        access: config.listening.access_with(options.s3_only),
        s3_only: options.s3_only,
        tokens: config.listening.tokens,
        dir: config.dir,
        metrics,
        tasks: tasks.clone(),
        s3_port: OnceLock::new(),
        history: History::default(),
        s3_history: History::default(),
        forecaster: Forecaster::default(),
        admin_key: options.admin_key,
    })
}

fn access_settings(config: &MasterConfig) -> AccessSettings {
    let options = config.options;
    AccessSettings {
        trusted_clients: config.trusted_clients.clone(),
        is_trust_implicit: options.is_trust_implicit,
        protections: Protections {
            trusted_uploads_only: options.trusted_uploads_only,
            ..Protections::of(&config.listening.tokens, options.s3_only)
        },
        admits_all_local_users: config.listening.admits_all_local_users(),
        keep_deleted: options.keep_deleted,
    }
}

pub fn spawn_loops(http: &HttpState, raft: &Raft, tasks: &Tasks) {
    tasks.spawn_loop("applied changes", follow_applied(http.cluster.clone(), raft.clone()));
    let raise = upgrade::keep_at_lowest(http.cluster.clone(), raft.clone(), http.peers.clone());
    tasks.spawn_loop("feature level", raise);
    let cluster = http.cluster.clone();
    gauges::register(&http.metrics, cluster.clone(), http.assessor.clone());
    tasks.spawn_loop("master tick", async move {
        loop {
            tokio::time::sleep(cluster.clock.until_tick(TICK)).await;
            cluster.tick();
        }
    });
    let http_too = http.clone();
    let inner = tasks.clone();
    let mut traffic = ClusterTraffic::default();
    tasks.spawn("history", async move {
        let look = || traffic.look(&http_too.cluster, &http_too.assessor);
        http_too.history.keep(http_too.cluster.clock.clone(), inner, look).await;
    });
    let http_too = http.clone();
    let inner = tasks.clone();
    tasks.spawn("S3 history", async move {
        let look = || Look { traffic: http_too.cluster.gateways.traffic(), ..Look::default() };
        http_too.s3_history.keep(http_too.cluster.clock.clone(), inner, look).await;
    });
    tasks.spawn("graph file", graphs::file::keep(http.clone()));
    let http_too = http.clone();
    let inner = tasks.clone();
    tasks.spawn("forecast", async move {
        http_too.forecaster.observe(&http_too.cluster, &inner).await;
    });
    tasks.spawn_loop("master probes", master_probes::run(http.cluster.clone(), http.peers.clone()));
    tasks.spawn_loop("cleanup", cleanup::run(http.cluster.clone(), http.peers.clone()));
    tasks.spawn_loop("server probes", reachability::run(http.cluster.clone(), http.peers.clone()));
    let assigner = http.assigner.clone();
    let inner = tasks.clone();
    let cluster = http.cluster.clone();
    tasks.spawn("unfinished volumes", async move {
        let mut expiry = RoundGate::default();
        while inner.pause(cluster.clock.until_tick(UNFINISHED_TICK)).await {
            assigner.provisioner().complete_creations().await;
            if expiry.admits(cluster.revision(), (), cluster.clock.boot()) {
                assigner.provisioner().delete_expired().await;
            }
        }
    });
}

/// Rebuilds the layouts whenever a Raft entry is applied, because every master serves lookups from
/// its own layouts.
async fn follow_applied(cluster: Arc<Cluster>, raft: Raft) {
    let mut seen = raft.applied.index();
    loop {
        seen = raft.applied.after(seen).await;
        cluster.refresh();
        tokio::time::sleep(APPLIED_PAUSE).await;
    }
}

/// Starts serving the public port and the cluster port, and returns the cluster port's routes other
/// than Raft's. Those run in the background, because Raft's threads serve that port and must stay
/// responsive.
pub fn serve(
    http: HttpState,
    (public, public_routes): (Port, Router),
    (cluster, operator_routes): (Port, Router<HttpState>),
    raft: &Raft,
    catalog: &CatalogService,
    tasks: &Tasks,
) -> Router {
    let metrics = http.metrics.clone();
    let clock = http.cluster.clock.clone();
    let requests = RequestMetrics::register(&metrics, "master");
    public.serve(public_routes, requests, clock.clone(), tasks);
    let background = middleware::from_fn_with_state(tasks.clone(), in_background);
    let routes = cluster_routes(http, operator_routes).merge(catalog.routes());
    let routes = routes.layer(background);
    let requests = RequestMetrics::register(&metrics, "master_cluster");
    let tasks = tasks.on(raft.runtime().clone());
    cluster.serve_cluster(routes.clone().merge(raft.routes(&tasks)), requests, clock, &tasks);
    routes
}

async fn in_background(State(tasks): State<Tasks>, request: Request, next: Next) -> Response {
    tasks.done_in_background(next.run(request)).await
}
