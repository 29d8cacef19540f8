//! Routes requests in a process with several disks, from its ports or its S3 gateway, to one of its
//! running masters or volume servers. Any of them could serve a request by forwarding it, but the
//! best choice saves a hop.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::{
    Router,
    body::Body,
    extract::Request,
    response::{IntoResponse, Response},
    routing::any,
};
use dulse_catalog::{Catalog, CommitOutcome, Export};
use dulse_master::Master;
use dulse_s3::{GatewayConfig, HttpTransport};
use dulse_shared::{
    clock::Clock,
    id::{ClusterId, Fid, VolumeId},
    net::{
        gateway::{Caller, LocalVolumes, SpoolSpace, WholeNeedle},
        metrics::{Metrics, RequestMetrics},
        port::Port,
        server::Answer,
        tasks::Tasks,
    },
    wire::{Code, Commit, FeatureLevel, Page, Problem, Row, Scan},
};
use dulse_volume::{
    VolumeServer,
    http::{Holding, PublicPort},
};
use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use tokio::{sync::watch, time::timeout};

/// The pause before a failed catalog read is retried. A failed master has been removed from the
/// running roles by then.
const FAILOVER_PAUSE: Duration = Duration::from_millis(100);
/// How long a request to the master's port waits for a master to open its files. The S3 port waits
/// as long for its gateway.
const OPENING_WAIT: Duration = Duration::from_secs(10);

/// The masters and volume servers that are currently running in this process.
pub struct LiveRoles {
    masters: RwLock<Vec<Option<Arc<Master>>>>,
    volumes: RwLock<Vec<Option<Arc<LiveVolume>>>>,
    /// The masters that the start of the process still waits for. Empty from the time that one of
    /// them runs, or that none can.
    opening: watch::Sender<BTreeSet<usize>>,
    s3_port: OnceLock<u16>,
}

pub struct LiveVolume {
    pub server: Arc<VolumeServer>,
    /// Whether a leader has acknowledged the volume server.
    pub is_ready: bool,
    public: PublicPort,
    gateway: PublicPort,
}

impl LiveVolume {
    pub fn of(server: &Arc<VolumeServer>, is_ready: bool) -> Option<Self> {
        let public = server.public_routes()?;
        let gateway = server.door()?;
        Some(Self { server: server.clone(), is_ready, public, gateway })
    }

    fn is_avoided(&self) -> bool {
        self.server.has_stalled_disk()
    }

    fn port(&self, caller: Caller) -> &PublicPort {
        match caller {
            Caller::Public | Caller::Trusted => &self.public,
            Caller::Gateway => &self.gateway,
        }
    }
}

impl LiveRoles {
    pub fn new(masters: usize, disks: usize) -> Self {
        let opening = watch::Sender::new((0..masters).collect());
        let masters = vec![None; masters].into();
        let volumes = vec![None; disks].into();
        Self { masters, volumes, opening, s3_port: OnceLock::new() }
    }

    pub fn set_master(&self, index: usize, master: Option<Arc<Master>>) {
        self.masters.write()[index] = master;
        if let Some(port) = self.s3_port.get() {
            self.note_s3(*port);
        }
        self.opening.send_modify(BTreeSet::clear);
    }

    /// Records that a master has failed to start, or has no disk to start on.
    pub fn give_up_opening(&self, index: usize) {
        self.opening.send_if_modified(|opening| opening.remove(&index));
    }

    fn is_opening(&self) -> bool {
        !self.opening.borrow().is_empty()
    }

    /// Resolves once a master of this process has opened its files, or each has failed to.
    pub async fn opened(&self) {
        // The wait cannot fail, because `self` holds the sender.
        drop(self.opening.subscribe().wait_for(BTreeSet::is_empty).await);
    }

    /// Returns the best running master for a request, which waits a while for one that is opening.
    async fn master_for_request(&self) -> Result<Arc<Master>, Problem> {
        if self.is_opening() && timeout(OPENING_WAIT, self.opened()).await.is_err() {
            return Err(still_opening());
        }
        self.master().ok_or_else(|| none_running("master"))
    }

    /// Gives the S3 port to the masters for their status page, now and whenever one starts.
    pub fn note_s3(&self, port: u16) {
        let port = *self.s3_port.get_or_init(|| port);
        self.masters().iter().for_each(|master| master.note_s3(port));
    }

    pub fn set_volume(&self, disk: usize, volume: Option<LiveVolume>) {
        self.volumes.write()[disk] = volume.map(Arc::new);
    }

    pub fn masters(&self) -> Vec<Arc<Master>> {
        self.masters.read().iter().flatten().cloned().collect()
    }

    /// Returns the best running master in this process: the leader, or else one that knows the
    /// leader, or else any.
    pub fn master(&self) -> Option<Arc<Master>> {
        self.ready_master().or_else(|| self.masters.read().iter().flatten().next().cloned())
    }

    /// Returns the leader if it runs in this process, or else a master that knows the leader.
    /// Masters on stalled disks are skipped, because they apply no changes.
    fn ready_master(&self) -> Option<Arc<Master>> {
        let masters = self.masters.read();
        let usable = || masters.iter().flatten().filter(|master| !master.has_stalled_disk());
        let leader = usable().find(|master| master.is_leader());
        leader.or_else(|| usable().find(|master| master.is_ready())).cloned()
    }

    pub fn volume(&self, disk: usize) -> Option<Arc<LiveVolume>> {
        self.volumes.read()[disk].clone()
    }

    /// Returns the local servers that hold `volume`, stalled ones last. The primary comes first, unless
    /// another disk is better for a read. If none holds it, returns one server that can look it up.
    fn servers_for(&self, volume: Option<VolumeId>, is_read: bool) -> Vec<Arc<LiveVolume>> {
        let volumes = self.volumes.read();
        let running = || volumes.iter().flatten();
        let holding =
            |live: &LiveVolume| volume.map_or(Holding::None, |id| live.public.holding(id));
        let held = running().map(|live| (holding(live), live));
        let mut held: Vec<_> = held.filter(|(holding, _)| *holding != Holding::None).collect();
        if held.is_empty() {
            let best = running().min_by_key(|live| (live.is_avoided(), !live.is_ready));
            return best.cloned().into_iter().collect();
        }
        let load =
            |live: &LiveVolume| volume.filter(|_| is_read).map(|id| live.public.read_load(id));
        // The keys change meanwhile, and a sort may panic on that.
        held.sort_by_cached_key(|(holding, live)| (live.is_avoided(), load(live), *holding));
        held.into_iter().map(|(_, live)| live.clone()).collect()
    }
}

/// Serves the process's ports: the volume servers', and the masters' public and cluster ports.
pub fn serve(
    live: &Arc<LiveRoles>,
    volume: Port,
    master: Option<(Port, Port)>,
    metrics: &Metrics,
    tasks: &Tasks,
) {
    let requests = |listener| RequestMetrics::register(metrics, listener);
    let live = || live.clone();
    let clock = || Clock::System;
    volume.serve(VolumeProxy(live(), Caller::Public), requests("volume"), clock(), tasks);
    if let Some((public, cluster)) = master {
        public.serve(MasterProxy(live()), requests("master"), clock(), tasks);
        cluster.serve_cluster(
            master_cluster_proxy(live()),
            requests("master_cluster"),
            clock(),
            tasks,
        );
    }
}

pub fn gateway_config(masters: Arc<LocalOrRemoteMaster>, disks: Arc<LocalDisks>) -> GatewayConfig {
    let volumes = Arc::new(VolumeProxy(disks.live.clone(), Caller::Gateway));
    let mut config = GatewayConfig::new(masters.clone(), masters, volumes);
    config.local_volumes = Some(disks);
    config
}

fn none_running(role: &str) -> Problem {
    let message = format!(
        "no {role} is running here, because the server is starting or disks have failed: see the \
         server log"
    );
    Problem::new(Code::NotReady, message)
}

fn still_opening() -> Problem {
    let message = "the server is starting: its master is opening its files";
    Problem::new(Code::NotReady, message)
}

/// Serves the process's master public port, by passing each request to the best running master.
struct MasterProxy(Arc<LiveRoles>);

impl Answer for MasterProxy {
    async fn answer(&self, request: Request) -> Response {
        match self.0.master_for_request().await {
            Ok(master) => master.public_routes().answer(request).await,
            Err(problem) => problem.into_response(),
        }
    }
}

/// Builds the router for the process's master cluster port, which passes each request to the best
/// running master.
fn master_cluster_proxy(live: Arc<LiveRoles>) -> Router {
    let handler = async move |mut request: Request| {
        // The master's own router must not see what this one matched.
        request.extensions_mut().clear();
        match live.master_for_request().await {
            Ok(master) => master.cluster_routes().answer(request).await,
            Err(problem) => problem.into_response(),
        }
    };
    Router::new().route("/{*path}", any(handler))
}

/// Serves the volume server's public port, or the same routes for the S3 gateway, by passing each
/// request to the best disk's server.
struct VolumeProxy(Arc<LiveRoles>, Caller);

impl VolumeProxy {
    /// Serves `/startupz`, which succeeds once the server of every running disk that is not stalled
    /// has started. It also waits for a master, or a rolling update would stop a second one.
    async fn probe_startup(&self, request: Request) -> Response {
        if self.0.is_opening() {
            return still_opening().into_response();
        }
        let (head, _) = request.into_parts();
        let running: Vec<_> = self.0.volumes.read().iter().flatten().cloned().collect();
        let mut response = none_running("volume server").into_response();
        for server in running.iter().filter(|server| !server.is_avoided()) {
            response = server.public.answer(Request::from_parts(head.clone(), Body::empty())).await;
            if !response.status().is_success() {
                break;
            }
        }
        response
    }
}

impl Answer for VolumeProxy {
    const CHECKS_READERS: bool = PublicPort::CHECKS_READERS;

    async fn answer(&self, request: Request) -> Response {
        if request.uri().path() == "/startupz" {
            return Box::pin(self.probe_startup(request)).await;
        }
        let is_read = request.method().is_safe();
        let mut servers = self.0.servers_for(PublicPort::volume_in(request.uri().path()), is_read);
        if !is_read {
            servers.truncate(1);
        }
        let Some(last) = servers.pop() else {
            return none_running("volume server").into_response();
        };
        // Fail over here, because all replicas have this address, so a client cannot try another
        // itself.
        let (head, body) = request.into_parts();
        for server in servers {
            let read = Request::from_parts(head.clone(), Body::empty());
            let response = server.port(self.1).answer(read).await;
            if !response.status().is_server_error() {
                return response;
            }
        }
        last.port(self.1).answer(Request::from_parts(head, body)).await
    }
}

/// The volume servers of all this process's disks, presented to the S3 gateway as its local volume
/// server.
pub struct LocalDisks {
    pub live: Arc<LiveRoles>,
    /// The `host:port` of each disk's volume server.
    pub urls: Vec<String>,
    pub turn: AtomicUsize,
}

impl LocalVolumes for LocalDisks {
    /// Returns the address of each ready disk in turn, so that consecutive batches of small objects
    /// go to different disks.
    fn url(&self) -> &str {
        let next = || self.turn.fetch_add(1, Ordering::Relaxed) % self.urls.len();
        let is_ready = |disk: &usize| {
            self.live.volume(*disk).is_some_and(|live| live.is_ready && !live.is_avoided())
        };
        let disk = std::iter::repeat_with(next).take(self.urls.len()).find(is_ready);
        &self.urls[disk.unwrap_or(0)]
    }

    fn read_whole(&self, fid: Fid) -> BoxFuture<'_, Option<WholeNeedle>> {
        Box::pin(async move {
            let servers = self.live.servers_for(Some(fid.volume), true);
            servers.first()?.gateway.read_whole(fid).await
        })
    }

    fn read_remote(&self, fid: Fid, size: u64) -> BoxFuture<'_, Option<WholeNeedle>> {
        Box::pin(async move {
            let servers = self.live.servers_for(Some(fid.volume), true);
            servers.first()?.gateway.read_remote(fid, size).await
        })
    }

    /// Returns spool space on the disk with the most free space, preferring disks that are not
    /// stalled.
    fn spool_space(&self) -> Option<Box<dyn SpoolSpace>> {
        let disks = (0..self.urls.len()).filter_map(|disk| self.live.volume(disk));
        let free_bytes =
            |live: &Arc<LiveVolume>| live.server.room().iter().map(|dir| dir.free_bytes).max();
        let mut disks: Vec<_> = disks.collect();
        disks.sort_by_cached_key(|live| (!live.is_avoided(), free_bytes(live)));
        disks.iter().rev().find_map(|live| live.gateway.spool_space())
    }
}

/// The S3 gateway's access to the masters: through a ready master in this process, or otherwise
/// through those on other machines, such as while the local one rejoins.
pub struct LocalOrRemoteMaster {
    pub live: Arc<LiveRoles>,
    pub remote_catalog: Arc<dyn Catalog>,
    pub remote: Arc<dyn HttpTransport>,
}

impl LocalOrRemoteMaster {
    fn local(&self) -> Option<Arc<Master>> {
        self.live.ready_master().filter(|master| master.is_ready())
    }

    fn catalog(&self) -> Arc<dyn Catalog> {
        match self.local() {
            Some(master) => Arc::new(master.catalog().clone()),
            None => self.remote_catalog.clone(),
        }
    }

    /// Runs a catalog read, and retries it once if the master is not ready, because that master's
    /// disk may have just failed. Use this only for reads, which are safe to repeat.
    async fn read<T, F>(&self, read: impl Fn(Arc<dyn Catalog>) -> F) -> Result<T, Problem>
    where
        F: Future<Output = Result<T, Problem>>,
    {
        match read(self.catalog()).await {
            Err(problem) if problem.code == Code::NotReady => {
                tokio::time::sleep(FAILOVER_PAUSE).await;
                read(self.catalog()).await
            }
            done => done,
        }
    }
}

impl Answer for LocalOrRemoteMaster {
    async fn answer(&self, request: Request) -> Response {
        match self.local() {
            Some(master) => master.door().answer(request).await,
            None => self.remote.ask(request).await,
        }
    }
}

impl Catalog for LocalOrRemoteMaster {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        Box::pin(self.read(move |catalog| async move { catalog.get(keys).await }))
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        Box::pin(self.read(move |catalog| async move { catalog.scan(scan).await }))
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async { self.catalog().commit(commit).await })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async { self.catalog().export().await })
    }

    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async { self.catalog().feature_level().await })
    }

    fn cluster_id(&self) -> BoxFuture<'_, Result<ClusterId, Problem>> {
        Box::pin(async { self.catalog().cluster_id().await })
    }
}
