//! One run of an import: its buckets in turn, beside the upkeep that a gateway's workers would do.

use std::{collections::BTreeSet, convert::Infallible, sync::Arc, time::Duration};

use dulse_catalog::FeatureLevel;
use dulse_s3_store::{
    auth::registry::missing,
    error::{Error, Result},
    metadata::{buckets, encryption::activation, identity::IdentityKind, outdated, restore},
};

use super::{
    bucket, destination,
    failure::{Failure, Outcome},
    job::Job,
    minio_settings,
    options::{ImportOptions, ImportSource},
    report::{ImportCounts, ImportFinding, Report, Subject},
};
use crate::gateway::Gateway;

const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

/// Copies buckets from another store. It is safe while gateways run, and can be stopped at any moment.
pub struct Import {
    gateway: Gateway,
    source: ImportSource,
    options: ImportOptions,
    report: Report,
}

impl Import {
    /// Works through a gateway of its own, which needs no workers.
    pub fn new(
        gateway: Gateway,
        source: ImportSource,
        options: ImportOptions,
        on_finding: impl Fn(&ImportFinding) + Send + Sync + 'static,
    ) -> Self {
        let report = Report { counts: Arc::default(), on_finding: Box::new(on_finding) };
        Self { gateway, source, options, report }
    }

    /// The progress so far.
    pub fn counts(&self) -> ImportCounts {
        *self.report.counts.lock()
    }

    /// Imports these buckets, or all if none is named. An error means that it stopped early.
    pub async fn run(&self, buckets: &[String]) -> Result<(), String> {
        self.options.validate(&self.source, buckets)?;
        self.check_cluster().await.map_err(|error| error.to_string())?;
        let outcome = tokio::select! {
            outcome = self.import(buckets) => outcome,
            never = self.keep_up() => match never {},
        };
        if let Err(error) = self.gateway.storage.fids.close(self.gateway.store()).await {
            tracing::warn!("cannot return the unused fids, which expire in two days: {error}");
        }
        outcome.map_err(|failure| failure.to_string())
    }

    /// Lets the source's quotas and lifecycle rules take effect here. No further run may follow.
    #[doc(hidden)]
    pub async fn cut_over(&self, buckets: &[String]) -> Result<(), String> {
        for name in buckets {
            let job = self.job(name, 0);
            let enabled = job.retry(async |_| minio_settings::cut_over(&job).await).await;
            enabled.map_err(|cause| format!("{name}: {cause}"))?;
        }
        Ok(())
    }

    async fn check_cluster(&self) -> Result<()> {
        let store = self.gateway.store();
        store.now().await?;
        if !store.has_level(FeatureLevel::CONVERGENCE) {
            return Err(Error::InvalidRequest(
                "an import needs feature level 3: upgrade every server, then run `dulse cluster \
                 finalize-upgrade`",
            ));
        }
        restore::require_finished(&mut store.begin()).await?;
        if !outdated::is_current(store.catalog()).await? {
            return Err(Error::InvalidRequest(outdated::MESSAGE));
        }
        if let Some(owner) = &self.options.owner
            && !self.gateway.identities.user_exists(store, owner).await?
        {
            return Err(missing(IdentityKind::User, owner));
        }
        self.follow_master_keys().await
    }

    async fn import(&self, named: &[String]) -> Outcome<()> {
        let mut buckets = self.source.0.list_buckets().await?;
        let named: BTreeSet<&String> = named.iter().collect();
        if let Some(missing) = named.iter().find(|name| !buckets.contains_key(**name)) {
            return Err(Failure::Refused(format!("the source lists no bucket {missing}")));
        }
        if buckets.is_empty() && !self.options.accepts_empty_source {
            return Err(Failure::Refused(
                "the source lists no bucket for this access key".to_owned(),
            ));
        }
        if named.is_empty() {
            for name in self.source.0.missing_buckets().await? {
                self.job(&name, 0).omit("MinIO has its settings, but its directory is missing");
            }
        }
        buckets.retain(|name, _| named.is_empty() || named.contains(name));
        for (name, created_ms) in buckets {
            self.import_bucket(&name, created_ms).await?;
        }
        Ok(())
    }

    fn job<'a>(&'a self, name: &'a str, created_ms: u64) -> Job<'a> {
        Job {
            source: &self.source.0,
            options: &self.options,
            report: &self.report,
            storage: self.gateway.storage.clone(),
            source_bucket: name,
            bucket: self.options.destination.as_deref().unwrap_or(name),
            created_ms,
            is_same_source: self.options.is_same_source,
            has_default_encryption: false,
            source_has_acls: false,
        }
    }

    async fn import_bucket(&self, name: &str, created_ms: u64) -> Outcome<()> {
        let mut job = self.job(name, created_ms);
        let imported = async {
            let is_unused = self.options.precedes_cut_over
                || buckets::find(job.store(), job.bucket).await == Err(Error::NoSuchBucket);
            destination::prepare(&mut job, &self.gateway.identities, is_unused).await?;
            if !job.reads_directory() {
                return bucket::import(&job).await;
            }
            minio_settings::copy_policy(&job, is_unused).await?;
            bucket::import(&job).await?;
            match self.options.precedes_cut_over {
                true => minio_settings::prepare_cut_over(&job).await,
                false => minio_settings::copy_quota(&job).await,
            }
        };
        let Err(failure) = imported.await else { return Ok(()) };
        job.fail(Subject::Bucket, &failure);
        match job.is_outage(&failure).await {
            true => Err(Failure::Refused(format!(
                "the import has stopped, and resumes when it is repeated: {failure}"
            ))),
            false => Ok(()),
        }
    }

    async fn keep_up(&self) -> Infallible {
        let storage = &self.gateway.storage;
        loop {
            tokio::time::sleep(UPKEEP_INTERVAL).await;
            let maintained = storage.fids.maintain(&storage.store).await;
            if let Err(error) = maintained.and(self.follow_master_keys().await) {
                tracing::warn!("cannot reach the catalog, will retry: {error}");
            }
        }
    }

    /// It does not register as a gateway, whose lack of a key file would hold up a rotation.
    async fn follow_master_keys(&self) -> Result<()> {
        let store = self.gateway.store();
        let (activations, _) = activation::read(store.catalog()).await?;
        store.keyring.set_active(activations.active);
        Ok(())
    }
}
