//! The state that all requests share: the volumes, the clock and the upload budget.
//!
//! It is built once, before the port is served. Only its parts' interior state changes afterwards.

use std::sync::Arc;

use dulse_shared::{
    clock::{BootTime, Clock},
    history::History,
    id::Fid,
    net::{
        call::CallClient,
        gateway::{Caller, ClusterPortClient},
        metrics::Metrics,
        peer::PeerClient,
        public_tls::Authorities,
        tasks::Tasks,
        token::TokenKeys,
    },
    traffic::TrafficCounter,
};

use super::{
    directory::ServerDirectory, holders::HolderCache, manifest_locks::ManifestLocks, small_reads,
    startup::Startup, tus::end_abandoned_uploads, upload::UploadBudget,
};
use crate::{
    cluster::masters::Masters,
    config::{FeedToken, ReadMode, VolumeOptions},
    io::upload_metrics::UploadMetrics,
    maintenance::Maintenance,
    replication::Replicator,
    store::Store,
};

/// The dependencies of the public port.
#[derive(Clone, Debug)]
pub struct HttpSettings {
    pub store: Store,
    /// The replicator, which exchanges writes and repairs with other servers.
    pub links: Replicator,
    /// The scheduler of scrubs and vacuums.
    pub maintenance: Maintenance,
    /// The clock for upload timestamps and the status pages.
    pub clock: Clock,
    /// The counters of needle requests.
    pub traffic: Arc<TrafficCounter>,
    /// The samples for the status page's graphs.
    pub history: Arc<History>,
    /// The metrics that `/metrics` serves.
    pub metrics: Metrics,
    /// The process's tasks, which also tell whether it is stopping.
    pub tasks: Tasks,
    /// The masters, which locate other volumes.
    pub masters: Arc<Masters>,
    /// The keys that verify clients' tokens.
    pub tokens: TokenKeys,
    /// The CAs of the public ports' certificates, if they use TLS.
    pub authorities: Option<Authorities>,
    /// How reads of volumes on other servers are handled.
    pub read_mode: ReadMode,
    /// The `host:port` at which other servers reach this one, as the status pages show it.
    pub url: String,
    /// The address of this server that clients are given.
    pub public_url: String,
    /// The maximum size of a needle's data, in bytes.
    pub max_needle_bytes: u64,
}

/// The public port: its settings, and the state derived from them.
#[derive(Clone, Debug)]
pub struct PublicPort {
    pub(super) settings: HttpSettings,
    pub(super) uploads: Arc<UploadBudget>,
    pub(super) upload_metrics: Arc<UploadMetrics>,
    /// Whether the operator lets this server compress new files.
    pub(super) compresses: bool,
    pub(super) started: BootTime,
    /// The client for calls to other servers' public ports.
    pub(super) http: PeerClient,
    /// The client for calls to other servers on behalf of an S3 gateway.
    pub(super) gateway: Arc<ClusterPortClient>,
    /// The client for calls to other servers on behalf of a trusted client.
    pub(super) trusted: Arc<ClusterPortClient>,
    pub(super) holders: Arc<HolderCache>,
    pub(super) manifest_locks: Arc<ManifestLocks>,
    pub(super) small_reads: Arc<CallClient<Fid, small_reads::SmallNeedle>>,
    pub(super) directory: Arc<ServerDirectory>,
    pub(super) startup: Arc<Startup>,
    /// On whose behalf this instance serves requests. Requests for a manifest's chunks inherit it.
    pub(super) caller: Caller,
    /// Whether public callers are denied all access to needles.
    pub(super) s3_only: bool,
    /// The token that the change feed requires. `None` disables the feed.
    pub(super) feed_token: Option<FeedToken>,
}

impl PublicPort {
    /// Creates the state for serving the public port.
    pub fn new(settings: HttpSettings) -> Self {
        let uploads = Arc::new(UploadBudget::new(settings.max_needle_bytes));
        let upload_metrics = Arc::new(UploadMetrics::register(&settings.metrics));
        let started = settings.clock.boot();
        let http = PeerClient::for_public_ports(settings.authorities.as_ref());
        let gateway = Arc::new(ClusterPortClient::for_gateway(settings.links.peers.clone()));
        let trusted =
            Arc::new(ClusterPortClient::for_trusted_clients(settings.links.peers.clone()));
        let small_reads =
            Arc::new(CallClient::new(settings.links.peers.clone(), small_reads::ROUTE));
        let holders = Arc::default();
        let directory = Arc::default();
        let caller = Caller::Public;
        Self {
            settings,
            uploads,
            upload_metrics,
            compresses: true,
            started,
            http,
            gateway,
            trusted,
            holders,
            manifest_locks: Arc::default(),
            small_reads,
            directory,
            startup: Arc::default(),
            caller,
            s3_only: false,
            feed_token: None,
        }
    }

    /// Starts the background work of the port.
    pub(crate) fn spawn_loops(&self) {
        let tasks = &self.settings.tasks;
        tasks.spawn_loop("server directory", self.clone().follow_directory());
        tasks.spawn_loop("abandoned uploads", end_abandoned_uploads(self.clone()));
    }

    pub(crate) fn with_compression(self, compresses: bool) -> Self {
        Self { compresses, ..self }
    }

    pub(crate) fn with_access(self, options: VolumeOptions) -> Self {
        let VolumeOptions { s3_only, feed_token, .. } = options;
        Self { s3_only, feed_token, ..self }
    }

    /// Returns a variant of this port for trusted clients.
    pub(crate) fn for_trusted_clients(&self) -> Self {
        Self { caller: Caller::Trusted, ..self.clone() }
    }

    /// Returns a variant of this port for S3 gateways, which need no tokens and follow no
    /// redirects.
    pub(crate) fn for_gateways(&self) -> Self {
        let mut port = Self { caller: Caller::Gateway, ..self.clone() };
        port.settings.read_mode = ReadMode::Proxy;
        port
    }
}
