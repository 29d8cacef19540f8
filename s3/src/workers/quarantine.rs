//! Quarantine: needles that no row references, kept because the catalog may be the one that is wrong.
//!
//! A needle leaves quarantine only by a commit that claims its row: a rebuild's or a purge's. A row may be
//! stale, so both first confirm that its needle is still unreferenced.

use dulse_catalog::{FeatureLevel, Item};

use super::references::{filter_map, unreferenced};
use crate::{
    data::{needles::Needle, storage::Storage},
    error::{Error, Result},
    metadata::{
        batches::{self, Batch},
        codec::{self, RowValue, Stored},
        garbage::Garbage,
        keys::{self, Table},
        restore,
        store::Store,
        walk::Walk,
    },
};

/// Needles that share one scan of the garbage queue.
pub(crate) const PAGE_NEEDLES: usize = 1_000;

pub(crate) type Quarantined = Stored<Needle>;

impl RowValue for Needle {
    fn head(&self) -> Option<String> {
        Some(self.size.to_string())
    }
}

/// What to do about an unreferenced needle whose upload may still be in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum InProgress {
    Skip,
    /// Seal its batch, which fails that upload.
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
    for table in tables {
        for Stored { value: batch, .. } in store.walk(table.prefix()).all::<Batch>().await? {
            if in_progress == InProgress::Skip {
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
    let confirmed =
        unreferenced(storage, rows.iter().map(|row| row.value.clone()).collect()).await?;
    let confirmed: std::collections::HashSet<_> =
        confirmed.iter().map(|needle| needle.fid).collect();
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

/// Releases every quarantined needle to the garbage collector, and returns their number.
pub(crate) async fn purge(storage: &Storage) -> Result<u64> {
    let store = &storage.store;
    restore::require_finished(&mut store.begin()).await?;
    let due_ms = store.now().await?.garbage_due_ms;
    if !store.has_level(FeatureLevel::PROTECTED_S3) {
        return Err(Error::InvalidRequest(
            "older gateways may still use these needles: run `dulse cluster finalize-upgrade` first",
        ));
    }
    let release = async |row: Quarantined| {
        let mut txn = store.begin();
        txn.claim(&row);
        Garbage::of_needles(vec![row.value.fid]).enqueue(&mut txn.writes, due_ms)?;
        Ok(txn.commit().await?.then_some(()))
    };
    let (mut walk, mut purged) = (store.walk(Table::Quarantine.prefix()), 0);
    while let Some(rows) = next_confirmed(storage, &mut walk).await? {
        purged += filter_map(rows, release).await?.len() as u64;
    }
    Ok(purged)
}
