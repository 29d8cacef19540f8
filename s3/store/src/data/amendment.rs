//! Replacing an object's metadata without writing its bytes again.
//!
//! The row keeps its needles and gains an *amendment*: an empty needle whose record tells a rebuild
//! the new stamp and metadata. Each commit attempt writes a new amendment, so the amendments'
//! stamps are in commit order.

use bytes::Bytes;

use super::{
    arrival::Arrival,
    fids::make_incomplete,
    ingest::{VersionHook, store_bytes},
    record::Record,
    storage::Storage,
    write::release_on_error,
};
use crate::{
    error::Result,
    metadata::{
        encryption::{
            bucket_default,
            envelope::{self, Sse},
        },
        events::{
            kind::Kind,
            outbox::{self, Change},
        },
        keys::ObjectPath,
        object::{
            history::{History, Preconditions},
            object_lock,
            objects::{Purpose, read_history},
            uploads,
        },
        rows::{Object, ObjectMetadata},
        store::Store,
    },
};

/// A copy of an object onto itself.
pub struct SelfCopy<'a> {
    pub path: ObjectPath<'a>,
    /// The source object as the request read it, with the ETag and checksums that clients see.
    pub source: &'a Object,
    pub metadata: &'a ObjectMetadata,
    pub preconditions: Preconditions,
    /// The requested encryption, or `None` for the bucket's default.
    pub sse: Option<&'a Sse>,
    pub on_version: VersionHook,
}

/// Replaces an object's metadata in place, and returns the new version with the ETag and checksums
/// that clients see. Returns `None` if the bytes have to be copied instead.
pub async fn amend(storage: &Storage, copy: SelfCopy<'_>) -> Result<Option<Object>> {
    let store = &storage.store;
    let SelfCopy { path, source, .. } = &copy;
    // Anchor the commit: if a rollback brought back the earlier stamp or tags, a lifecycle rule
    // could expire the only copy of the bytes.
    let mut txn = store.begin().anchored();
    let mut turn = None;
    loop {
        let history = read_history(&mut txn, *path, Purpose::Put).await?;
        let now = store.now().await?;
        let Some(current) = amendable(store, &history, &copy).await? else { return Ok(None) };
        object_lock::require_future(copy.metadata.retention, now)?;
        let arrival =
            Arrival::Upload { metadata: copy.metadata, preconditions: &copy.preconditions };
        let metadata = arrival.admit(store, &history, now)?.metadata;
        let amended = Object { stamp: now.stamp(), metadata, origin: None, ..current };
        let mut version = history.next_version(amended);
        (copy.on_version)(&history.bucket, &version)?;

        let record = Record::amending(*path, &version).in_bucket(&history.bucket);
        let needle = store_bytes(storage, &record, Bytes::new()).await?;
        version.amendment = Some(needle.fid);
        let mut needles = vec![needle];
        let commit = async {
            let earlier = history.amend(&mut txn.writes, &version, now)?;
            earlier.enqueue(&mut txn.writes, now.garbage_due_ms)?;
            outbox::stage(store, &mut txn, Change::new(Kind::Copy, &history, &version)).await?;
            let is_committed = storage.fids.commit(store, &mut txn, &mut needles).await?;
            if !is_committed {
                // The next attempt may reject the request, so no rebuild may apply this attempt's
                // amendment.
                make_incomplete(store, &*storage.needles, &mut needles).await?;
            }
            Ok(is_committed)
        };
        if release_on_error(storage, commit.await, needles).await? {
            let etag = source.etag.clone();
            let checksums = source.checksums.clone();
            return Ok(Some(Object { etag, checksums, ..version }));
        }
        store.turns.wait(*path, &mut turn).await;
    }
}

/// Returns the stored source object if it is still current and its metadata can be replaced in
/// place, without copying its bytes.
async fn amendable(
    store: &Store,
    history: &History<'_>,
    copy: &SelfCopy<'_>,
) -> Result<Option<Object>> {
    let Some(current) = history.current.as_ref().map(|row| &row.value) else { return Ok(None) };
    let is_amendable = history.bucket.versioning.is_none()
        && current.id.is_some()
        && current.data == copy.source.data
        && keeps_encryption(store, history, current, copy.sse)?
        && !needs_repair(store, current).await?;
    Ok(is_amendable.then(|| current.clone()))
}

/// Whether a copy would be encrypted exactly like `current`: with the same mode, and the same
/// customer key or master key version.
fn keeps_encryption(
    store: &Store,
    history: &History<'_>,
    current: &Object,
    requested: Option<&Sse>,
) -> Result<bool> {
    let sse = match requested {
        Some(requested) => Some(requested.clone()),
        None => bucket_default::of(&history.bucket)?,
    };
    let keyring = &store.keyring;
    Ok(match (current.encryption.as_deref(), sse) {
        (None, None) => true,
        (Some(stored), Some(sse)) => {
            sse.wrapping_key(keyring)?.0 == stored.wrapped_by
                && envelope::unlock(keyring, history.path, Some(stored), sse.customer_key()).is_ok()
        }
        (None, Some(_)) | (Some(_), None) => false,
    })
}

/// Whether the object has damage that a full copy would repair: a lost part row, or an ETag that is
/// missing because the object was rebuilt without its master key.
async fn needs_repair(store: &Store, object: &Object) -> Result<bool> {
    if let Some(upload) = &object.upload {
        return Ok(uploads::parts(store, &upload.id).await?.len() != upload.count as usize);
    }
    Ok(object
        .encryption
        .as_ref()
        .is_some_and(|it| it.master_key().is_some() && it.digests.is_none()))
}
