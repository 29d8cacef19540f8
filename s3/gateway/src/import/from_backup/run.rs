//! One run of a restore: it checks the cluster, prepares the bucket, and restores keys concurrently.

use std::sync::Arc;

use dulse_catalog::FeatureLevel;
use dulse_s3_store::{
    error::{Error, Result},
    metadata::{
        access::identity::Dialect,
        bucket::{buckets, lifecycle},
        dialect,
        recovery::{outdated, restore},
        rows::Object,
        store::Store,
    },
};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{
    attempts::{RETRIES, in_backup},
    backup_keys::BackupKeys,
    current,
    destination::{Destination, Preparation, is_unfinished},
    history,
    principals::Principals,
    request::{KeyScope, ObjectTarget, Outcome, RestoreReport, RestoreRequest},
    task::Task,
};
use crate::{
    gateway::Gateway,
    import::{
        failure::{ImportResult, retry},
        upkeep,
    },
};

/// The number of keys that are restored concurrently, so that their writes share syncs.
const CONCURRENT_KEYS: usize = 32;
const LEADING_SLASH: &str = "the key begins with a slash, which this store drops as MinIO does: \
                             download it from `dulse cluster serve-backup`";

/// Whether a backup has the target: its bucket, and a current version if it is a key or a prefix.
pub async fn backup_has(backup: &Gateway, target: &ObjectTarget) -> Result<bool, String> {
    let store = backup.store();
    let found = match buckets::find(store, &target.bucket).await {
        Err(Error::NoSuchBucket) => Ok(false),
        Err(error) => Err(error),
        Ok(_) if target.scope == KeyScope::Bucket => Ok(true),
        Ok(_) => BackupKeys::current(store, target).next().await.map(|first| first.is_some()),
    };
    found.map_err(|error| error.to_string())
}

/// Restores objects from `backup` through `cluster`, a gateway of the caller's own that needs no
/// workers. An error means that the restore was refused, or has stopped early. It can be stopped at
/// any moment, and repeated.
pub async fn restore_objects(
    backup: &Gateway,
    cluster: &Gateway,
    request: &RestoreRequest,
    report: &dyn RestoreReport,
) -> Result<(), String> {
    check_cluster(cluster.store()).await.map_err(|error| error.to_string())?;
    let work = Box::pin(run(backup, cluster, request, report));
    upkeep::during(&cluster.storage, work).await.map_err(|failure| failure.to_string())
}

async fn check_cluster(store: &Store) -> Result<()> {
    store.now().await?;
    if !store.has_level(FeatureLevel::PROTECTED_S3) {
        return Err(Error::InvalidRequest(
            "restoring objects needs feature level 2: run `dulse cluster finalize-upgrade`",
        ));
    }
    restore::require_finished(&mut store.begin()).await?;
    if !outdated::is_current(store.catalog()).await? {
        return Err(Error::InvalidRequest(outdated::MESSAGE));
    }
    upkeep::follow_master_keys(store).await
}

async fn run(
    backup: &Gateway,
    cluster: &Gateway,
    request: &RestoreRequest,
    report: &dyn RestoreReport,
) -> ImportResult<()> {
    let target = &request.target;
    let original = &buckets::find(backup.store(), &target.bucket).await.map_err(in_backup)?;
    if is_unfinished(original) && target.scope == KeyScope::Bucket {
        let text = "in this generation, the bucket is itself only partly restored: an older \
                    generation may have more";
        report.note(text.to_owned());
    }
    let principals = &Principals::new(backup.store(), cluster.store());
    let preparation =
        Preparation { request, report, backup: backup.store(), cluster, principals, original };
    let Destination { bucket, takes_history, takes_acls, takes_locks } =
        retry(RETRIES, async |_| preparation.run().await).await?;
    let mut storage = cluster.storage.clone();
    let mut rules = Vec::new();
    if let Some(bucket) = &bucket {
        let confined = cluster.store().confined_to(request.bucket(), bucket, None);
        storage = Arc::new(storage.with_store(confined));
        if !matches!(target.scope, KeyScope::Key(_)) {
            rules = lifecycle::rules(bucket)?;
        }
    }
    let task = Task {
        request,
        report,
        backup: &backup.storage,
        cluster: storage,
        has_bucket: bucket.is_some(),
        principals: takes_acls.then_some(principals),
        takes_locks,
        rules,
    };
    let is_complete = restore_keys(&task, takes_history).await?;
    if !takes_history {
        return Ok(());
    }
    if !is_complete || target.scope != KeyScope::Bucket {
        report.note(format!(
            "bucket {} is only partly restored: a restore of all of it adds the rest, and any quota",
            request.bucket()
        ));
    } else if !request.is_dry_run {
        let first = BackupKeys::all(backup.store(), target).next().await.map_err(in_backup)?;
        retry(RETRIES, async |_| preparation.finish(task.store(), first.is_none()).await).await?;
    }
    Ok(())
}

/// Restores the target's keys. With `takes_history`, returns whether a repeated run could restore
/// no more versions.
async fn restore_keys(task: &Task<'_>, takes_history: bool) -> ImportResult<bool> {
    let dialect = dialect::read(task.store()).await?;
    let list = if takes_history { BackupKeys::all } else { BackupKeys::current };
    let keys = list(&task.backup.store, &task.request.target);
    stream::try_unfold(keys, async |mut keys| {
        let next = keys.next().await.map_err(in_backup)?;
        ImportResult::Ok(next.map(|found| (found, keys)))
    })
    .map(async |found| {
        let (key, versions) = found?;
        Box::pin(restore_key(task, dialect, &key, &versions, takes_history)).await
    })
    .buffer_unordered(CONCURRENT_KEYS)
    .try_fold(true, async |all, is_complete| Ok(all && is_complete))
    .await
}

async fn restore_key(
    task: &Task<'_>,
    dialect: Dialect,
    key: &str,
    versions: &[Object],
    takes_history: bool,
) -> ImportResult<bool> {
    if !dialect::is_reachable(dialect, key) {
        task.record(key, None, Outcome::Failed(LEADING_SLASH.to_owned()));
    } else if takes_history {
        return history::restore(task, key, versions).await;
    } else if let Some(saved) = versions.first() {
        task.record(key, None, current::restore(task, key, saved).await?);
    }
    Ok(true)
}
