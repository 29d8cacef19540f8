//! One run of a restore: it checks the cluster, prepares the bucket, and restores keys concurrently.

use std::{cell::Cell, sync::Arc};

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
    request::{Amount, KeyScope, Omission, Outcome, RestoreReport, RestoreRequest},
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
                             download it from `dulse backup serve`";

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
    let list = || BackupKeys::all(&task.backup.store, &task.request.target);
    let mut total = Amount::default();
    let mut keys = list();
    while let Some((_, versions)) = keys.next().await.map_err(in_backup)? {
        total = with_key(total, &versions, takes_history);
    }
    let done = Cell::new(Amount::default());
    task.report.progress(done.get(), total);
    stream::try_unfold(list(), async |mut keys| {
        let next = keys.next().await.map_err(in_backup)?;
        ImportResult::Ok(next.map(|found| (found, keys)))
    })
    .map(async |found| {
        let (key, versions) = found?;
        let restored = Box::pin(restore_key(task, dialect, &key, &versions, takes_history)).await;
        done.set(with_key(done.get(), &versions, takes_history));
        task.report.progress(done.get(), total);
        restored
    })
    .buffer_unordered(CONCURRENT_KEYS)
    .try_fold(true, async |all, is_complete| Ok(all && is_complete))
    .await
}

/// Adds a key's versions, which are ordered newest first, to an amount.
fn with_key(amount: Amount, versions: &[Object], takes_history: bool) -> Amount {
    let taken = versions.iter().take(if takes_history { usize::MAX } else { 1 });
    let bytes: u64 = taken.map(|version| version.size).sum();
    Amount { keys: amount.keys + 1, bytes: amount.bytes + bytes }
}

async fn restore_key(
    task: &Task<'_>,
    dialect: Dialect,
    key: &str,
    versions: &[Object],
    takes_history: bool,
) -> ImportResult<bool> {
    let current = versions.first().filter(|newest| !newest.is_marker);
    if (takes_history || current.is_some()) && !dialect::is_reachable(dialect, key) {
        task.record(key, None, Outcome::Failed(LEADING_SLASH.to_owned()));
        return Ok(true);
    }
    if takes_history {
        return history::restore(task, key, versions).await;
    }
    let noncurrent = &versions[usize::from(current.is_some())..];
    for version in noncurrent.iter().filter(|version| !version.is_marker) {
        if !retry(RETRIES, async |_| history::has_version(task, key, version).await).await? {
            task.report.omitted(Omission::NoncurrentVersion);
        }
    }
    if let Some(saved) = current {
        task.record(key, None, current::restore(task, key, saved).await?);
    }
    Ok(true)
}
