//! Writes the source's current version of a key as a new upload, unless the current version here equals it.
//!
//! The comparison is the only state, so a repeated run adds nothing. A key that is deleted in the source is left alone.

use dulse_s3_store::{
    error::Error,
    metadata::{encryption::digests::listed_etag, object::objects, rows::Object},
    remote::description::{Description, Difference},
};
use http::Method;

use super::{
    copy::copy_object,
    failure::{ImportFailure, ImportResult},
    histories::count_imported,
    job::Job,
    report::Subject,
    source::{History, SourceVersion},
    verify::has_same_bytes,
};

/// Uploads the source's current version of a key, unless the local one equals it. Fails only if the
/// bucket's import cannot continue.
pub(super) async fn import(job: &Job<'_>, history: &History) -> ImportResult<()> {
    let current = history.current();
    let mut is_copied = false;
    let mut result = Ok(());
    if let Some(index) = current {
        let source = SourceVersion::new(job, history, index);
        result = job.retry(async |_| make_current(job, &source, &mut is_copied).await).await;
    }
    let noncurrent = &history.listed[..current.unwrap_or(history.listed.len())];
    let mut present = count_imported(job, noncurrent).await;
    present += usize::from(current.is_some() && result.is_ok() && !is_copied);
    job.count_uncopied(present, history.listed.len() - present - usize::from(is_copied));
    if let (Err(failure), Some(version)) = (result, history.listed.last()) {
        job.tolerate(Subject::Version(&version.key, &version.version_id), failure).await?;
    }
    Ok(())
}

async fn make_current(
    job: &Job<'_>,
    source: &SourceVersion<'_>,
    is_copied: &mut bool,
) -> ImportResult<()> {
    if !Box::pin(is_current(job, source)).await? {
        Box::pin(copy_object(job, source, None)).await?;
        job.report.counts.lock().copied += 1;
        *is_copied = true;
        if job.options.verifies && !Box::pin(is_current(job, source)).await? {
            let text = "the new version differs from the source's, or a client has replaced it";
            return Err(ImportFailure::Refused(text.to_owned()));
        }
    }
    if job.options.verifies {
        source.report_lock(source.open(Method::HEAD).await?.unknown_lock);
        source.report_acl().await?;
        job.report.counts.lock().verified += 1;
    }
    Ok(())
}

/// Whether the key's current version has the source's bytes, metadata and tags.
pub(super) async fn is_current(job: &Job<'_>, source: &SourceVersion<'_>) -> ImportResult<bool> {
    let key = &source.listed().key;
    let ours = match objects::find(job.store(), job.path(key), None).await {
        Err(Error::NoSuchKey { .. }) => return Ok(false),
        found => found?.value,
    };
    let theirs = source.open(Method::HEAD).await?.beside(&ours).found;
    let is_lock = |it: &Difference| matches!(it, Difference::Retention | Difference::LegalHold);
    let has_other_lock = Description::of_object(&ours).differences(&theirs).iter().any(is_lock);
    if differs_visibly(&ours, &theirs) || (has_other_lock && !job.options.overwrites) {
        return Ok(false);
    }
    if !job.options.verifies
        && listed_etag(&job.store().keyring, job.path(key), &ours) == theirs.etag
    {
        return Ok(true);
    }
    // Compare the bytes, because equal bytes have different ETags if their part boundaries differ.
    has_same_bytes(job, key, &ours, source.open(Method::GET).await?.body).await
}

/// Whether two versions differ in size, metadata, tags or encryption. Locks do not count, because a
/// new version would not release the old version's locks.
fn differs_visibly(ours: &Object, theirs: &Description) -> bool {
    let is_encrypted_otherwise = match &ours.encryption {
        // A local SSE-C version always differs, because the source serves no version with a
        // customer's key.
        Some(envelope) => envelope.master_key().is_none(),
        None => theirs.is_encrypted,
    };
    let counts =
        |it: &Difference| matches!(it, Difference::Size | Difference::Metadata | Difference::Tags);
    is_encrypted_otherwise || Description::of_object(ours).differences(theirs).iter().any(counts)
}
