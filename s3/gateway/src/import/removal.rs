//! Deletes the imported versions that the source no longer has.
//!
//! A listing alone proves nothing, because MinIO omits some keys and pages shift under writes. So
//! the source must also report each version as missing when it is requested, and nothing is deleted
//! before the whole bucket is listed.

use dulse_s3_store::metadata::object::{
    object_lock::Governance,
    objects::{self, Deleter},
};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{
    failure::{ImportFailure, ImportResult},
    histories::row_of,
    job::Job,
    plan::{Local, Plan},
    report::Subject,
};

/// The maximum number of pending deletions, which bounds memory use. Further versions are left to
/// the next run.
const MAX_PENDING: u64 = 200_000;

/// The imported versions of one key that the source no longer has.
#[derive(Default)]
pub(super) struct PendingDeletes {
    pub(super) key: String,
    /// The versions to delete, oldest first, so that none becomes current before it is deleted.
    pub(super) gone: Vec<Local>,
    /// The number of the key's versions that earlier runs imported.
    pub(super) imported_before: u64,
}

/// Returns the unlisted local versions of a key that may be deleted: those that the source confirms
/// are gone, and duplicates that two runs both copied.
pub(super) async fn confirm(job: &Job<'_>, key: &str, plan: Plan<'_>) -> ImportResult<Vec<Local>> {
    let mut gone = Vec::new();
    for local in plan.unlisted {
        let id = local.source_id();
        let is_gone = async |_| job.source.is_gone(job.source_path(key), id, &job.listings).await;
        match job.retry(is_gone).await {
            Ok(false) if plan.copies.iter().flatten().all(|copy| copy.source_id() != id) => {
                let text = "the source serves it but does not list it, so changes of its key are not copied";
                job.differ(Subject::Version(key, id), text);
            }
            Ok(_) => gone.push(local),
            Err(failure) => job.tolerate(Subject::Version(key, id), failure).await?,
        }
    }
    Ok(gone)
}

#[derive(Default)]
pub(super) struct Removals {
    pending: Vec<PendingDeletes>,
    gone: u64,
    postponed: u64,
    imported_before: u64,
}

impl Removals {
    pub(super) fn add(&mut self, deletes: PendingDeletes) {
        let count = deletes.gone.len() as u64;
        self.imported_before += deletes.imported_before;
        if self.gone >= MAX_PENDING {
            self.postponed += count;
        } else if count > 0 {
            self.pending.push(deletes);
        }
        self.gone += count;
    }

    pub(super) async fn apply(self, job: &Job<'_>) -> ImportResult<()> {
        let Self { pending, gone, postponed, imported_before } = self;
        if gone == 0 {
            return Ok(());
        }
        let finding =
            format!("the source no longer has {gone} of {imported_before} imported versions");
        if !job.options.deletes {
            job.differ(Subject::Bucket, format!("{finding}: --delete removes them"));
            return Ok(());
        }
        if gone > job.options.max_delete.unwrap_or(imported_before / 2) {
            return Err(ImportFailure::Refused(format!(
                "{finding}, so none is deleted: if it has not lost data, pass --max-delete {gone}"
            )));
        }
        let concurrency = usize::from(job.options.concurrency.max(1));
        stream::iter(&pending)
            .map(Ok)
            .try_for_each_concurrent(concurrency, |it| remove_all(job, it))
            .await?;
        if postponed > 0 {
            job.fail(
                Subject::Bucket,
                format!("{postponed} more versions await deletion: repeat the import"),
            );
        }
        Ok(())
    }
}

async fn remove_all(
    job: &Job<'_>,
    PendingDeletes { key, gone, .. }: &PendingDeletes,
) -> ImportResult<()> {
    for local in gone {
        if let Err(failure) = job.retry(async |_| remove(job, key, local).await).await {
            job.tolerate(Subject::Version(key, local.source_id()), failure).await?;
        }
    }
    Ok(())
}

async fn remove(job: &Job<'_>, key: &str, local: &Local) -> ImportResult<()> {
    let store = job.store();
    // Anchor the commit, because an older version may become current and so escape a lifecycle
    // rule.
    let mut txn = store.begin().anchored();
    while let Some(row) = row_of(job, key, local).await? {
        let now = store.now().await?;
        objects::stage_removal(store, &mut txn, &row, Governance::Enforce, Deleter::Client, now)
            .await?;
        if txn.commit().await? {
            job.report.counts.lock().deleted += 1;
            break;
        }
    }
    Ok(())
}
