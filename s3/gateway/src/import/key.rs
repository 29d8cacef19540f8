//! Brings one key up to date, oldest version first.

use dulse_s3_store::{
    metadata::{dialect, rows::NULL_VERSION},
    remote::listing::Listed,
};

use super::{
    copy,
    failure::{ImportFailure, ImportResult},
    histories::{count_imported, local_versions},
    job::Job,
    overwrite,
    plan::{Local, Plan},
    removal::{self, PendingDeletes},
    report::Subject,
    source::{History, SourceVersion, check_current, complete_etag, history_of_unlisted},
    verify,
};
use crate::api::foreign::check_key;

const WRITTEN_HERE: &str = "it was also written here, and is left as it is";
const LEADING_SLASH: &str = "the key begins with a slash, which this store drops as MinIO does: copy it \
                             with an S3 client, or run `dulse s3 dialect aws` first";

/// One key's versions in the source and in the local bucket.
pub(super) struct KeyHistories {
    pub(super) key: String,
    pub(super) history: History,
    /// The key's local versions. `None` if they have not been read yet.
    pub(super) local: Option<Vec<Local>>,
}

impl KeyHistories {
    pub(super) fn unlisted(key: String, local: Vec<Local>) -> Self {
        Self { key, history: History::default(), local: Some(local) }
    }
}

/// Imports one key's missing versions, and returns the local versions that the source no longer
/// has. Fails only if the bucket's import cannot continue.
pub(super) async fn import(job: &Job<'_>, pair: KeyHistories) -> ImportResult<PendingDeletes> {
    let KeyHistories { key, mut history, local } = pair;
    if history.listed.is_empty() {
        let has_imports = local.iter().flatten().any(|version| version.origin.is_some());
        if job.options.restores() || !has_imports {
            return Ok(PendingDeletes::default());
        }
        history = match Box::pin(history_of_unlisted(job, &key)).await {
            Ok(Some(history)) => history,
            Ok(None) => return Ok(PendingDeletes::default()),
            Err(failure) => {
                job.tolerate(Subject::Key(&key), failure).await?;
                return Ok(PendingDeletes::default());
            }
        };
    }
    let admitted = admit(job, &key, &mut history).await;
    let listed = &history.listed;
    job.report.counts.lock().listed += listed.len() as u64;
    let local = match (admitted, local) {
        (Err(failure), _) => Err(failure),
        (Ok(()), _) if job.options.overwrites => {
            Box::pin(overwrite::import(job, &history)).await?;
            return Ok(PendingDeletes::default());
        }
        (Ok(()), Some(local)) => Ok(local),
        (Ok(()), None) => job.retry(async |_| Ok(local_versions(job, &key).await?)).await,
    };
    let mut plan = match async { plan_remaining(job, &history, local?).await }.await {
        Ok(plan) => plan,
        Err(failure) => {
            let present = count_imported(job, listed).await;
            job.count_uncopied(present, listed.len() - present);
            job.tolerate(Subject::Key(&key), failure).await?;
            return Ok(PendingDeletes::default());
        }
    };
    let present = plan.copies.iter().flatten().count();
    let imported_before = (present + plan.unlisted.len()) as u64;
    for (index, version) in plan.listed.iter().enumerate() {
        let source = SourceVersion::new(job, &history, index);
        let step =
            async |is_repeated| import_version(job, &source, &mut plan, index, is_repeated).await;
        if let Err(failure) = job.retry(step).await {
            job.tolerate(Subject::Version(&key, &version.version_id), failure).await?;
        }
    }
    job.count_uncopied(present, plan.copies.iter().filter(|copy| copy.is_none()).count());
    if !plan.is_in_order() {
        job.differ(
            Subject::Key(&key),
            "the source has reordered its versions: delete them here, and repeat the import",
        );
    }
    let gone = removal::confirm(job, &key, plan).await?;
    Ok(PendingDeletes { key, gone, imported_before })
}

/// Completes what the listing says of a key. Fails if the key cannot be imported at all.
async fn admit(job: &Job<'_>, key: &str, history: &mut History) -> ImportResult<()> {
    check_key(key).map_err(ImportFailure::Refused)?;
    if !dialect::is_reachable(job.dialect, key) {
        return Err(ImportFailure::Refused(LEADING_SLASH.to_owned()));
    }
    Box::pin(check_current(job, key, history)).await?;
    Box::pin(complete_etag(job, history)).await
}

/// Like [`plan`], but also for a key that was written here and lacks nothing of the source's, as
/// after `--overwrite`. That plan covers only the noncurrent versions.
async fn plan_remaining<'a>(
    job: &Job<'_>,
    history: &'a History,
    local: Vec<Local>,
) -> ImportResult<Plan<'a>> {
    let is_written_here = local.iter().any(|version| version.origin.is_none());
    let Some(current) = history.current() else { return plan(job, &history.listed, local) };
    if !is_written_here || job.options.restores() {
        return plan(job, &history.listed, local);
    }
    let current_id = &history.listed[current].version_id;
    let is_noncurrent_import = |it: &Local| it.origin.is_some() && it.source_id() != current_id;
    let imported = local.into_iter().filter(is_noncurrent_import).collect();
    let noncurrent = plan(job, &history.listed[..current], imported)?;
    let source = SourceVersion::new(job, history, current);
    let is_equal = async |_| Box::pin(overwrite::is_current(job, &source)).await;
    if noncurrent.copies.contains(&None) || !job.retry(is_equal).await? {
        return Err(job.conflict(WRITTEN_HERE));
    }
    job.count_uncopied(1, 0);
    job.report.counts.lock().verified += u64::from(job.options.verifies);
    Ok(noncurrent)
}

/// Pairs the source's versions of a key with the local ones. Fails if a local version did not come
/// from this source.
fn plan<'a>(job: &Job<'_>, listed: &'a [Listed], local: Vec<Local>) -> ImportResult<Plan<'a>> {
    if job.options.restores() {
        let plan = Plan::for_restore(listed, local, job.created_ms);
        return plan.ok_or_else(|| job.conflict(WRITTEN_HERE));
    }
    for version in &local {
        job.check_source(version.origin.as_ref().ok_or_else(|| job.conflict(WRITTEN_HERE))?)?;
    }
    Ok(Plan::new(listed, local))
}

async fn import_version(
    job: &Job<'_>,
    source: &SourceVersion<'_>,
    current: &mut Plan<'_>,
    index: usize,
    is_repeated: bool,
) -> ImportResult<()> {
    let version = &current.listed[index];
    if is_repeated {
        // Plan again: the failed attempt may have committed, or may have conflicted with another
        // writer.
        *current = plan(job, current.listed, local_versions(job, &version.key).await?)?;
    }
    let local = match &current.copies[index] {
        Some(local) => local.clone(),
        None => copy::copy(job, source, current, index).await?,
    };
    if !job.options.verifies || verify::verify(job, source, &local).await? {
        return Ok(());
    }
    if job.options.restores() {
        return Err(job.conflict("its bytes differ from the source's, or are missing here"));
    }
    // The source can replace a null version without any change in its listing, so copy it again.
    if version.version_id == NULL_VERSION {
        let local = copy::copy(job, source, current, index).await?;
        if verify::verify(job, source, &local).await? {
            return Ok(());
        }
    }
    let text = "its bytes differ from the source's, or are missing here: if the source is right, delete \
                the copy and repeat the import";
    Err(ImportFailure::Refused(text.to_owned()))
}
