//! One run of an import.
//!
//! The settings of all buckets are copied first, so that every omission is reported before the long
//! copy of the objects.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use dulse_s3_store::{
    auth::registry::missing,
    error::{Error, Result},
    metadata::{
        access::identity::{Dialect, IdentityKind},
        bucket::buckets,
        dialect,
        encryption::key_file::DEFAULT_MASTER_KEY,
        recovery::{outdated, restore},
    },
    remote::error::RemoteError,
};

use super::{
    bucket, destination,
    failure::{ImportFailure, ImportResult, retry},
    job::Job,
    minio_settings,
    options::{ImportOptions, ImportSource},
    report::{ImportCounts, ImportFinding, Report, Subject},
    source::Listings,
    upkeep,
};
use crate::{api::check_bucket_name, gateway::Gateway};

const ACTIVATION_POLL: Duration = Duration::from_millis(100);
/// How long an import waits for the master key to become active. Longer than a gateway waits for
/// other gateways after an upgrade.
const ACTIVATION_LIMIT: Duration = Duration::from_secs(30);

enum Preparation {
    Ready,
    /// The source's directory is not a bucket: it has an invalid name and no objects.
    NoBucket,
}

/// Copies buckets from another store. It is safe while gateways run, and can be stopped at any moment.
pub struct Import {
    gateway: Gateway,
    source: ImportSource,
    options: ImportOptions,
    report: Report,
}

impl Import {
    /// Creates an import that writes through `gateway`, which must be its own and needs no
    /// background workers. `on_finding` is called for each warning or failure.
    pub fn new(
        gateway: Gateway,
        source: ImportSource,
        options: ImportOptions,
        on_finding: impl Fn(&ImportFinding) + Send + Sync + 'static,
    ) -> Self {
        let report = Report { counts: Arc::default(), on_finding: Box::new(on_finding) };
        Self { gateway, source, options, report }
    }

    /// The import's progress so far.
    pub fn counts(&self) -> ImportCounts {
        *self.report.counts.lock()
    }

    /// Imports the named buckets, or all if `buckets` is empty. An error means that the import
    /// stopped early.
    pub async fn run(&self, buckets: &[String]) -> Result<(), String> {
        self.run_if(buckets, || Ok(())).await
    }

    /// Like [`Self::run`], but calls `may_copy` once all buckets have their settings and before any
    /// object is copied. Its error stops the import.
    pub async fn run_if(
        &self,
        buckets: &[String],
        may_copy: impl FnOnce() -> Result<(), String>,
    ) -> Result<(), String> {
        self.options.validate(&self.source, buckets)?;
        self.check_cluster().await.map_err(|error| error.to_string())?;
        let outcome = upkeep::during(&self.gateway.storage, self.import(buckets, may_copy)).await;
        outcome.map_err(|failure| failure.to_string())
    }

    /// Installs the source's quotas and lifecycle rules. No further import may follow.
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
        restore::require_finished(&mut store.begin()).await?;
        if !outdated::is_current(store.catalog()).await? {
            return Err(Error::InvalidRequest(outdated::MESSAGE));
        }
        if let Some(owner) = &self.options.owner
            && !self.gateway.identities.user_exists(store, owner).await?
        {
            return Err(missing(IdentityKind::User, owner));
        }
        upkeep::follow_master_keys(store).await?;
        if self.options.precedes_cut_over {
            self.await_master_key().await;
        }
        Ok(())
    }

    /// Waits for the default master key, which a bucket's default encryption needs. The workers of
    /// a new server may not have activated it yet.
    async fn await_master_key(&self) {
        let keyring = &self.gateway.store().keyring;
        let activated = async {
            while let Err(Error::MasterKeyUnavailable(_)) = keyring.active(DEFAULT_MASTER_KEY) {
                tokio::time::sleep(ACTIVATION_POLL).await;
            }
        };
        if tokio::time::timeout(ACTIVATION_LIMIT, activated).await.is_err() {
            tracing::warn!("importing without the master key, which has not become active");
        }
    }

    async fn import(
        &self,
        named: &[String],
        may_copy: impl FnOnce() -> Result<(), String>,
    ) -> ImportResult<()> {
        let mut buckets = self.list_buckets().await?;
        let named: BTreeSet<&String> = named.iter().collect();
        if let Some(missing) = named.iter().find(|name| !buckets.contains_key(**name)) {
            return Err(ImportFailure::Refused(format!("the source lists no bucket {missing}")));
        }
        if buckets.is_empty() && !self.options.accepts_empty_source {
            return Err(ImportFailure::Refused(
                "the source lists no bucket for this access key".to_owned(),
            ));
        }
        if named.is_empty() {
            for name in self.source.0.missing_buckets().await? {
                let text = "MinIO has its settings, but its directory is missing";
                self.job(&name, 0).warn(Subject::Bucket, text);
            }
        }
        buckets.retain(|name, _| named.is_empty() || named.contains(name));
        let mut jobs = Vec::new();
        for (name, created_ms) in &buckets {
            let mut job = self.job(name, *created_ms);
            match self.prepare(&mut job).await {
                Ok(Preparation::Ready) => jobs.push(job),
                Ok(Preparation::NoBucket) => {}
                Err(failure) => give_up(&job, failure).await?,
            }
        }
        may_copy().map_err(ImportFailure::Refused)?;
        for job in jobs {
            if let Err(failure) = copy_objects(&job).await {
                give_up(&job, failure).await?;
            }
        }
        Ok(())
    }

    /// Lists the source's buckets. As this is the first request, a connection that fails is not
    /// retried: the URL is probably wrong.
    async fn list_buckets(&self) -> ImportResult<BTreeMap<String, u64>> {
        let list = async |is_repeated: bool| match self.source.0.list_buckets().await {
            Err(failure @ ImportFailure::Source(RemoteError::Connection(_))) if !is_repeated => {
                Err(ImportFailure::RetriesExhausted(Box::new(failure)))
            }
            listed => listed,
        };
        retry(self.options.retries, list).await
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
            source_has_versioning: false,
            dialect: Dialect::default(),
            changed_etags: AtomicU64::new(0),
            listings: Listings::default(),
        }
    }

    /// Creates the local bucket with its settings, and reports the settings that cannot be copied.
    async fn prepare(&self, job: &mut Job<'_>) -> ImportResult<Preparation> {
        if let Err(cause) = check_bucket_name(job.bucket) {
            if self.source.0.is_empty_directory(job.source_bucket).await? {
                job.warn(
                    Subject::Bucket,
                    format!("this directory has no objects, and is ignored: {cause}"),
                );
                return Ok(Preparation::NoBucket);
            }
            let advice =
                if job.reads_directory() { ". Rename its directory to import it" } else { "" };
            return Err(ImportFailure::Refused(format!("{cause}{advice}")));
        }
        let is_unused = self.options.precedes_cut_over
            || buckets::find(job.store(), job.bucket).await == Err(Error::NoSuchBucket);
        job.dialect = job.retry(async |_| Ok(dialect::read(job.store()).await?)).await?;
        destination::prepare(job, &self.gateway.identities, is_unused).await?;
        if job.reads_directory() {
            minio_settings::copy_policy(job, is_unused).await?;
        }
        if self.options.precedes_cut_over {
            minio_settings::check_rules(job).await?;
        }
        Ok(Preparation::Ready)
    }
}

async fn copy_objects(job: &Job<'_>) -> ImportResult<()> {
    bucket::import(job).await?;
    if job.options.precedes_cut_over {
        minio_settings::copy_notifications(job).await?;
    } else if job.reads_directory() {
        minio_settings::copy_quota(job).await?;
    }
    Ok(())
}

/// Reports the failure of one bucket's import. Returns an error if the other buckets would fail
/// too.
async fn give_up(job: &Job<'_>, failure: ImportFailure) -> ImportResult<()> {
    job.fail(Subject::Bucket, &failure);
    if job.is_outage(&failure).await {
        return Err(ImportFailure::Refused(format!(
            "the import has stopped, and resumes when it is repeated: {failure}"
        )));
    }
    Ok(())
}
