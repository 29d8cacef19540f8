//! Assembles, starts and stops a volume server.
//!
//! A start binds both ports, locks the directories, opens the volumes, reports to the masters and
//! serves. A stop, after the tasks have drained, commits the queued writes and checkpoints every
//! volume.

use std::{
    io,
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use dulse_shared::{
    clock::Clock,
    history::{History, Look},
    net::{
        access::Protections,
        gateway::{gateway_routes, trusted_routes},
        metered::Metered,
        metrics::{Metrics, RequestMetrics},
        peer::PeerClient,
        port::{BindError, Port},
        tasks::Tasks,
    },
    traffic::TrafficCounter,
    wire::{DirReport, Incarnation, Warning, undelete::DEFAULT_KEEP_DELETED},
};
use futures_util::future::BoxFuture;
use tokio::{
    sync::{mpsc::UnboundedReceiver, watch},
    task::spawn_blocking,
};

use crate::{
    cluster::{
        access::ClientAccess,
        admin::cluster_routes,
        erase::erase_routes,
        heartbeat::report_to_all,
        masters::Masters,
        report_context::{Introduction, ReportContext},
        report_numbers::ReportNumbers,
        saved_copies::SavedFileCopier,
        tokens::TokenKeeper,
    },
    coding::{self, CodingService},
    config::{VolumeServerConfig, offset_width},
    disk::{DataDirError, Disk, FileSystems, open_data_dirs_on},
    engine::{
        clock_trust::ClockTrust,
        lease::Lease,
        log::{Job, Outbox},
        metrics::EngineMetrics,
        open::Opener,
        retention::Retention,
        tombstones::TombstonePolicy,
        volume::Shared,
    },
    http::{HttpSettings, PublicPort, listing_routes, small_read_routes, undelete_routes},
    io::blocking::on_blocking_pool,
    maintenance::{Maintenance, purge},
    replication::{Replicator, warn_primaries},
    store::{ReportTable, Store, gauges, stalls::watch_disks},
};

/// The file systems that this process uses. It runs one volume server per disk, and servers whose
/// directories share a file system must not claim its space twice.
static FILE_SYSTEMS: FileSystems = FileSystems::new();

/// Why a volume server does not start.
#[derive(Debug, thiserror::Error)]
pub enum VolumeStartError {
    /// A data directory cannot be used.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// A port cannot be listened on.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// Any other I/O error.
    #[error("cannot start the volume server: {0}")]
    Io(#[from] io::Error),
}

/// A running volume server.
#[derive(Debug)]
pub struct VolumeServer {
    store: Store,
    public: SocketAddr,
    cluster: SocketAddr,
    /// The cluster port's advertised address.
    cluster_url: String,
    masters: Arc<Masters>,
    acknowledged: watch::Receiver<bool>,
    report_numbers: Arc<ReportNumbers>,
    /// The id of this run of the server process.
    incarnation: Incarnation,
    gateway_port: Option<PublicPort>,
    routes: Option<PublicPort>,
    metered_routes: Option<Metered<PublicPort>>,
    traffic: Arc<TrafficCounter>,
}

impl VolumeServer {
    /// Starts a server. It serves reads when this returns, and accepts writes once a master has
    /// acknowledged it: see [`VolumeServer::ready`].
    ///
    /// The data directories are on `disk`. The servers of a process share the space and the progress
    /// of disks that report the same device number.
    ///
    /// This is not an `async fn`, because the crate that awaits one would compile it, along with
    /// every task that it spawns.
    pub fn start(
        disk: Arc<dyn Disk>,
        config: VolumeServerConfig,
        clock: Clock,
        metrics: Metrics,
        tasks: &Tasks,
    ) -> BoxFuture<'_, Result<Self, VolumeStartError>> {
        Box::pin(Self::assemble(disk, config, clock, metrics, tasks))
    }

    async fn assemble(
        disk: Arc<dyn Disk>,
        config: VolumeServerConfig,
        clock: Clock,
        metrics: Metrics,
        tasks: &Tasks,
    ) -> Result<Self, VolumeStartError> {
        let at = &config.listening;
        let public = Port::open_for_clients(at, config.port, "--volume-port").await?;
        let flag = "--volume-cluster-port";
        let cluster = Port::open_for_cluster(at, config.cluster_port, flag).await?;
        let run = Incarnation(clock.wall_ns());
        let (store, jobs) = open_store(disk, &config, run, &clock, &metrics).await?;
        gauges::register(&metrics, store.clone());
        watch_disks(&store, tasks);
        let peers = PeerClient::new(at.identity.as_ref());
        let replicator = Replicator::new(store.clone(), peers, tasks.clone(), config.repair_rate);
        tasks.spawn("links", replicator.clone().run(jobs));
        tasks.spawn("exhausted replicas", warn_primaries(replicator.clone()));
        let coding = CodingService::start(&replicator, tasks).await?;
        let (acknowledge, acknowledged) = watch::channel(false);
        let masters = Arc::new(masters_of(&config, &store));
        let mut server = Self {
            store,
            public: public.address,
            cluster: cluster.address,
            cluster_url: cluster.reached_at(&at.advertise),
            masters,
            acknowledged,
            report_numbers: Arc::default(),
            incarnation: run,
            gateway_port: None,
            routes: None,
            metered_routes: None,
            traffic: Arc::default(),
        };
        let maintenance = Maintenance::new(server.store.clone(), config.routine, &clock, &metrics);
        server.report(&config, &replicator, &maintenance, tasks, acknowledge);
        maintenance.spawn(tasks);
        tasks.spawn("trash", purge::run(server.store.clone(), tasks.clone()));
        let port = PublicPort::new(HttpSettings {
            store: server.store.clone(),
            links: replicator.clone(),
            maintenance: maintenance.clone(),
            clock: clock.clone(),
            metrics: metrics.clone(),
            traffic: server.traffic.clone(),
            history: server.keep_history(&clock, tasks),
            tasks: tasks.clone(),
            public_url: server.public_url(&config),
            url: server.url(&config),
            masters: server.masters.clone(),
            tokens: config.listening.tokens,
            authorities: config.listening.tls.map(|tls| tls.authorities),
            read_mode: config.read_mode,
            max_needle_bytes: config.max_needle_bytes,
        })
        .with_compression(!config.options.is_compression_off);
        let requests = RequestMetrics::register(&metrics, "volume");
        port.spawn_loops();
        let gateway_port = server.gateway_port.insert(port.for_gateways()).clone();
        let port = server.routes.insert(port.with_access(config.options)).clone();
        server.metered_routes = Some(Metered::new(port.clone(), requests.clone(), clock.clone()));
        public.serve(port.clone(), requests, clock.clone(), tasks);
        let requests = RequestMetrics::register(&metrics, "volume_cluster");
        let routes = admin_routes(&server, replicator, coding, maintenance, tasks);
        let routes = routes.merge(fid_routes(gateway_port, &port));
        cluster.serve_cluster(routes, requests, clock, tasks);
        Ok(server)
    }

    /// Starts reporting to every master.
    fn report(
        &self,
        config: &VolumeServerConfig,
        replicator: &Replicator,
        maintenance: &Maintenance,
        tasks: &Tasks,
        acknowledge: watch::Sender<bool>,
    ) {
        self.masters.is_own_opening.store(config.options.awaits_own_master, Ordering::Relaxed);
        let introduction = Introduction {
            incarnation: self.incarnation,
            public_url: self.public_url(config),
            url: self.url(config),
            cluster_url: self.cluster_url.clone(),
            access: config.listening.access_with(config.options.s3_only),
            data_center: config.data_center.clone(),
            rack: config.rack.clone(),
            large_volumes: config.large_volumes,
            max_needle_bytes: config.max_needle_bytes,
        };
        let reports = ReportContext {
            store: self.store.clone(),
            replicator: replicator.clone(),
            maintenance: maintenance.clone(),
            introduction,
            tls: config.listening.tls.clone(),
            peers: PeerClient::new(config.listening.identity.as_ref()),
            tasks: tasks.clone(),
            acknowledged: acknowledge,
            numbers: self.report_numbers.clone(),
            masters: self.masters.clone(),
            traffic: self.traffic.clone(),
            tokens: TokenKeeper::new(self.store.clone()),
            redundancy: Arc::default(),
            upkeep: Arc::default(),
            admits_all_local_users: config.listening.admits_all_local_users(),
            is_beside_master: config.options.is_beside_master,
            repair_rate: config.repair_rate,
            is_draining: Arc::default(),
        };
        tasks.spawn("masters", report_to_all(reports));
    }

    /// Starts recording the samples for the status page's graphs.
    fn keep_history(&self, clock: &Clock, tasks: &Tasks) -> Arc<History> {
        let history = Arc::<History>::default();
        let kept = history.clone();
        let clock = clock.clone();
        let inner = tasks.clone();
        let store = self.store.clone();
        let traffic = self.traffic.clone();
        let look = move || Look {
            traffic: traffic.total(),
            used_bytes: ReportTable::of(&store).size_bytes(),
            free_bytes: store.free_bytes(),
        };
        tasks.spawn("history", async move { kept.keep(clock, inner, look).await });
        history
    }

    /// The advertised `host:port` of the public port.
    fn url(&self, config: &VolumeServerConfig) -> String {
        format!("{}:{}", config.listening.advertise, self.public.port())
    }

    /// The address for clients, which `--public-url` may override.
    fn public_url(&self, config: &VolumeServerConfig) -> String {
        config.public_url.clone().unwrap_or_else(|| self.url(config))
    }

    /// The public port's routes for an S3 gateway in this process. They can access S3's needles and
    /// check no tokens, so never serve them on a port.
    pub fn door(&self) -> Option<PublicPort> {
        self.gateway_port.clone()
    }

    /// The routes of the public port, for a process that also serves them on another port.
    pub fn public_routes(&self) -> Option<PublicPort> {
        self.routes.clone()
    }

    /// The routes of the public port, for a caller in this process. Its requests count in the
    /// port's metrics.
    pub fn metered_routes(&self) -> Option<Metered<PublicPort>> {
        self.metered_routes.clone()
    }

    /// Replaces the warnings that heartbeats carry on behalf of the process. Masters show them as findings.
    pub fn report_for_process(&self, warnings: Vec<Warning>) {
        *self.masters.process_warnings.lock() = warnings;
    }

    /// Records that the master in this process has begun to serve.
    pub fn note_own_master(&self) {
        self.masters.note_own_master();
    }

    /// The address of the public port.
    pub fn public_address(&self) -> SocketAddr {
        self.public
    }

    /// The address of the cluster port.
    pub fn cluster_address(&self) -> SocketAddr {
        self.cluster
    }

    /// The data directories and their capacity.
    pub fn room(&self) -> Vec<DirReport> {
        self.store.dirs()
    }

    /// Resolves once a leading master has acknowledged this server. Never resolves if the process
    /// stops first, so the caller must also watch for that.
    pub async fn ready(&self) {
        let mut acknowledged = self.acknowledged.clone();
        let is_ready = acknowledged.wait_for(|is_acknowledged| *is_acknowledged).await.is_ok();
        if !is_ready {
            // The heartbeats have ended: a server that was refused is not ready.
            std::future::pending::<()>().await;
        }
    }

    /// Sends a report to the leader immediately, and waits up to a second for its acknowledgement.
    pub async fn flush_reports(&self) {
        self.report_numbers.flush().await;
    }

    /// Whether the masters refuse this server, or cannot reach it. The server is then not ready
    /// until an operator acts.
    pub fn is_rejected(&self) -> bool {
        self.masters.require_accepted().is_err()
            || self.masters.is_unreachable.load(Ordering::Relaxed)
    }

    /// Whether the disk of a data directory is slow or hangs, so that other servers should be
    /// preferred.
    pub fn has_stalled_disk(&self) -> bool {
        self.store.data_dirs().iter().any(|dir| dir.liveness().is_stalled())
    }

    /// Commits the queued writes and closes every volume. Call it after the tasks have drained.
    pub async fn stop(&self) {
        let store = self.store.clone();
        if let Err(error) = spawn_blocking(move || store.close()).await {
            tracing::error!("cannot close the volumes: {error}");
        }
    }
}

/// Opens the store. Also returns the receiver of its outbox.
async fn open_store(
    disk: Arc<dyn Disk>,
    config: &VolumeServerConfig,
    run: Incarnation,
    clock: &Clock,
    metrics: &Metrics,
) -> Result<(Store, UnboundedReceiver<Job>), VolumeStartError> {
    let (outbox, jobs) = Outbox::new();
    let shared = Shared {
        clock: clock.clone(),
        run,
        clock_trust: ClockTrust::new(clock.clone()),
        volume_size_limit_bytes: AtomicU64::new(0),
        max_needle_bytes: config.max_needle_bytes,
        metrics: EngineMetrics::register(metrics),
        outbox,
        lease: Lease::default(),
        retention: Retention::default(),
        tombstones: TombstonePolicy::default(),
    };
    let opener =
        Opener { shared: Arc::new(shared), default_width: offset_width(config.large_volumes) };
    let configs = config.dirs.clone();
    let opened = on_blocking_pool(move || {
        let dirs = open_data_dirs_on(&FILE_SYSTEMS, &disk, &configs);
        Ok(dirs.and_then(|dirs| Store::open(dirs, opener)))
    });
    let store = opened.await??;
    store.shared().retention.assume(DEFAULT_KEEP_DELETED);
    store.shared().retention.follow_level(store.level().active());
    store.shared().tombstones.follow_level(store.level().active());
    Ok((store, jobs))
}

fn masters_of(config: &VolumeServerConfig, store: &Store) -> Masters {
    let own = Protections::of(&config.listening.tokens, config.options.s3_only);
    let access =
        ClientAccess::new(own, store.level().protections(), config.options.distrusts_owner);
    Masters::new(config.masters.clone()).with_access(access)
}

/// The routes of the cluster port for masters, other servers and commands.
fn admin_routes(
    server: &VolumeServer,
    replicator: Replicator,
    coding: CodingService,
    maintenance: Maintenance,
    tasks: &Tasks,
) -> axum::Router {
    let store = &server.store;
    let copier = SavedFileCopier::new(store.clone(), replicator.peers.clone(), tasks.clone());
    erase_routes(store.clone(), coding.clone(), maintenance.clone(), copier.clone())
        .merge(copier.routes())
        .merge(cluster_routes(replicator, maintenance, server.masters.clone(), server.incarnation))
        .merge(coding::routes(coding))
}

/// The fid API of the cluster port, for gateways and for trusted clients.
fn fid_routes(gateway_port: PublicPort, public_port: &PublicPort) -> axum::Router {
    gateway_routes(gateway_port.clone())
        .merge(listing_routes(gateway_port.clone()))
        .merge(undelete_routes(gateway_port.clone()))
        .merge(small_read_routes(gateway_port))
        .merge(trusted_routes(public_port.for_trusted_clients()))
}
