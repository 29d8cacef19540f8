//! Copies one version or delete marker. It is committed only if its size and digests match the
//! source's.
//!
//! When the source is MinIO's data directory, the checksums of its blocks decide instead, because
//! MinIO itself serves whatever passes them.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_s3_store::{
    data::{
        arrival::{Arrival, Imported},
        ingest::Payload,
        write::put_version,
    },
    error::{Error, Result},
    metadata::{
        encryption::envelope::Sse,
        events::{
            kind::Kind,
            outbox::{self, Change},
        },
        keys::ObjectPath,
        object::{history::Preconditions, objects::read_history},
        rows::{Object, ObjectMetadata, Origin},
        store::Store,
    },
    remote::description::part_count,
};
use http::Method;

use super::{
    failure::{ImportFailure, ImportResult},
    job::Job,
    parts::{self, MAX_PART_BYTES},
    plan::{Local, Plan},
    report::Subject,
    source::{OpenedVersion, SourceVersion},
};

/// Copies the listed version at `index`, and records that in the plan.
pub(super) async fn copy(
    job: &Job<'_>,
    source: &SourceVersion<'_>,
    plan: &mut Plan<'_>,
    index: usize,
) -> ImportResult<Local> {
    let version = &plan.listed[index];
    let slot = plan.slot(index);
    if slot.is_empty() {
        let text = "it does not fit between the key's imported versions: delete them here, and repeat the import";
        return Err(ImportFailure::Refused(text.to_owned()));
    }
    let stamp = slot.start + job.store().random() % (slot.end - slot.start);
    let newest = plan.newest;
    let imported = || Imported {
        stamp,
        origin: Origin {
            bucket_created_ms: job.created_ms,
            version: version.version_id.clone(),
            modified_ms: version.modified_ms,
            etag: version.etag.clone(),
        },
        metadata: ObjectMetadata::default(),
        newest,
    };
    let copy = Local::from(if version.is_marker {
        add_marker(job.store(), job.path(&version.key), Arrival::Import(&imported())).await?
    } else {
        match Box::pin(copy_object(job, source, Some(imported()))).await {
            Err(ImportFailure::Local(cause @ Error::BadDigest { .. })) if job.reads_directory() => {
                let copy = Box::pin(write(job, source, Some(imported()), Checksums::Drop)).await?;
                let text =
                    format!("its blocks are intact, but its checksum is not copied: {cause}");
                job.warn(Subject::Version(&version.key, &version.version_id), text);
                copy
            }
            copied => copied?,
        }
    });
    job.report.counts.lock().copied += 1;
    plan.record(index, copy.clone());
    Ok(copy)
}

/// Copies an object version's data and metadata. If `imported` is `None`, it is stored like a
/// client's upload, as its key's newest version.
pub(super) async fn copy_object(
    job: &Job<'_>,
    source: &SourceVersion<'_>,
    imported: Option<Imported>,
) -> ImportResult<Object> {
    let checksums = if job.options.ignores_checksums { Checksums::Drop } else { Checksums::Verify };
    write(job, source, imported, checksums).await
}

/// Whether the checksums that the source has for a version are verified and kept, or dropped.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Checksums {
    Verify,
    Drop,
}

async fn write(
    job: &Job<'_>,
    source: &SourceVersion<'_>,
    mut imported: Option<Imported>,
    checksums: Checksums,
) -> ImportResult<Object> {
    if job.options.reads_before_writing {
        source.verify_blocks().await?;
    }
    let version = source.listed();
    let has_parts = |etag: &str| part_count(etag).is_some() || version.size > MAX_PART_BYTES;
    let method = if has_parts(&version.etag) { Method::HEAD } else { Method::GET };
    let mut opened = source.open(method).await?;
    if has_parts(&version.etag) && !has_parts(&opened.found.etag) {
        opened = source.open(Method::GET).await?;
    }
    let OpenedVersion { mut found, sse, unknown_lock, body, .. } = opened;
    if !job.options.verifies {
        source.report_lock(unknown_lock);
    }
    if let Some(imported) = &mut imported {
        imported.metadata = std::mem::take(&mut found.metadata);
    } else {
        // An ordinary upload must not have a retention period that has already ended.
        let now_ms = job.store().now().await?.latest_ms();
        found.metadata.retention.take_if(|retention| retention.until_ms <= now_ms);
    }
    let has_md5 = checksums == Checksums::Verify
        && !job.reads_directory()
        && !matches!(sse, Some(Sse::Kms(_)));
    let sse = sse.filter(|sse| keeps_encryption(job, sse));
    if checksums == Checksums::Drop {
        found.checksums.clear();
    }
    if has_parts(&found.etag) {
        drop(body);
        return Box::pin(parts::copy(job, source, &found, sse, imported.as_ref())).await;
    }
    found.checksums.retain(|_, checksum| part_count(checksum).is_none());
    let md5 = hex_simd::decode_to_vec(&found.etag).ok().filter(|md5| has_md5 && md5.len() == 16);
    let md5 = md5.map(|md5| BASE64.encode(md5));
    let checksums = found.checksums;
    let preconditions = Preconditions::default();
    let upload = Arrival::Upload { metadata: &found.metadata, preconditions: &preconditions };
    let arrival = imported.as_ref().map_or(upload, Arrival::Import);
    let put = async |payload| {
        let payload = Payload { md5, checksums, sse, ..payload };
        put_version(&job.storage, job.path(&version.key), payload, arrival).await
    };
    let object = job.receive(body, found.size, put).await?;
    if job.reads_directory() && object.etag != found.etag {
        job.note_changed_etag(Subject::Version(&version.key, &version.version_id));
    }
    Ok(object)
}

/// Whether a version keeps its encryption from the source, instead of getting the bucket's default
/// encryption.
fn keeps_encryption(job: &Job<'_>, sse: &Sse) -> bool {
    !job.has_default_encryption
        || (job.options.restores() && sse.wrapping_key(&job.store().keyring).is_ok())
}

pub(super) async fn add_marker(
    store: &Store,
    path: ObjectPath<'_>,
    arrival: Arrival<'_>,
) -> Result<Object> {
    let mut txn = store.begin();
    loop {
        let history = read_history(&mut txn, path, arrival.purpose()).await?;
        let now = store.now().await?;
        let marker = Object { is_marker: true, ..arrival.admit(store, &history, now)? };
        let marker = arrival.stage(&mut txn, &history, marker, now)?;
        outbox::stage(store, &mut txn, Change::new(Kind::Marker, &history, &marker)).await?;
        if txn.commit().await? {
            return Ok(marker);
        }
    }
}
