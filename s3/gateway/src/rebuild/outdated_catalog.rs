//! Disarms the parts of an outdated catalog that could destroy data: its stale multipart uploads
//! and its lifecycle rules.
//!
//! Each step can be repeated, and touches only garbage that is retained, or that the outdated
//! marker protects from collection.

use dulse_s3_store::{
    data::{needles::Needle, storage::Storage},
    error::{Error, Result},
    metadata::{
        bucket::{buckets, lifecycle},
        codec::Stored,
        events::targets,
        gc::garbage::{Garbage, QUEUES},
        keys::{self, Table},
        object::uploads,
        recovery::{backup_series, outdated::Marker},
        rows::Bucket,
        store::Store,
    },
};

use super::parts;
use crate::workers::{quarantine, references::PAGE_NEEDLES, retained};

/// Moves into quarantine the parts of uploads that may have been completed after the catalog's
/// state, so that they join their manifests.
pub(super) async fn rescue_parts(storage: &Storage, marker: &Stored<Marker>) -> Result<()> {
    let store = &storage.store;
    let mut quarantined = store.walk(Table::Quarantine.prefix());
    while let Some(Stored { value: Needle { record, .. }, .. }) = quarantined.next().await? {
        let Some(completed) = &record.object.upload else { continue };
        let mut txn = store.begin();
        if let Some(open) = txn.get(keys::upload(record.path(), &completed.id)).await? {
            txn.require(marker);
            uploads::stage_abort(store, &mut txn, &open, store.now().await?).await?;
            parts::commit_once(&mut txn).await?;
        }
    }
    // This includes the parts that clients have aborted or uploaded again.
    let has_only_parts = |garbage: &Garbage, needles: &[Needle]| match needles.first() {
        Some(needle) => needle.record.part.is_some(),
        None => garbage.is_aborted_upload(),
    };
    rescue_garbage(storage, &QUEUES.map(Table::prefix), has_only_parts).await.map(drop)
}

/// Moves the needles of matching garbage entries under these key prefixes into quarantine, and
/// returns the number of entries. `matches` also gets the readable needles that the entry names
/// directly.
pub(super) async fn rescue_garbage(
    storage: &Storage,
    prefixes: &[String],
    matches: impl Fn(&Garbage, &[Needle]) -> bool,
) -> Result<u64> {
    let store = &storage.store;
    let mut rescued = 0;
    for prefix in prefixes {
        let mut entries = store.walk(prefix.clone());
        let mut detached = Vec::new();
        while let Some(entry) = entries.next::<Garbage>().await? {
            let needles = retained::readable(storage, entry.value.needles.clone()).await?;
            if !matches(&entry.value, &needles) {
                continue;
            }
            detached.extend(needles.iter().map(|needle| needle.fid));
            detached.extend(retained::dissolve(store, &entry).await?);
            rescued += 1;
            // If this is interrupted, the needles are unreferenced, and the next scan finds them.
            if detached.len() >= PAGE_NEEDLES {
                quarantine::add_detached(storage, std::mem::take(&mut detached)).await?;
            }
        }
        quarantine::add_detached(storage, detached).await?;
    }
    Ok(rescued)
}

/// Disables all lifecycle rules, and returns the buckets that had enabled ones.
pub(super) async fn disable_lifecycle(store: &Store) -> Result<Vec<String>> {
    let disable = |bucket: &mut Bucket| {
        lifecycle::disable_rules(bucket);
        Ok(())
    };
    let mut walk = store.walk(Table::Buckets.prefix());
    let mut changed = Vec::new();
    while let Some(Stored { key, value, .. }) = walk.next::<Bucket>().await? {
        if lifecycle::has_enabled_rules(&value) {
            match buckets::edit(store, keys::name_of(&key), disable).await {
                Ok(()) => changed.push(keys::name_of(&key).to_owned()),
                Err(Error::NoSuchBucket) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(changed)
}

/// Removes the catalog's outdated marker, unless it was written again since it was read.
pub(super) async fn remove_marker(store: &Store, marker: &Stored<Marker>) -> Result<()> {
    backup_series::begin_generation(store.catalog()).await?;
    // Pause the targets here, because no gateway may have been running to do it.
    targets::pause_outdated(store).await?;
    let mut txn = store.begin();
    txn.claim(marker);
    txn.commit().await.map(drop)
}
