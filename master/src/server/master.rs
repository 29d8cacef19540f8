//! [`Master`]: opens the two ports, starts Raft, and spawns the background loops.

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use axum::{
    Extension, Router,
    extract::{Request, State},
    middleware::{self, Next},
    response::Response,
};
use dulse_shared::{
    clock::Clock,
    history::{History, Look},
    id::ReplicaPlacement,
    net::{
        address::ServerAddress,
        gateway::Caller,
        metrics::{Metrics, RequestMetrics},
        peer::PeerClient,
        port::Port,
        server::Answer,
        tasks::Tasks,
    },
};
use futures_util::future::BoxFuture;

use super::{error::MasterStartError, gauges, graphs::ClusterTraffic};
use crate::{
    assign::{Assigner, Combiner},
    catalog_service::CatalogService,
    cluster::{Cluster, boards::Settings, upgrade},
    cluster_state::desired::DefaultReplication,
    coding::{self, Coordinator},
    config::{MasterConfig, MasterOptions},
    control::{
        growth::Provisioner, liveness::Watches, marks, master_probes, reachability,
        replication::ReplicationController,
    },
    convergence,
    health::{Assessor, forecast::Forecaster},
    http::{HttpState, LocalServer, Relay, Serving, cluster_routes, public_router},
    raft::{Raft, RaftConfig},
    recovery::continuation,
};

/// How often heartbeat timeouts are checked, and so the most by which one is detected late.
const TICK: Duration = Duration::from_millis(500);
/// How often the leader checks for interrupted creations and expired volumes.
const UNFINISHED_TICK: Duration = Duration::from_secs(1);
/// How often a starting master checks for a leader.
const READY_PAUSE: Duration = Duration::from_millis(20);
/// The pause between two rebuilds for applied entries. It batches changes, and delays a follower's
/// lookups by as much.
const APPLIED_PAUSE: Duration = Duration::from_millis(20);

/// A master, which serves until its `Tasks` stop.
pub struct Master {
    public_address: SocketAddr,
    cluster_address: SocketAddr,
    pub(super) raft: Raft,
    catalog: CatalogService,
    pub(super) public_routes: Router,
    pub(super) cluster_routes: Router,
    pub(super) http: HttpState,
}

impl Master {
    /// Binds the ports, opens the replicated state in the data directory, and starts to serve.
    pub async fn start(
        config: MasterConfig,
        clock: Clock,
        metrics: Metrics,
        tasks: &Tasks,
    ) -> Result<Self, MasterStartError> {
        Self::start_with(config, MasterOptions::default(), clock, metrics, tasks).await
    }

    /// Like [`Master::start`], with options.
    pub async fn start_with(
        config: MasterConfig,
        options: MasterOptions,
        clock: Clock,
        metrics: Metrics,
        tasks: &Tasks,
    ) -> Result<Self, MasterStartError> {
        Self::start_boxed(config, options, clock, metrics, tasks).await
    }

    /// Not async: the crate that awaits an `async fn` compiles it, and with it every task that it spawns.
    fn start_boxed(
        config: MasterConfig,
        options: MasterOptions,
        clock: Clock,
        metrics: Metrics,
        tasks: &Tasks,
    ) -> BoxFuture<'_, Result<Self, MasterStartError>> {
        Box::pin(Self::assemble(config, options, clock, metrics, tasks))
    }

    async fn assemble(
        config: MasterConfig,
        options: MasterOptions,
        clock: Clock,
        metrics: Metrics,
        tasks: &Tasks,
    ) -> Result<Self, MasterStartError> {
        let (at, identity) = (&config.listening, config.listening.identity.as_ref());
        let public = Port::open_for_clients(at, config.port, "--master-port").await?;
        let flag = "--master-cluster-port";
        let cluster = Port::open_for_cluster(at, config.cluster_port, flag).await?;
        let (public_address, cluster_address) = (public.address, cluster.address);
        let address = advertised(&at.advertise, public_address, cluster_address)?;
        check_peers(&config.peers, &address)?;
        let client = PeerClient::new(identity);
        let raft_config = RaftConfig {
            dir: config.dir.clone(),
            address,
            peers: config.peers.clone(),
            client: client.clone(),
            beside: config.beside.clone(),
            options,
        };
        let has_peers = config.peers.len() > 1;
        let raft = Raft::start(raft_config, tasks).await?;
        raft.register_metrics(&metrics);
        let http = serving(config, options, &raft, client.clone(), clock, metrics, tasks);
        let catalog =
            CatalogService::start(raft.clone(), http.cluster.clone(), client, has_peers, tasks);
        spawn_loops(&http, tasks);
        tasks.spawn_loop("applied changes", follow_applied(http.cluster.clone(), raft.clone()));
        let public_routes = public_router(http.clone());
        let cluster_routes =
            serve(http.clone(), (public, public_routes.clone()), cluster, &raft, &catalog, tasks);
        Ok(Self {
            public_address,
            cluster_address,
            raft,
            catalog,
            public_routes,
            cluster_routes,
            http,
        })
    }

    /// Where the public port listens.
    pub fn public_address(&self) -> SocketAddr {
        self.public_address
    }

    /// Where the cluster port listens.
    pub fn cluster_address(&self) -> SocketAddr {
        self.cluster_address
    }

    /// The public port's routes for an S3 gateway in this process. Never serve it on a port.
    pub fn door(&self) -> Router {
        self.public_routes.clone().layer(Extension(Caller::Gateway))
    }

    /// Raises the feature level if this master and the volume server in its process are the whole cluster.
    /// Call it once that server is ready.
    pub async fn finalize_upgrade_if_alone(&self) {
        if let Err(problem) = upgrade::finalize_if_alone(&self.http.cluster, &self.http.peers).await
        {
            tracing::warn!("cannot finalize the upgrade: {problem}");
        }
        // Before the first upload, so that its volume is raised if the server gains peers.
        convergence::record_default(&self.http.cluster, &self.http.peers).await;
    }

    /// The replica placement of an assignment that names none.
    pub fn default_replication(&self) -> ReplicaPlacement {
        self.http.cluster.convergence.default_replication()
    }

    /// Lets `/submit` call the volume server in this process, whose address is `url`, without a connection.
    #[doc(hidden)]
    pub fn attach_volume_server(&self, url: &str, public_routes: impl Answer) {
        self.http.relay.attach(LocalServer::new(url, public_routes));
    }

    /// Tells the file browser on which port this process serves S3.
    pub fn note_s3(&self, port: u16) {
        let _ = self.http.s3_port.set(port);
    }

    /// The embedded S3 catalog.
    pub fn catalog(&self) -> &CatalogService {
        &self.catalog
    }

    /// Resolves once the cluster has a leader. A new cluster has none until all its peers are
    /// running.
    pub async fn ready(&self) {
        while !self.is_ready() {
            tokio::time::sleep(READY_PAUSE).await;
        }
        // A single master's changed flag is then in force for the first upload.
        if self.raft.status.leads_nobody() {
            convergence::record_default(&self.http.cluster, &self.http.peers).await;
        }
    }

    /// Whether this master has the cluster's state and knows a leader.
    pub fn is_ready(&self) -> bool {
        let leadership = self.raft.status.leadership();
        let has_leader = leadership.is_leader || leadership.leader.is_some();
        has_leader && self.raft.applied.read(|state| state.cluster.is_some())
    }

    /// Transfers leadership, before this master stops.
    pub async fn leave(&self) {
        self.raft.leave().await;
        self.catalog.await_witness().await;
    }

    /// Closes the replicated state. Stop and drain the tasks first.
    pub async fn stop(&self) {
        self.raft.stop().await;
    }
}

/// The address for other servers, with the ports that were actually bound.
fn advertised(
    host: &str,
    public: SocketAddr,
    cluster: SocketAddr,
) -> Result<ServerAddress, MasterStartError> {
    let address = format!("{host}:{}.{}", public.port(), cluster.port());
    address.parse().map_err(|_| MasterStartError::Advertise { address: host.to_owned() })
}

/// Assembles what the routes share, and starts the loops of replication, erasure coding,
/// convergence and recovery.
fn serving(
    config: MasterConfig,
    options: MasterOptions,
    raft: &Raft,
    peers: PeerClient,
    clock: Clock,
    metrics: Metrics,
    tasks: &Tasks,
) -> HttpState {
    let limit_bytes = config.volume_size_limit_bytes;
    let cluster = Arc::new(Cluster::new(Arc::new(raft.clone()), limit_bytes, clock));
    if let Some(tls) = &config.listening.tls {
        cluster.masters.own_tls.get_or_init(|| tls.clone());
    }
    let default_replication = DefaultReplication {
        placement: config.default_replication,
        is_implicit: options.is_replication_implicit,
    };
    cluster.convergence.configure(Settings { default_replication, s3_only: options.s3_only });
    let replication =
        ReplicationController::new(cluster.clone(), peers.clone(), config.repair_delay);
    tasks.spawn("replicas", replication.run(tasks.clone()));
    tasks.spawn("marks", marks::run(cluster.clone(), tasks.clone()));
    cluster.coding.configure(options.into());
    coding::register_metrics(&metrics, cluster.clone());
    let coordinator = Coordinator::new(cluster.clone(), peers.clone());
    tasks.spawn_loop("erasure coding", coordinator.run());
    let provisioner = Arc::new(Provisioner::new(cluster.clone(), peers.clone(), tasks.clone()));
    tasks.spawn_loop("convergence", convergence::run(cluster.clone(), peers.clone()));
    let recovery = continuation::run(cluster.clone(), raft.clone(), peers.clone(), tasks.clone());
    tasks.spawn_in_background(recovery);
    let assessor = Arc::new(Assessor::new(cluster.clone(), provisioner.clone(), peers.clone()));
    tasks.spawn_loop("assessment", assessor.clone().keep_relaying());
    let assigner = Arc::new(Assigner::new(cluster.clone(), provisioner));
    Arc::new(Serving {
        assessor,
        combiner: Combiner::new(cluster.clone(), assigner.clone(), peers.clone(), tasks),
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

fn spawn_loops(http: &HttpState, tasks: &Tasks) {
    let cluster = http.cluster.clone();
    gauges::register(&http.metrics, cluster.clone(), http.assessor.clone());
    tasks.spawn_loop("master tick", async move {
        loop {
            tokio::time::sleep(cluster.clock.until_tick(TICK)).await;
            cluster.tick();
        }
    });
    let (http_too, inner, mut traffic) = (http.clone(), tasks.clone(), ClusterTraffic::default());
    tasks.spawn("history", async move {
        let look = || traffic.look(&http_too.cluster, &http_too.assessor);
        http_too.history.keep(http_too.cluster.clock.clone(), inner, look).await;
    });
    let (http_too, inner) = (http.clone(), tasks.clone());
    tasks.spawn("S3 history", async move {
        let look = || Look { traffic: http_too.cluster.gateways.traffic(), ..Look::default() };
        http_too.s3_history.keep(http_too.cluster.clock.clone(), inner, look).await;
    });
    let (http_too, inner) = (http.clone(), tasks.clone());
    tasks.spawn("forecast", async move {
        http_too.forecaster.observe(&http_too.cluster, &inner).await;
    });
    tasks.spawn_loop("master probes", master_probes::run(http.cluster.clone(), http.peers.clone()));
    tasks.spawn_loop("server probes", reachability::run(http.cluster.clone(), http.peers.clone()));
    let (assigner, inner) = (http.assigner.clone(), tasks.clone());
    let clock = http.cluster.clock.clone();
    tasks.spawn("unfinished volumes", async move {
        while inner.pause(clock.until_tick(UNFINISHED_TICK)).await {
            assigner.provisioner().complete_creations().await;
            assigner.provisioner().delete_expired().await;
        }
    });
}

/// Every master serves lookups from its own layouts, so they are rebuilt as soon as an entry is
/// applied.
async fn follow_applied(cluster: Arc<Cluster>, raft: Raft) {
    let mut seen = raft.applied.index();
    loop {
        seen = raft.applied.after(seen).await;
        cluster.refresh();
        tokio::time::sleep(APPLIED_PAUSE).await;
    }
}

/// Starts to serve both ports. Raft's threads serve the cluster port and must stay responsive, so
/// its other routes run in the background. Returns those routes.
fn serve(
    http: HttpState,
    (public, public_routes): (Port, Router),
    cluster: Port,
    raft: &Raft,
    catalog: &CatalogService,
    tasks: &Tasks,
) -> Router {
    let (metrics, clock) = (http.metrics.clone(), http.cluster.clock.clone());
    let requests = RequestMetrics::register(&metrics, "master");
    public.serve(public_routes, requests, clock.clone(), tasks);
    let background = middleware::from_fn_with_state(tasks.clone(), in_background);
    let routes = cluster_routes(http).merge(catalog.routes());
    let routes = routes.layer(background);
    let requests = RequestMetrics::register(&metrics, "master_cluster");
    let tasks = tasks.on(raft.runtime().clone());
    cluster.serve_cluster(routes.clone().merge(raft.routes()), requests, clock, &tasks);
    routes
}

async fn in_background(State(tasks): State<Tasks>, request: Request, next: Next) -> Response {
    tasks.done_in_background(next.run(request)).await
}

/// Other masters must reach this one at the address that it advertises.
fn check_peers(peers: &[ServerAddress], here: &ServerAddress) -> Result<(), MasterStartError> {
    if peers.is_empty() || peers.contains(here) {
        return Ok(());
    }
    let peers: Vec<String> = peers.iter().map(ToString::to_string).collect();
    Err(MasterStartError::NotAmongPeers { here: here.to_string(), peers: peers.join(",") })
}
