//! Storing an object or a part: first its needles, and then the one commit that makes it exist.
//! That commit requires the needles' fid batches to be still open.

use super::{
    arrival::Arrival,
    encryption::segments::{BodyId, Encryptor},
    fids::{NewNeedle, make_incomplete},
    ingest::{Ingested, Payload, ingest},
    record::Record,
    storage::Storage,
};
use crate::{
    error::{Error, Result},
    metadata::{
        bucket::usage,
        bucket_scope::BucketId,
        encryption::{
            bucket_default, digests,
            envelope::{self, Sse},
            secret::random_bytes,
        },
        events::outbox::{self, Change},
        gc::garbage::Garbage,
        keys::{self, ObjectPath},
        object::{
            history::{History, Preconditions},
            object_lock,
            objects::{history_from, read_history},
            upload_rows::UploadRows,
        },
        rows::{Object, ObjectMetadata, Part, Upload, fids},
        transaction::Transaction,
    },
};

/// Stores an upload, and returns the new version with the ETag and checksums that clients see.
pub fn put_object<'a>(
    storage: &'a Storage,
    path: ObjectPath<'a>,
    payload: Payload,
    metadata: &'a ObjectMetadata,
    preconditions: &'a Preconditions,
) -> impl Future<Output = Result<Object>> + 'a {
    put_version(storage, path, payload, Arrival::Upload { metadata, preconditions })
}

/// Like [`put_object`], but can also store an imported version.
pub async fn put_version(
    storage: &Storage,
    path: ObjectPath<'_>,
    mut payload: Payload,
    arrival: Arrival<'_>,
) -> Result<Object> {
    let store = &storage.store;
    let mut txn = store.begin();
    let rows = match payload.authorized_rows.take() {
        Some(rows) => rows,
        None => UploadRows::read(store, path).await?,
    };
    txn.prefetched = rows.slot;
    let mut history = history_from(&mut txn, path, rows.current, arrival.purpose()).await?;
    let now = store.now().await?;
    if let Arrival::Upload { metadata, .. } = arrival {
        object_lock::require_future(metadata.retention, now)?;
    }
    let (encryption, key) =
        bucket_default::new_envelope(store, path, &history.bucket, payload.sse.as_ref())?;
    let follows_default = payload.sse.is_none();
    let object = Object { size: payload.size, encryption, ..arrival.admit(store, &history, now)? };
    check_quota(&mut store.begin(), &history, &object).await?;
    outbox::check_queue_capacity(store, Change::new(store.creation(), &history, &object)).await?;
    let on_version = payload.on_version.take().unwrap_or_else(|| Box::new(|_, _| Ok(())));
    on_version(&history.bucket, &history.next_version(object.clone()))?;
    let record = Record::new(path, object).in_bucket(&history.bucket);
    let mut needles = Vec::new();
    let stored = async {
        let body = BodyId::single_part(payload.size);
        let encryptor = key.as_ref().map(|key| Encryptor::new(key, body)).transpose()?;
        let (data, etag, checksums);
        Ingested { data, needles, etag, checksums } =
            ingest(storage, payload, encryptor, &record).await?;
        let id = Some(record.object.stamp);
        let mut object = Object { id, data, etag, checksums, ..record.object };
        if let Some(key) = &key {
            digests::conceal_object(&mut object, key)?;
        }
        let mut turn = None;
        loop {
            let now = store.now().await?;
            object.metadata = arrival.admit(store, &history, now)?.metadata;
            let mut version = arrival.stage(&mut txn, &history, object.clone(), now)?;
            check_quota(&mut txn, &history, &version).await?;
            on_version(&history.bucket, &version)?;
            outbox::stage(store, &mut txn, Change::new(store.creation(), &history, &version))
                .await?;
            if storage.fids.commit(store, &mut txn, &mut needles).await? {
                digests::reveal_object(&mut version, key.as_ref())?;
                return Ok(version);
            }
            store.turns.wait(contended(&history), &mut turn).await;
            let earlier = history.bucket;
            history = read_history(&mut txn, path, arrival.purpose()).await?;
            // Fail if the bucket was recreated, because the needles' records name the earlier one.
            BucketId::of(&earlier).check(&history.bucket)?;
            if follows_default {
                bucket_default::require_unchanged(&earlier, &history.bucket)?;
            }
        }
    };
    release_on_error(storage, stored.await, needles).await
}

pub(super) async fn check_quota(
    txn: &mut Transaction<'_>,
    history: &History<'_>,
    version: &Object,
) -> Result<()> {
    let Some(quota) = history.bucket.quota else { return Ok(()) };
    let growth = history.growth(version);
    Box::pin(usage::enforce_quota(txn, history.path.bucket, quota, growth)).await
}

/// Returns the path for which a writer queues after a conflict. That is the object's, or the whole
/// bucket's if it has a quota, because near a quota all of its writers conflict.
pub(super) fn contended<'a>(history: &History<'a>) -> ObjectPath<'a> {
    let key = if history.bucket.quota.is_some() { "" } else { history.path.key };
    ObjectPath { key, ..history.path }
}

/// Stores a part of a multipart upload, and returns it with the ETag and checksums that clients
/// see.
pub async fn put_part(
    storage: &Storage,
    path: ObjectPath<'_>,
    upload_id: &str,
    number: u32,
    mut payload: Payload,
) -> Result<Part> {
    let store = &storage.store;
    let mut txn = store.begin();
    let (upload, mut previous) = read_part(&mut txn, path, upload_id, number).await?;
    let customer_key = payload.sse.as_ref().and_then(Sse::customer_key);
    let key = envelope::unlock(&store.keyring, path, upload.encryption.as_deref(), customer_key)?;
    payload.algorithms.extend(upload.checksum.map(|(algorithm, _)| algorithm));
    let part = Some((upload_id.to_owned(), number));
    let record = Record { part, ..Record::new(path, Object::default()) };
    let size = payload.size;
    let stored = async {
        let body = BodyId { part_number: number, size, salt: random_bytes()? };
        let encryptor = key.as_ref().map(|key| Encryptor::new(key, body)).transpose()?;
        let Ingested { data, mut needles, etag, checksums } =
            ingest(storage, payload, encryptor, &record).await?;
        let now = store.now().await?;
        let mut part =
            Part { stored_ms: now.latest_ms(), data, size, etag, checksums, encryption: None };
        if let Some(key) = &key {
            digests::conceal_part(&mut part, key, number, &body.salt)?;
        }
        loop {
            txn.writes.put(keys::part(upload_id, number), &part)?;
            if let Some(previous) = &previous {
                Garbage::of_needles(fids(&previous.data))
                    .enqueue(&mut txn.writes, now.trusted_ms)?;
            }
            if storage.fids.commit(store, &mut txn, &mut needles).await? {
                digests::reveal_part(&mut part, key.as_ref())?;
                return Ok(part);
            }
            let current;
            (current, previous) = read_part(&mut txn, path, upload_id, number).await?;
            // The upload may have inherited the encryption of a copied part meanwhile.
            if current.encryption.is_some() != key.is_some() {
                return Err(Error::Contention);
            }
        }
    };
    release_on_error(storage, stored.await, Vec::new()).await
}

/// Reads an upload and its existing part with this number, if any. Fails unless the upload still
/// accepts parts.
async fn read_part(
    txn: &mut Transaction<'_>,
    path: ObjectPath<'_>,
    upload_id: &str,
    number: u32,
) -> Result<(Upload, Option<Part>)> {
    let [upload, part] =
        txn.lookup([keys::upload(path, upload_id), keys::part(upload_id, number)]).await?;
    let upload = upload.decode::<Upload>()?.filter(|upload| upload.value.closed_by.is_none());
    Ok((upload.ok_or(Error::NoSuchUpload)?.value, part.decode()?.map(|part| part.value)))
}

/// Passes `result` through, and queues a rejected upload's needles for deletion. If the cluster
/// itself failed, that is left to a background task.
///
/// `object` holds the needles of an object that was stored in full. The client is told of a
/// rejection only once no rebuild can restore that object; otherwise it is told to try again.
pub(super) async fn release_on_error<T>(
    storage: &Storage,
    result: Result<T>,
    mut object: Vec<NewNeedle>,
) -> Result<T> {
    if matches!(result, Ok(_) | Err(Error::Cluster(_) | Error::OutcomeUnknown(_))) {
        return result;
    }
    #[cfg(debug_assertions)]
    if crate::flaw::Flaw::RejectedUploadStaysWhole.is_active() {
        object.clear();
    }
    Box::pin(make_incomplete(&storage.store, &*storage.needles, &mut object)).await?;
    drop(object);
    if let Err(error) = storage.fids.release_rejected(&storage.store).await {
        tracing::warn!(
            "S3: cannot free the storage used by a rejected upload, will retry: {error}"
        );
    }
    result
}
