//! A gateway: its configuration, and the state that its requests and workers share.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use dulse_catalog::Catalog;
use dulse_s3_store::{
    auth::{bucket_rules::PolicyCache, identities::Identities, oidc::key_cache::KeyCache},
    data::{
        http_needles::{HttpNeedles, HttpTransport},
        storage::{Sizes, Storage},
    },
    error::Error,
    metadata::{
        access::access_keys::Keys,
        bucket::{buckets, lifecycle::RuleCache},
        encryption::key_file::KeyFile,
        rows::Bucket,
        store::Store,
    },
};
use dulse_shared::{
    clock::{BootTime, Clock},
    net::{gateway::LocalVolumes, metrics::Metrics, tasks::Tasks, token::TokenKeys},
    platform,
    wire::Problem,
};
use rand::{SeedableRng, rngs::StdRng};
use tokio::{sync::watch, time::timeout};

use crate::workers::{bucket_metrics::BucketMetrics, scheduler};

const DEFAULT_GC_GRACE: Duration = Duration::from_secs(15 * 60);
/// How long a starting gateway waits for its catalog. After that it opens its port anyway, and
/// fails the requests that it cannot serve.
const START_LIMIT: Duration = Duration::from_secs(3);

/// How a gateway reaches its cluster, and its settings.
pub struct GatewayConfig {
    /// The catalog, which holds the metadata.
    pub catalog: Arc<dyn Catalog>,
    /// A master, which assigns fids.
    pub master: Arc<dyn HttpTransport>,
    /// A volume server, which forwards requests for other servers' volumes.
    pub volumes: Arc<dyn HttpTransport>,
    /// The volume server of `volumes`, if it runs in this process. Small objects are preferably
    /// written to its volumes, and are read from it directly.
    pub local_volumes: Option<Arc<dyn LocalVolumes>>,
    /// The gateway's `host:port`.
    pub name: String,
    /// Whether no other gateway has this name, so that earlier runs under it are known to be dead.
    pub has_unique_name: bool,
    /// The root access key, which has every permission, in addition to the keys in the catalog.
    pub keys: Option<Keys>,
    /// The file with the master keys for server-side encryption. The workers reload it when it
    /// changes.
    pub key_file: Option<KeyFile>,
    /// The keys that sign requests to volume servers.
    pub tokens: TokenKeys,
    /// The source of wall and monotonic time.
    pub clock: Clock,
    /// How long deleted or overwritten data is kept. At least a second, and the same on all gateways.
    pub gc_grace: Duration,
    /// Whether to export each bucket's usage and quota as metrics, which reveals the buckets'
    /// names.
    pub has_bucket_metrics: bool,
}

impl GatewayConfig {
    /// A configuration with these connections and the default settings.
    pub fn new(
        catalog: Arc<dyn Catalog>,
        master: Arc<dyn HttpTransport>,
        volumes: Arc<dyn HttpTransport>,
    ) -> Self {
        Self {
            catalog,
            master,
            volumes,
            local_volumes: None,
            name: String::new(),
            has_unique_name: false,
            keys: None,
            key_file: None,
            tokens: TokenKeys::default(),
            clock: Clock::default(),
            gc_grace: DEFAULT_GC_GRACE,
            has_bucket_metrics: false,
        }
    }
}

/// An S3 gateway. Cheap to clone.
#[derive(Clone)]
pub struct Gateway {
    pub storage: Arc<Storage>,
    pub identities: Arc<Identities>,
    pub provider_keys: Arc<KeyCache>,
    pub opened_at: BootTime,
    pub(crate) lifecycle_rules: Arc<RuleCache>,
    pub policies: Arc<PolicyCache>,
    /// The volume server in this process.
    pub(crate) local_volumes: Option<Arc<dyn LocalVolumes>>,
    has_unique_name: bool,
    has_bucket_metrics: bool,
    has_started: watch::Sender<bool>,
    is_starting: Arc<AtomicBool>,
    pub(crate) serves_backup: bool,
}

impl Gateway {
    /// Opens a gateway without starting its background work. A gateway that accepts uploads also
    /// needs [`Self::spawn_workers`].
    pub fn open(config: GatewayConfig) -> Self {
        let GatewayConfig { catalog, master, volumes, name, tokens, clock, .. } = config;
        // Without a boot id, this gateway's clock cannot confirm another gateway's clock.
        let machine = platform::boot_id().unwrap_or_default();
        let store = Store::new(
            catalog,
            clock.clone(),
            machine,
            config.gc_grace,
            StdRng::from_seed(rand::random()),
        );
        store.keyring.set_file(config.key_file);
        let local = config.local_volumes.clone();
        let opened_at = clock.boot();
        let needles = Arc::new(HttpNeedles { master, volumes, local, tokens, clock });
        Self {
            storage: Arc::new(Storage::new(store, needles, name, Sizes::STANDARD)),
            identities: Arc::new(Identities::new(config.keys)),
            provider_keys: Arc::default(),
            opened_at,
            lifecycle_rules: Arc::default(),
            policies: Arc::default(),
            local_volumes: config.local_volumes,
            has_unique_name: config.has_unique_name,
            has_bucket_metrics: config.has_bucket_metrics,
            has_started: watch::Sender::new(false),
            is_starting: Arc::default(),
            serves_backup: false,
        }
    }

    /// Opens a gateway that serves a backup's catalog and needles. Its port allows only reads that
    /// are signed with `keys`.
    pub fn open_backup(config: GatewayConfig, keys: Keys) -> Self {
        let identities = Arc::new(Identities::exclusive(keys));
        Self { identities, serves_backup: true, ..Self::open(config) }
    }

    /// Runs garbage collection, lifecycle rules and the other background work until `tasks` stop.
    pub fn spawn_workers(&self, metrics: &Metrics, tasks: &Tasks) {
        let buckets = self.has_bucket_metrics.then(|| BucketMetrics::register(metrics));
        let has_started = self.has_started.clone();
        scheduler::spawn(
            self.storage.clone(),
            self.identities.root_key().map(str::to_owned),
            self.has_unique_name,
            buckets,
            has_started,
            metrics,
            tasks,
        );
    }

    /// Waits until the workers have registered this gateway's master keys, but for a few seconds at
    /// most.
    pub async fn started(&self) {
        let mut has_started = self.has_started.subscribe();
        if timeout(START_LIMIT, has_started.wait_for(|it| *it)).await.is_err() {
            tracing::info!("S3: the catalog is not available yet");
        }
    }

    /// Sets whether the gateway is starting. While it is, it responds to S3 requests and readiness
    /// checks with 503.
    pub fn set_starting(&self, is_starting: bool) {
        self.is_starting.store(is_starting, Ordering::Relaxed);
    }

    pub(crate) fn is_starting(&self) -> bool {
        self.is_starting.load(Ordering::Relaxed)
    }

    /// Creates a private bucket unless one with this name exists. The name must pass [`crate::api::check_bucket_name`].
    pub async fn ensure_bucket(&self, name: &str) -> Result<(), Problem> {
        let store = self.store();
        let owner = self.identities.administrator(store).await?;
        let bucket =
            Bucket { created_ms: store.now().await?.latest_ms(), owner, ..Bucket::default() };
        match buckets::create(store, name, &bucket).await {
            Ok(_) | Err(Error::BucketAlreadyExists | Error::BucketAlreadyOwned) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    pub fn store(&self) -> &Store {
        &self.storage.store
    }
}
