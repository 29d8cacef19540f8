//! Superseded public interfaces, implemented as adapters to the current ones.

use std::{ops::Deref, sync::Arc};

use dulse_catalog::{CommitOutcome, Export, FeatureLevel};
use dulse_s3_store::{
    data::http_needles::HttpTransport,
    metadata::access::access_keys::{
        Identity, Keys, delete_access_key, list_access_keys, put_access_key,
    },
};
use dulse_shared::{
    clock::Clock,
    id::Fid,
    net::{metrics::Metrics, tasks::Tasks, token::TokenKeys},
    wire::{Code, Commit, Page, Problem, Row, Scan},
};
use futures_util::future::BoxFuture;

use crate::{
    admin::{Admin, ListedNeedle, gc_lease_holder},
    gateway::{Gateway, GatewayConfig},
    rebuild::OnConflict,
    workers::references::PAGE_NEEDLES,
};

/// Superseded by [`dulse_catalog::Catalog`], whose contract applies.
pub trait Catalog: Send + Sync {
    /// The rows with these keys, in the same order.
    fn rows<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>>;

    /// Returns a page of rows in key order.
    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>>;

    /// Applies a commit atomically. Returns false if its conditions did not hold. After an error
    /// the outcome is unknown.
    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<bool, Problem>>;
}

struct Adapter<C>(C);

impl<C: Deref<Target: Catalog> + Send + Sync> dulse_catalog::Catalog for Adapter<C> {
    fn get<'a>(&'a self, keys: &'a [String]) -> BoxFuture<'a, Result<Vec<Option<Row>>, Problem>> {
        self.0.rows(keys)
    }

    fn scan<'a>(&'a self, scan: &'a Scan) -> BoxFuture<'a, Result<Page, Problem>> {
        self.0.scan(scan)
    }

    fn commit<'a>(&'a self, commit: &'a Commit) -> BoxFuture<'a, Result<CommitOutcome, Problem>> {
        Box::pin(async {
            Ok(match self.0.commit(commit).await {
                Ok(true) => CommitOutcome::Committed,
                Ok(false) => CommitOutcome::Conflict,
                Err(problem) => CommitOutcome::Unknown(problem),
            })
        })
    }

    fn export(&self) -> BoxFuture<'_, Result<Export, Problem>> {
        Box::pin(async {
            Err(Problem::new(
                Code::NoRoute,
                "cannot export a dulse_s3::Catalog: implement dulse_catalog::Catalog instead",
            ))
        })
    }

    /// Reports the initial feature level, whose formats are valid at every level.
    fn feature_level(&self) -> BoxFuture<'_, Result<FeatureLevel, Problem>> {
        Box::pin(async { Ok(FeatureLevel::INITIAL) })
    }
}

/// Superseded by [`GatewayConfig`].
#[derive(Clone)]
pub struct Cluster {
    /// The catalog, which holds the metadata.
    pub catalog: Arc<dyn Catalog>,
    /// A master, which assigns fids.
    pub master: Arc<dyn HttpTransport>,
    /// A volume server, which forwards requests for other servers' volumes.
    pub volumes: Arc<dyn HttpTransport>,
}

/// Superseded by [`GatewayConfig`], which describes the fields.
pub struct GatewaySettings {
    pub cluster: Cluster,
    pub name: String,
    pub is_name_its_own: bool,
    pub keys: Option<Keys>,
    pub tokens: TokenKeys,
    pub clock: Clock,
}

impl Gateway {
    /// Superseded by [`Self::open`] and [`Self::spawn_workers`].
    pub fn start(settings: GatewaySettings, tasks: &Tasks) -> Self {
        let gateway = Self::new(settings);
        gateway.spawn_workers(&Metrics::default(), tasks);
        gateway
    }

    /// Superseded by [`Self::open`].
    pub fn new(settings: GatewaySettings) -> Self {
        let GatewaySettings { cluster, name, is_name_its_own, keys, tokens, clock } = settings;
        let defaults =
            GatewayConfig::new(Arc::new(Adapter(cluster.catalog)), cluster.master, cluster.volumes);
        Self::open(GatewayConfig {
            name,
            has_unique_name: is_name_its_own,
            keys,
            tokens,
            clock,
            ..defaults
        })
    }
}

/// Superseded by [`list_access_keys`].
pub async fn identities(catalog: &dyn Catalog) -> Result<Vec<(String, Identity)>, Problem> {
    list_access_keys(&Adapter(catalog)).await
}

/// Superseded by [`put_access_key`].
pub async fn set_identity(
    catalog: &dyn Catalog,
    access_key: &str,
    identity: &Identity,
) -> Result<(), Problem> {
    put_access_key(&Adapter(catalog), access_key, identity).await
}

/// Superseded by [`delete_access_key`].
pub async fn remove_identity(catalog: &dyn Catalog, access_key: &str) -> Result<bool, Problem> {
    delete_access_key(&Adapter(catalog), access_key).await
}

/// Superseded by [`gc_lease_holder`].
pub async fn gateway_on_duty(catalog: &dyn Catalog) -> Result<Option<String>, Problem> {
    gc_lease_holder(&Adapter(catalog)).await
}

/// Superseded by [`Admin::orphans`].
pub struct Orphans(Admin);

impl Orphans {
    /// Creates an orphan check for the gateway's cluster.
    pub fn new(gateway: Gateway) -> Self {
        Self(Admin::new(gateway))
    }

    /// Whether a needle is an orphan.
    pub async fn has(&mut self, fid: Fid, pairs: &str) -> Result<bool, String> {
        let orphans = self.0.orphans(vec![(fid, 0, pairs.to_owned())]).await;
        Ok(!orphans.map_err(|problem| problem.message)?.is_empty())
    }
}

/// Superseded by [`Admin::quarantine_for_rebuild`] and [`Admin::rebuild`].
pub struct Rebuild {
    admin: Admin,
    page: Vec<ListedNeedle>,
    /// The number of objects that the rebuild restored to the catalog.
    pub objects: u64,
    /// A message for each object that could not be restored, with the reason.
    pub left_out: Vec<String>,
}

impl Rebuild {
    /// Begins a rebuild of the catalog of the gateway's cluster.
    pub fn new(gateway: Gateway) -> Self {
        Self { admin: Admin::new(gateway), page: Vec::new(), objects: 0, left_out: Vec::new() }
    }

    /// Adds a needle of `size` bytes to the rebuild. `pairs` holds its name-value pairs as JSON.
    pub async fn take(&mut self, fid: Fid, size: u64, pairs: &str) -> Result<(), String> {
        self.page.push((fid, size, pairs.to_owned()));
        if self.page.len() < PAGE_NEEDLES { Ok(()) } else { self.flush().await }
    }

    /// Restores the objects to the catalog. Call it after the last needle was added.
    pub async fn finish(&mut self) -> Result<(), String> {
        self.flush().await?;
        let report =
            self.admin.rebuild(OnConflict::Keep).await.map_err(|problem| problem.message)?;
        self.objects += report.adopted;
        self.left_out.extend(report.failures);
        self.left_out.extend(report.bucket_conflicts.iter().map(|(bucket, count)| {
            format!("{count} objects belong to another bucket named {bucket}")
        }));
        self.left_out.extend(
            report.conflicts.iter().map(|name| format!("{name}: the catalog has another version")),
        );
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), String> {
        let quarantined = self.admin.quarantine_for_rebuild(std::mem::take(&mut self.page)).await;
        quarantined.map(drop).map_err(|problem| problem.message)
    }
}
