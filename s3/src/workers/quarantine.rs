//! Quarantine: needles that no row references, kept because the catalog may be the one that is wrong.
//!
//! A needle leaves quarantine only by a commit that claims its row: a rebuild's or a purge's. A row may be
//! stale, so both first confirm that its needle is still unreferenced.

use std::collections::HashSet;

use dulse_catalog::{FeatureLevel, Item};
use dulse_shared::id::Fid;

use super::references::{filter_map, unreferenced};
use crate::{
    data::{needles::Needle, storage::Storage},
    error::{Error, Result},
    metadata::{
        batches::{self, Batch},
        clock::Time,
        codec::{self, RowValue, Stored},
        garbage::Garbage,
        keys::{self, Table},
        object_lock::{self, Governance},
        outdated, restore,
        store::Store,
        walk::Walk,
    },
};

/// Needles that share one scan of the garbage queue.
pub(crate) const PAGE_NEEDLES: usize = 1_000;

pub(crate) type Quarantined = Stored<Needle>;

impl RowValue for Needle {
    const NEWEST_FORMAT: u32 = 2;

    fn format(&self) -> u32 {
        if self.record.object.encryption.is_some() { 2 } else { 1 }
    }

    fn head(&self) -> Option<String> {
        Some(self.size.to_string())
    }
}

/// What to do about an unreferenced needle whose upload may still be in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum InProgress {
    Skip,
    /// Seal its batch, which fails that upload. Skipped at feature level 1, whose gateways ignore seals.
    Fence,
}

fn key_of(needle: &Needle) -> String {
    keys::quarantine(needle.record.path(), needle.fid)
}

/// Those of `needles` that are unreferenced for good and not yet in quarantine.
pub(crate) async fn orphans(
    storage: &Storage,
    needles: Vec<Needle>,
    in_progress: InProgress,
) -> Result<Vec<Needle>> {
    let store = &storage.store;
    let mut suspects = unreferenced(storage, needles).await?;
    if suspects.is_empty() {
        return Ok(suspects);
    }
    let tables: &[Table] = match in_progress {
        InProgress::Skip => &[Table::OpenBatches, Table::SealedBatches],
        InProgress::Fence => &[Table::OpenBatches],
    };
    let can_fence = in_progress == InProgress::Fence && are_seals_enforced(store).await?;
    for table in tables {
        for Stored { value: batch, .. } in store.walk(table.prefix()).all::<Batch>().await? {
            if !can_fence {
                suspects.retain(|needle| !batch.contains(needle.fid));
            } else if suspects.iter().any(|needle| batch.contains(needle.fid)) {
                batches::seal(store, &batch).await?;
            }
        }
    }
    let outside = async |needle: Needle| {
        let [found] = codec::lookup(store.catalog(), [key_of(&needle)]).await?;
        Ok(found.row.is_none().then_some(needle))
    };
    // Again, because an upload may have committed before its batch ended.
    unreferenced(storage, filter_map(suspects, outside).await?).await
}

pub(super) async fn are_seals_enforced(store: &Store) -> Result<bool> {
    Ok(store.catalog().feature_level().await? >= FeatureLevel::PROTECTED_S3)
}

/// Quarantines needles whose rows were removed without releasing them.
pub(super) async fn add_detached(storage: &Storage, fids: Vec<Fid>) -> Result<()> {
    let needles = filter_map(fids, |fid| storage.needles.describe(fid)).await?;
    add(&storage.store, unreferenced(storage, needles).await?).await
}

/// Quarantines unreferenced needles whose batches are no longer open.
pub(crate) async fn add(store: &Store, needles: Vec<Needle>) -> Result<()> {
    let add = async |needle: Needle| {
        let mut txn = store.begin();
        txn.require_absent(key_of(&needle));
        txn.writes.put(key_of(&needle), &needle)?;
        // On a conflict it is there already.
        txn.commit().await.map(Some)
    };
    filter_map(needles, add).await.map(drop)
}

/// The next rows whose needles are still unreferenced, with all rows of an object in the same page. Stale
/// rows are deleted.
pub(crate) async fn next_confirmed(
    storage: &Storage,
    walk: &mut Walk<'_>,
) -> Result<Option<Vec<Quarantined>>> {
    let mut rows = walk.take::<Needle>(PAGE_NEEDLES).await?;
    let Some(last) = rows.last().map(|row| row.key.clone()) else { return Ok(None) };
    while matches!(walk.peek().await?, Some(Item::Row(key, _)) if keys::is_same_quarantine_group(key, &last))
    {
        rows.extend(walk.next().await?);
    }
    storage.store.progress.maintenance_rows.inc_by(rows.len() as u64);
    let confirmed =
        unreferenced(storage, rows.iter().map(|row| row.value.clone()).collect()).await?;
    let confirmed: HashSet<_> = confirmed.iter().map(|needle| needle.fid).collect();
    let keep_or_delete = async |row: Quarantined| {
        if confirmed.contains(&row.value.fid) {
            return Ok(Some(row));
        }
        let mut txn = storage.store.begin();
        txn.claim(&row);
        txn.commit().await.map(|_| None)
    };
    filter_map(rows, keep_or_delete).await.map(Some)
}

/// The result of a purge.
#[derive(Default, Debug)]
#[non_exhaustive]
pub struct PurgeReport {
    /// Needles that were released to the garbage collector.
    pub released: u64,
    /// Needles that stay in quarantine because their upload had an object lock that still applies.
    pub locked: u64,
}

/// Releases the quarantined needles to the garbage collector.
pub(crate) async fn purge(storage: &Storage) -> Result<PurgeReport> {
    let store = &storage.store;
    restore::require_finished(&mut store.begin()).await?;
    if outdated::marker(store.catalog()).await?.is_some() {
        return Err(Error::InvalidRequest(outdated::MESSAGE));
    }
    let now = store.now().await?;
    if !store.has_level(FeatureLevel::PROTECTED_S3) {
        return Err(Error::InvalidRequest(
            "older gateways may still use these needles: run `dulse cluster finalize-upgrade` first",
        ));
    }
    let release = async |row: Quarantined| {
        let mut txn = store.begin();
        txn.claim(&row);
        Garbage::of_needles(vec![row.value.fid]).enqueue(&mut txn.writes, now.garbage_due_ms)?;
        Ok(txn.commit().await?.then_some(()))
    };
    let (mut walk, mut report) = (store.walk(Table::Quarantine.prefix()), PurgeReport::default());
    while let Some(rows) = next_confirmed(storage, &mut walk).await? {
        let (locked, unlocked) = split_locked(rows, now);
        report.locked += locked.len() as u64;
        report.released += filter_map(unlocked, release).await?.len() as u64;
    }
    Ok(report)
}

/// The locked needles and the others. A part's lock is in the record of its manifest.
fn split_locked(rows: Vec<Quarantined>, now: Time) -> (Vec<Quarantined>, Vec<Quarantined>) {
    let is_locked = |row: &Quarantined| {
        let metadata = &row.value.record.object.metadata;
        object_lock::check_deletable(metadata, Governance::Enforce, now).is_err()
    };
    let locked = rows.iter().filter(|row| is_locked(row));
    let uploads: HashSet<String> = locked
        .filter_map(|row| Some(row.value.record.object.upload.as_ref()?.id.clone()))
        .collect();
    rows.into_iter().partition(|row| {
        is_locked(row) || row.value.record.part.as_ref().is_some_and(|(id, _)| uploads.contains(id))
    })
}
