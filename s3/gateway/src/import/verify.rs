//! Compares a copy with its source byte by byte, and updates what can change without a new version.

use bytes::Bytes;
use dulse_s3_store::{
    data::{encryption::read::read_plaintext, http_needles::is_absent},
    error::{Error, Result},
    metadata::{
        bucket::buckets,
        encryption::envelope,
        events::kind::Kind,
        object::{
            object_lock::{self, Governance},
            objects,
        },
        rows::Object,
    },
    remote::description::{Description, Difference},
};
use dulse_shared::wire::Code;
use futures_util::TryStreamExt;
use http::Method;

use super::{
    failure::{ImportFailure, ImportResult},
    histories::row_of,
    job::Job,
    plan::Local,
    source::{ByteStream, OpenedVersion, SourceVersion},
};

/// Returns whether a local copy has the same bytes as the source's version. If so, it also updates
/// differing metadata, tags and locks; a restore fails on those instead.
pub(super) async fn verify(
    job: &Job<'_>,
    source: &SourceVersion<'_>,
    local: &Local,
) -> ImportResult<bool> {
    let version = source.listed();
    if !version.is_marker {
        let copy = row_of(job, &version.key, local).await?.ok_or(Error::Contention)?.value;
        let OpenedVersion { found, unknown_lock, body, .. } =
            source.open(Method::GET).await?.beside(&copy);
        if found.size != copy.size || !has_same_bytes(job, &version.key, &copy, body).await? {
            return Ok(false);
        }
        if job.options.restores() {
            require_same_attributes(&copy, &found)?;
        } else {
            Box::pin(update(job, &version.key, copy, &found)).await?;
        }
        source.report_lock(unknown_lock);
        source.report_acl().await?;
    }
    job.report.counts.lock().verified += 1;
    Ok(true)
}

/// Fails if a version's metadata, tags or locks differ from the source's. A restore updates none of
/// them, because it could release a lock that was placed since.
fn require_same_attributes(ours: &Object, found: &Description) -> ImportResult<()> {
    let mut differences = Description::of_object(ours).differences(found).into_iter();
    match differences.find(|it| !matches!(it, Difference::Etag | Difference::Checksum)) {
        Some(aspect) => Err(ImportFailure::Refused(format!(
            "it differs from the source's in its {aspect}, and is left as it is"
        ))),
        None => Ok(()),
    }
}

pub(super) async fn has_same_bytes(
    job: &Job<'_>,
    key: &str,
    copy: &Object,
    mut theirs: ByteStream,
) -> ImportResult<bool> {
    let path = job.path(key);
    let data_key = envelope::unlock(&job.store().keyring, path, copy.encryption.as_deref(), None)?;
    let ours = read_plaintext(&job.storage, path, copy, data_key.as_ref(), 0..copy.size).await;
    let ours = match ours {
        Err(Error::Cluster(problem)) if is_absent(&problem) => return Ok(false),
        Err(Error::Cluster(problem)) if job.options.overwrites && problem.code == Code::Corrupt => {
            return Ok(false);
        }
        ours => ours?,
    };
    let mut ours = ours.into_data_stream();
    let mut pending = Bytes::new();
    let mut compared = 0;
    while let Some(mut expected) = theirs.try_next().await? {
        job.report.counts.lock().read_bytes += expected.len() as u64;
        while !expected.is_empty() {
            if pending.is_empty() {
                let next = match ours.try_next().await {
                    Ok(Some(next)) => next,
                    Err(cause) if !job.options.overwrites => {
                        return Err(ImportFailure::Refused(format!(
                            "cannot read the copy: {cause}"
                        )));
                    }
                    Ok(None) | Err(_) => return Ok(false),
                };
                pending = next;
            }
            let len = pending.len().min(expected.len());
            if pending.split_to(len) != expected.split_to(len) {
                return Ok(false);
            }
            compared += len as u64;
        }
    }
    Ok(compared == copy.size)
}

/// Updates a copy's metadata, tags and locks to the source's. Each kind of change is a separate
/// edit, so that each emits its own event.
async fn update(job: &Job<'_>, key: &str, mut copy: Object, found: &Description) -> Result<()> {
    let store = job.store();
    let wanted = &found.metadata;
    let mut is_updated = false;
    for difference in Description::of_object(&copy).differences(found) {
        let kind = match difference {
            Difference::Metadata => Kind::Copy,
            Difference::Tags if wanted.tags.is_empty() => Kind::DeleteTags,
            Difference::Tags => Kind::PutTags,
            Difference::Retention => Kind::Retention,
            Difference::LegalHold => Kind::LegalHold,
            // The bytes are already known to be equal.
            Difference::Size | Difference::Etag | Difference::Checksum => continue,
        };
        if object_lock::is_used_by(wanted) {
            object_lock::require_enabled(&buckets::find(store, job.bucket).await?)?;
        }
        let now = store.now().await?;
        let change = |object: &mut Object| {
            if object.stamp != copy.stamp {
                return Err(Error::Contention);
            }
            let metadata = &mut object.metadata;
            match difference {
                Difference::Tags => metadata.tags.clone_from(&wanted.tags),
                Difference::LegalHold => metadata.has_legal_hold = wanted.has_legal_hold,
                Difference::Retention => {
                    object_lock::set_retention(metadata, wanted.retention, Governance::Bypass, now)?
                }
                _ => {
                    metadata.headers.clone_from(&wanted.headers);
                    metadata.user_defined.clone_from(&wanted.user_defined);
                }
            }
            Ok(())
        };
        copy = objects::edit_row(store, job.path(key), Some(&copy.version()), kind, change).await?;
        is_updated = true;
    }
    job.report.counts.lock().updated += u64::from(is_updated);
    Ok(())
}
