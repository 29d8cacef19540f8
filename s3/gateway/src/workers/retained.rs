//! Retained garbage: the part of the quarantine that no rebuild restores unless the operator names
//! it.
//!
//! An outdated catalog may have released a version that a lost lock protected, or a key's only
//! surviving version, so its garbage is not deleted. It stays in the garbage queue without ever
//! becoming due, and so is never mistaken for an orphan.

use dulse_s3_store::{
    data::{needles::Needle, storage::Storage},
    error::{Error, Result},
    metadata::{
        codec::Stored,
        gc::garbage::{Garbage, QUEUES},
        keys,
        object::uploads,
        rows::{Part, fids},
        store::Store,
        transaction::{Transaction, Writes},
    },
};
use dulse_shared::id::Fid;

use super::references::{exists, filter_map};

/// The number of garbage entries in one page, whose needles are held in memory with their records.
pub(super) const PAGE_ENTRIES: usize = 100;

/// The needles with these fids, without the missing and the corrupt ones.
pub(crate) async fn readable(storage: &Storage, fids: Vec<Fid>) -> Result<Vec<Needle>> {
    let describe = async |fid| match storage.needles.describe(fid).await {
        Err(error) if error.is_corruption() => Ok(None),
        found => found,
    };
    filter_map(fids, describe).await
}

/// The readable needles of a garbage entry, followed by those of its upload's parts.
pub(super) async fn contents(storage: &Storage, garbage: &Garbage) -> Result<Vec<Needle>> {
    let mut all = garbage.needles.clone();
    if let Some(upload_id) = &garbage.upload {
        let parts = uploads::parts(&storage.store, upload_id).await?;
        all.extend(parts.values().flat_map(|part| fids(&part.data)));
    }
    readable(storage, all).await
}

/// Adds a retained garbage entry to `writes`, which must also remove the last reference to its
/// needles. Returns whether any of those needles still exists.
pub(crate) async fn stage(
    storage: &Storage,
    writes: &mut Writes,
    garbage: Garbage,
) -> Result<bool> {
    let sizes: Vec<u64> = contents(storage, &garbage).await?.iter().map(|it| it.size).collect();
    let mut is_left = !sizes.is_empty();
    // A corrupt needle still counts, because it may be repaired.
    for fid in &garbage.needles {
        is_left = is_left || exists(storage, *fid).await?;
    }
    garbage.retain(writes, &sizes)?;
    Ok(is_left)
}

/// Stages turning these quarantine rows into one retained garbage entry.
pub(crate) fn stage_rows(txn: &mut Transaction<'_>, rows: &[&Stored<Needle>]) -> Result<()> {
    rows.iter().for_each(|row| txn.claim(row));
    let (fids, sizes): (_, Vec<u64>) = rows.iter().map(|it| (it.value.fid, it.value.size)).unzip();
    Garbage::of_needles(fids).retain(&mut txn.writes, &sizes)
}

/// Turns all queued garbage entries that still have needles into retained ones, and returns their
/// number. Garbage collection must be paused.
pub(crate) async fn retain_queued(storage: &Storage) -> Result<u64> {
    let retain = async |entry: Stored<Garbage>| {
        let mut txn = storage.store.begin();
        txn.claim(&entry);
        if !stage(storage, &mut txn.writes, entry.value).await? {
            return Ok(None);
        }
        if txn.commit().await? { Ok(Some(())) } else { Err(Error::Contention) }
    };
    let mut count = 0;
    for queue in QUEUES {
        let end = keys::garbage(queue, keys::NEVER_MS, "");
        let mut entries = storage.store.walk(queue.prefix()).ending_before(end);
        while entries.peek().await?.is_some() {
            let page = entries.take(PAGE_ENTRIES).await?;
            storage.store.progress.maintenance_rows.inc_by(page.len() as u64);
            count += filter_map(page, retain).await?.len() as u64;
        }
    }
    Ok(count)
}

/// Deletes a garbage entry and its part rows without deleting any needle, and returns the fids of
/// the parts' needles.
pub(crate) async fn dissolve(store: &Store, entry: &Stored<Garbage>) -> Result<Vec<Fid>> {
    let mut detached = Vec::new();
    if let Some(upload_id) = &entry.value.upload {
        let mut parts = store.walk(keys::parts(upload_id));
        while let Some(part) = parts.next::<Part>().await? {
            let mut txn = store.begin();
            // Once the entry is gone, another rebuild may have given these rows to an object.
            txn.require(entry);
            txn.claim(&part);
            txn.commit().await?.then_some(()).ok_or(Error::Contention)?;
            detached.extend(fids(&part.value.data));
        }
    }
    let mut txn = store.begin();
    txn.claim(entry);
    txn.commit().await?.then_some(detached).ok_or(Error::Contention)
}

/// Calls `visit` for each retained needle.
pub(crate) async fn list(storage: &Storage, mut visit: impl FnMut(&Needle)) -> Result<()> {
    let mut entries = storage.store.walk(keys::retained_garbage());
    while entries.peek().await?.is_some() {
        let describe =
            async |entry: Stored<Garbage>| contents(storage, &entry.value).await.map(Some);
        let page = filter_map(entries.take(PAGE_ENTRIES).await?, describe).await?;
        page.iter().flatten().for_each(&mut visit);
    }
    Ok(())
}
