//! The rows of multipart uploads and their parts.
//!
//! Every commit that changes a part depends on its upload's row, so closing or deleting that row freezes
//! the parts.

use std::collections::BTreeMap;

use super::object_lock;
use crate::{
    error::{Error, Result},
    metadata::{
        clock::Time,
        codec::{self, Stored},
        encryption::{
            bucket_default,
            envelope::{Envelope, Sse},
        },
        gc::garbage::Garbage,
        keys::{self, ObjectPath},
        rows::{Bucket, Part, Upload},
        store::Store,
        transaction::Transaction,
    },
};

/// The value of `closed_by` for an upload that a rebuild is assembling. Its parts belong to an
/// object in quarantine, so no request may have them deleted.
pub const CLOSED_BY_REBUILD: Option<u64> = Some(0);

/// The parts of a multipart upload, by part number.
pub type Parts = BTreeMap<u32, Part>;

/// Starts a multipart upload, and returns its id and its row.
pub async fn create(
    store: &Store,
    path: ObjectPath<'_>,
    upload: Upload,
    sse: Option<&Sse>,
) -> Result<(String, Upload)> {
    path.validate()?;
    let now = store.now().await?;
    let mut upload = Upload { initiated_ms: now.latest_ms(), ..upload };
    // S3 lists the uploads of one key in the order in which they began.
    let id = format!("{:016x}{:016x}", now.stamp(), store.random());
    let mut txn = store.begin();
    loop {
        let bucket =
            txn.get::<Bucket>(keys::bucket(path.bucket)).await?.ok_or(Error::NoSuchBucket)?;
        object_lock::apply_default(&bucket.value, &upload.metadata, now)?;
        object_lock::require_future(upload.metadata.retention, now)?;
        let key;
        (upload.encryption, key) = bucket_default::new_envelope(store, path, &bucket.value, sse)?;
        upload.part_table_key =
            key.filter(|key| key.is_customers).map(|key| key.part_table_key()).transpose()?;
        txn.writes.put(keys::upload(path, &id), &upload)?;
        if txn.commit().await? {
            return Ok((id, upload));
        }
    }
}

/// Encrypts an upload that has no encryption, because a part is copied from an encrypted object.
/// Clients copy large objects in parts, and do not name their encryption. Fails if the upload already
/// has a part in plaintext.
pub async fn inherit_encryption(
    store: &Store,
    path: ObjectPath<'_>,
    id: &str,
    sse: &Sse,
) -> Result<()> {
    let mut txn = store.begin();
    loop {
        let upload = find(store, path, id).await?;
        if upload.value.encryption.is_some() || upload.value.closed_by.is_some() {
            return Ok(());
        }
        if !txn.first::<Part>(keys::parts(id), 1).await?.is_empty() {
            // A concurrent copy may have encrypted the upload, and then stored that part.
            if find(store, path, id).await?.value.encryption.is_some() {
                return Ok(());
            }
            return Err(Error::InvalidRequest(
                "the source is encrypted, and this upload already has a part in plaintext: send \
                 x-amz-server-side-encryption with CreateMultipartUpload",
            ));
        }
        let (envelope, _) = Envelope::new(&store.keyring, path, sse)?;
        txn.require(&upload);
        txn.writes
            .put(upload.key, &Upload { encryption: Some(Box::new(envelope)), ..upload.value })?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

pub async fn find(store: &Store, path: ObjectPath<'_>, id: &str) -> Result<Stored<Upload>> {
    codec::get(store.catalog(), keys::upload(path, id)).await?.ok_or(Error::NoSuchUpload)
}

pub async fn parts(store: &Store, id: &str) -> Result<Parts> {
    let rows = store.walk(keys::parts(id)).all::<Part>().await?;
    Ok(rows.into_iter().map(|row| (keys::part_of(&row.key).1, row.value)).collect())
}

pub async fn abort(store: &Store, path: ObjectPath<'_>, id: &str) -> Result<()> {
    let mut txn = store.begin();
    loop {
        let [bucket, upload] =
            txn.lookup([keys::bucket(path.bucket), keys::upload(path, id)]).await?;
        let missing = if bucket.row.is_some() { Error::NoSuchUpload } else { Error::NoSuchBucket };
        let upload = upload.decode()?.ok_or(missing)?;
        stage_abort(store, &mut txn, &upload, store.now().await?).await?;
        if txn.commit().await? {
            return Ok(());
        }
    }
}

/// Adds the abort of a multipart upload to the transaction. Its parts get no grace period, because
/// nobody can be reading them.
pub async fn stage_abort(
    store: &Store,
    txn: &mut Transaction<'_>,
    upload: &Stored<Upload>,
    now: Time,
) -> Result<()> {
    txn.claim(upload);
    let id = keys::upload_id_of(&upload.key);
    let garbage = Garbage { upload: Some(id.to_owned()), ..Garbage::default() };
    if upload.value.closed_by != CLOSED_BY_REBUILD {
        return garbage.enqueue(&mut txn.writes, now.trusted_ms);
    }
    let pieces = parts(store, id).await?.into_values().flat_map(|part| part.data);
    garbage.retain(&mut txn.writes, &pieces.map(|piece| piece.size).collect::<Vec<_>>())
}

/// Freezes an upload's parts for one attempt to complete it, which supersedes any earlier attempt.
pub(crate) async fn close(store: &Store, path: ObjectPath<'_>, id: &str) -> Result<Stored<Upload>> {
    let closed_by = Some(store.random().max(1));
    let mut txn = store.begin();
    loop {
        let upload = find(store, path, id).await?;
        if upload.value.closed_by == CLOSED_BY_REBUILD {
            return Err(Error::InvalidRequest(
                "a catalog rebuild is restoring the object of this multipart upload; if it was \
                 interrupted, run `dulse s3 rebuild` again",
            ));
        }
        txn.require(&upload);
        txn.writes.put(upload.key, &Upload { closed_by, ..upload.value })?;
        if txn.commit().await? {
            break;
        }
    }
    let closed = find(store, path, id).await?;
    if closed.value.closed_by == closed_by { Ok(closed) } else { Err(Error::CompletionSuperseded) }
}

/// Lets an upload accept parts again after a failed completion, unless another attempt has
/// completed or closed it meanwhile.
pub(crate) async fn reopen(store: &Store, closed: Stored<Upload>) -> Result<()> {
    let mut txn = store.begin();
    if txn.get::<Upload>(closed.key.clone()).await?.is_none_or(|now| now.value != closed.value) {
        return Ok(());
    }
    txn.writes.put(closed.key, &Upload { closed_by: None, ..closed.value })?;
    txn.commit().await.map(drop)
}
