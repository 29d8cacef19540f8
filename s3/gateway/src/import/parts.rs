//! Copies a version as a multipart upload. With the source's part boundaries, its ETag and
//! checksums can be verified and preserved.

use std::ops::Range;

use dulse_s3_store::{
    data::{
        arrival::{Arrival, Imported},
        checksums::verify_one,
        completion::{self, Completion, ExpectedObject, ListedPart},
        write::put_part,
    },
    error::Error,
    metadata::{
        encryption::envelope::Sse,
        keys::{self, ObjectPath, Table},
        object::{
            history::Preconditions,
            uploads::{self, Parts},
        },
        rows::{Object, Part, Upload},
    },
    remote::description::{Description, part_count},
};
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{
    failure::{ImportFailure, ImportResult},
    job::Job,
    options::{CONCURRENT_PARTS, MAX_PARTS},
    report::Subject,
    source::SourceVersion,
};

pub(super) const MAX_PART_BYTES: u64 = 5 << 30;
/// The part size for a version whose original part boundaries are unknown, or invalid in dulse.
const USUAL_PART_BYTES: u64 = 64 << 20;
/// The initiator that marks the multipart uploads of an import.
const INITIATOR: &str = "dulse s3 import";

/// The transfer of one source version into a multipart upload.
struct Transfer<'a> {
    job: &'a Job<'a>,
    source: &'a SourceVersion<'a>,
    found: &'a Description,
}

/// Copies a version as a multipart upload. If `imported` is `None`, it is stored like a client's
/// upload, with the metadata in `found`.
pub(super) async fn copy(
    job: &Job<'_>,
    source: &SourceVersion<'_>,
    found: &Description,
    sse: Option<Sse>,
    imported: Option<&Imported>,
) -> ImportResult<Object> {
    let version = source.listed();
    let transfer = Transfer { job, source, found };
    let path = job.path(&version.key);
    let sizes = transfer.original_sizes().await?;
    let is_original = sizes.is_some();
    let sizes = sizes.map_or_else(|| even_sizes(found.size), Ok)?;
    // A multipart upload has at most one checksum algorithm.
    let checksum = found
        .checksums
        .clone()
        .into_iter()
        .find(|(_, sum)| is_original || part_count(sum).is_none());
    let upload = Upload {
        initiator: INITIATOR.to_owned(),
        metadata: found.metadata.clone(),
        checksum: checksum.clone().map(|(algorithm, sum)| (algorithm, part_count(&sum).is_some())),
        ..Upload::default()
    };
    let (upload_id, _) = uploads::create(job.store(), path, upload, sse.as_ref()).await?;
    let completed = async {
        let parts = transfer.copy_parts(&upload_id, sizes).await?;
        let verifies_etag = is_original && !found.is_encrypted && !job.options.ignores_checksums;
        let is_verified = verifies_etag && transfer.verify_etag(&upload_id, &parts)?;
        let listed = |(number, part): (u32, Part)| ListedPart {
            number,
            etag: Some(part.etag),
            ..ListedPart::default()
        };
        let request = Completion {
            path,
            upload_id: &upload_id,
            parts: parts.into_iter().map(listed).collect(),
            preconditions: Preconditions::default(),
            expected: ExpectedObject {
                checksums: checksum.into_iter().collect(),
                is_composite: None,
                size: Some(found.size),
            },
            customer_key: None,
        };
        transfer.complete(request, imported, is_verified).await
    };
    let completed = completed.await;
    if completed.is_err() {
        if let Err(error) = abort(job, path, &upload_id).await {
            tracing::warn!("the next import will abort the unfinished upload of {path}: {error}");
        }
    } else if !is_original {
        let subject = Subject::Version(&version.key, &version.version_id);
        job.warn(subject, "it was copied with other part boundaries, so its ETag has changed");
    }
    completed
}

impl Transfer<'_> {
    /// Compares the parts with the source's ETag, and returns whether that proves them intact. In
    /// MinIO's directory, the checksums of the blocks do that instead.
    fn verify_etag(&self, upload_id: &str, parts: &Parts) -> ImportResult<bool> {
        let etag = completion::describe(upload_id, parts).etag;
        if !self.job.reads_directory() {
            verify_one("ETag", &self.found.etag, &etag)?;
            return Ok(true);
        }
        if etag != self.found.etag {
            let version = self.source.listed();
            self.job.note_changed_etag(Subject::Version(&version.key, &version.version_id));
        }
        Ok(false)
    }

    /// Completes the upload. If the ETag has verified its bytes, another checksum than the source's
    /// only means that the stores compute it differently.
    async fn complete(
        &self,
        mut request: Completion<'_>,
        imported: Option<&Imported>,
        is_verified: bool,
    ) -> ImportResult<Object> {
        let job = self.job;
        let arrival = imported.map(Arrival::Import);
        match completion::complete_as(&job.storage, &request, arrival).await {
            Err(Error::BadDigest { .. }) if is_verified => {}
            completed => return Ok(completed?),
        }
        request.expected.checksums.clear();
        let object = completion::complete_as(&job.storage, &request, arrival).await?;
        let version = self.source.listed();
        let subject = Subject::Version(&version.key, &version.version_id);
        job.warn(subject, "its ETag matches its bytes, but its checksum has changed");
        Ok(object)
    }

    /// The sizes of the version's parts in the source. `None` if the source does not report them,
    /// or if they are invalid for an upload.
    async fn original_sizes(&self) -> ImportResult<Option<Vec<u64>>> {
        let is_valid = |sizes: &Vec<u64>| {
            sizes.iter().all(|size| *size <= MAX_PART_BYTES)
                && sizes
                    .iter()
                    .rev()
                    .skip(1)
                    .all(|size| *size >= self.job.storage.sizes.min_part_bytes)
                && sizes.iter().sum::<u64>() == self.found.size
        };
        Ok(self.source.part_sizes(self.found).await?.filter(is_valid))
    }

    async fn copy_parts(&self, upload_id: &str, sizes: Vec<u64>) -> ImportResult<Parts> {
        let ranges = sizes.into_iter().scan(0, |end, size| {
            *end += size;
            Some(*end - size..*end)
        });
        let copy = async |(number, range): (u32, Range<u64>)| {
            let step = async |_| self.copy_part(upload_id, number, &range).await;
            Ok((number, self.job.retry(step).await?))
        };
        stream::iter((1..).zip(ranges))
            .map(copy)
            .buffer_unordered(CONCURRENT_PARTS)
            .try_collect()
            .await
    }

    async fn copy_part(
        &self,
        upload_id: &str,
        number: u32,
        range: &Range<u64>,
    ) -> ImportResult<Part> {
        let job = self.job;
        let key = &self.source.listed().key;
        let body = self.source.read(self.found, range).await?;
        let write =
            async |payload| put_part(&job.storage, job.path(key), upload_id, number, payload).await;
        job.receive(body, range.end - range.start, write).await
    }
}

fn even_sizes(size: u64) -> ImportResult<Vec<u64>> {
    let each = USUAL_PART_BYTES.max(size.div_ceil(MAX_PARTS.into()));
    if each > MAX_PART_BYTES {
        return Err(ImportFailure::Refused(format!("it exceeds {MAX_PARTS} parts of 5 GiB")));
    }
    Ok((0..size.div_ceil(each).max(1)).map(|index| each.min(size - index * each)).collect())
}

/// Aborts the multipart uploads that an interrupted import left behind, which frees their parts.
pub(super) async fn abort_interrupted(job: &Job<'_>) -> ImportResult<()> {
    let mut walk = job.walk(Table::Uploads);
    while let Some(upload) = walk.next::<Upload>().await? {
        if upload.value.initiator == INITIATOR {
            abort(job, ObjectPath::of_row(&upload.key), keys::upload_id_of(&upload.key)).await?;
        }
    }
    Ok(())
}

async fn abort(job: &Job<'_>, path: ObjectPath<'_>, upload_id: &str) -> ImportResult<()> {
    match uploads::abort(job.store(), path, upload_id).await {
        Ok(()) | Err(Error::NoSuchUpload) => Ok(()),
        Err(error) => Err(error.into()),
    }
}
