//! Creates the local bucket, or decides that an existing one may receive the source's.

use std::sync::Arc;

use dulse_s3_store::{
    auth::identities::{Identities, find_user},
    error::Error,
    metadata::{
        bucket::buckets,
        encryption::bucket_default,
        keys::Table,
        rows::{Bucket, Object},
    },
};

use super::{
    failure::{ImportFailure, ImportResult},
    job::Job,
    parts,
    report::Subject,
    settings::{SourceSettings, has_enabled_lifecycle_rules},
};

/// Creates or validates the local bucket, and applies the source's settings. Afterwards the job's
/// store is confined to that bucket, and cannot reach a later one with the same name.
pub(super) async fn prepare(
    job: &mut Job<'_>,
    identities: &Identities,
    is_unused: bool,
) -> ImportResult<()> {
    let settings = job.retry(async |_| SourceSettings::fetch(job).await).await?;
    let mut bucket = job.retry(async |_| find_or_create(job, identities, &settings).await).await?;
    job.is_same_source |= bucket.accepted_source_ms == Some(job.created_ms);
    let confined = job.store().confined_to(job.bucket, &bucket, None);
    job.storage = Arc::new(job.storage.with_store(confined));

    let restores = job.options.restores();
    if restores {
        settings.check_restorable(&bucket, job.options.overwrites)?;
    } else {
        bucket = job.retry(async |_| configure(job, &settings).await).await?;
    }
    // A restore into the objects' own existing bucket does not ask for the source's settings, so
    // their differences are not reported.
    if !restores || is_unused || job.options.destination.is_some() {
        settings.report_omissions(job);
        for warning in settings.differences(&bucket) {
            job.warn(Subject::Bucket, warning);
        }
    }
    if restores && has_enabled_lifecycle_rules(&bucket) {
        job.warn(Subject::Bucket, "its enabled lifecycle rules may delete the restored objects");
    }
    if let Some(default) = bucket_default::of(&bucket)? {
        default.wrapping_key(&job.store().keyring)?;
        job.has_default_encryption = true;
    }
    job.source_has_acls = settings.has_acls;
    job.source_has_versioning = settings.versioning.is_some();
    job.retry(async |_| parts::abort_interrupted(job).await).await
}

async fn find_or_create(
    job: &Job<'_>,
    identities: &Identities,
    settings: &SourceSettings,
) -> ImportResult<Bucket> {
    let store = job.store();
    if buckets::find(store, job.bucket).await == Err(Error::NoSuchBucket) {
        let owner = match &job.options.owner {
            Some(owner) => owner.clone(),
            None => identities.administrator(store).await?,
        };
        let owner_generation = find_user(store, &owner).await?.map_or(0, |user| user.generation);
        let mut bucket = Bucket {
            created_ms: store.now().await?.latest_ms(),
            owner,
            owner_generation,
            ..Bucket::default()
        };
        settings.check_essentials(job, &bucket)?;
        settings.apply(&mut bucket);
        buckets::create(store, job.bucket, &bucket).await?;
    }
    let bucket = buckets::find(store, job.bucket).await?;
    check_owner(job, &bucket.owner).await?;
    if !job.options.restores() && bucket.accepted_source_ms != Some(job.created_ms) {
        check_earlier_source(job).await?;
    }
    settings.check_essentials(job, &bucket)?;
    Ok(bucket)
}

async fn configure(job: &Job<'_>, settings: &SourceSettings) -> ImportResult<Bucket> {
    let change = |bucket: &mut Bucket| {
        settings.apply(bucket);
        if job.is_same_source {
            bucket.accepted_source_ms = Some(job.created_ms);
        }
        Ok(())
    };
    buckets::edit(job.store(), job.bucket, change).await?;
    Ok(buckets::find(job.store(), job.bucket).await?)
}

/// Checks that the local bucket belongs to the intended owner. Otherwise a tenant who created a
/// bucket with that name first would get the objects.
async fn check_owner(job: &Job<'_>, owner: &str) -> ImportResult<()> {
    let is_meant = match &job.options.owner {
        Some(meant) => meant == owner,
        // The root key in a gateway's configuration has no user row.
        None => find_user(job.store(), owner).await?.is_none_or(|user| user.is_administrator()),
    };
    if is_meant {
        Ok(())
    } else {
        Err(ImportFailure::Refused(format!(
            "the bucket exists here and belongs to {owner:?}: name that user with --owner to import into it, or another bucket with --to"
        )))
    }
}

/// Checks, before anything is changed, that the bucket's first imported version came from this
/// source. Each key is checked again later.
async fn check_earlier_source(job: &Job<'_>) -> ImportResult<()> {
    for table in [Table::Objects, Table::Versions] {
        let mut walk = job.walk(table);
        while let Some(row) = walk.next::<Object>().await? {
            if let Some(origin) = &row.value.origin {
                return job.check_source(origin);
            }
        }
    }
    Ok(())
}
