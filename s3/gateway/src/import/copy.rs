//! Copies one version or delete marker. It is committed only if its size and digests are the source's.

use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use dulse_s3_store::{
    data::{
        arrival::{Arrival, Imported},
        ingest::Payload,
        write::put_version,
    },
    error::Result,
    metadata::{
        encryption::{bucket_default, envelope::Sse},
        events::{
            kind::Kind,
            outbox::{self, Change},
        },
        objects::read_history,
        rows::{NULL_VERSION, Object, ObjectMetadata, Origin},
    },
    remote::{
        description::{Description, part_count},
        listing::Listed,
        response::Response,
    },
};
use dulse_shared::net::conditional::parse_http_date;
use http::Method;

use super::{
    failure::{Failure, Outcome},
    job::Job,
    parts::{self, MAX_PART_BYTES},
    plan::{Local, Plan},
    settings::master_key_name,
};
use crate::api::foreign::check_metadata;

/// Copies the listed version at `index`, and records that in the plan.
pub(super) async fn copy(job: &Job<'_>, plan: &mut Plan<'_>, index: usize) -> Outcome<Local> {
    let (version, slot) = (&plan.listed[index], plan.slot(index));
    if slot.is_empty() {
        let text = "it does not fit between the key's imported versions: delete them here, and repeat the import";
        return Err(Failure::Refused(text.to_owned()));
    }
    let imported = Imported {
        stamp: slot.start + job.store().random() % (slot.end - slot.start),
        origin: Origin {
            bucket_created_ms: job.created_ms,
            version: version.version_id.clone(),
            modified_ms: version.modified_ms,
            etag: version.etag.clone(),
        },
        metadata: ObjectMetadata::default(),
        newest: plan.newest,
    };
    let copy = Local::from(match version.is_marker {
        true => add_marker(job, &version.key, &imported).await?,
        false => Box::pin(copy_object(job, version, imported)).await?,
    });
    job.report.counts.lock().copied += 1;
    plan.record(index, copy.clone());
    Ok(copy)
}

/// GETs or HEADs a version, provided that it is still the listed one.
pub(super) async fn open(
    job: &Job<'_>,
    method: Method,
    version: &Listed,
) -> Outcome<(Description, Response)> {
    let read = job.source.read(method, job.path(&version.key), Some(&version.version_id));
    let (found, response) = read.await.map_err(Failure::of_read)?;
    // The ETag alone does not tell: SeaweedFS lists another one than it serves.
    let modified_secs = response.header("last-modified").and_then(parse_http_date);
    let is_replaced = version.version_id == NULL_VERSION
        && found.etag != version.etag
        && modified_secs != Some(version.modified_ms / 1_000);
    if is_replaced || found.size != version.size {
        return Err(Failure::Changed);
    }
    check_metadata(&found.metadata).map_err(Failure::Refused)?;
    Ok((found, response))
}

async fn copy_object(job: &Job<'_>, version: &Listed, mut imported: Imported) -> Outcome<Object> {
    let has_parts = |etag: &str| part_count(etag).is_some() || version.size > MAX_PART_BYTES;
    let method = if has_parts(&version.etag) { Method::HEAD } else { Method::GET };
    let (mut found, mut response) = open(job, method, version).await?;
    if has_parts(&version.etag) && !has_parts(&found.etag) {
        (found, response) = open(job, Method::GET, version).await?;
    }
    imported.metadata = std::mem::take(&mut found.metadata);
    let sse = encryption_of(&response)?;
    let has_md5 = !job.options.ignores_checksums && !matches!(sse, Some(Sse::Kms(_)));
    let sse = sse.filter(|_| !job.has_default_encryption);
    if job.options.ignores_checksums {
        found.checksums.clear();
    }
    if has_parts(&found.etag) {
        drop(response);
        return Box::pin(parts::copy(job, version, &found, sse, &imported)).await;
    }
    found.checksums.retain(|_, checksum| part_count(checksum).is_none());
    let md5 = hex_simd::decode_to_vec(&found.etag).ok().filter(|md5| has_md5 && md5.len() == 16);
    let (md5, checksums) = (md5.map(|md5| BASE64.encode(md5)), found.checksums);
    let write = async |payload| {
        let payload = Payload { md5, checksums, sse, ..payload };
        put_version(&job.storage, job.path(&version.key), payload, Arrival::Import(&imported)).await
    };
    job.receive(response, found.size, write).await
}

/// What is encrypted in the source is never stored as plaintext.
fn encryption_of(response: &Response) -> Result<Option<Sse>> {
    let key_id =
        response.header("x-amz-server-side-encryption-aws-kms-key-id").map(master_key_name);
    let algorithm = response.header("x-amz-server-side-encryption");
    algorithm.map(|algorithm| bucket_default::parse(algorithm, key_id)).transpose()
}

async fn add_marker(job: &Job<'_>, key: &str, imported: &Imported) -> Result<Object> {
    let (store, arrival) = (job.store(), Arrival::Import(imported));
    let mut txn = store.begin();
    loop {
        let history = read_history(&mut txn, job.path(key), arrival.purpose()).await?;
        let now = store.now().await?;
        let marker = Object { is_marker: true, ..arrival.admit(store, &history, now)? };
        let marker = arrival.stage(&mut txn, &history, marker, now)?;
        outbox::stage(store, &mut txn, Change::new(Kind::Marker, &history, &marker)).await?;
        if txn.commit().await? {
            return Ok(marker);
        }
    }
}
