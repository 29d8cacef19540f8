//! Garbage collection: deletes the needles of garbage entries that are due and not held.
//!
//! Holds are read after the entries. An entry that was created after a hold is therefore never seen without
//! it, however long this gateway is paused in between.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use dulse_catalog::Row;
use dulse_s3_store::{
    data::storage::Storage,
    error::{Error, Result},
    metadata::{
        codec::{self, Stored},
        gc::{
            garbage::{self, Garbage, QUEUES, Retry},
            holds::Hold,
        },
        keys::{self, Table},
        recovery::outdated,
        rows::{Part, fids},
        store::Store,
        walk::Walk,
    },
};
use dulse_shared::{clock::BootTime, id::Fid};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

use super::time_slice::TimeSlice;

/// The number of garbage entries that share one read of the holds. That read anchors the catalog.
const PAGE_ENTRIES: usize = 200;
/// The number of entries or parts deleted in one commit. On PostgreSQL a batch with over 256 keys
/// blocks all other gateways, and lifecycle rules may add 128 to a batch.
const ENTRIES_PER_COMMIT: usize = 100;
const CONCURRENT_ENTRIES: usize = 16;
/// The minimum time after which an unrenewed hold expires. Normally it expires after one grace
/// period.
const MIN_HOLD_TIMEOUT: Duration = Duration::from_secs(30);
/// The first retry delay is the grace period divided by this. The delay then doubles, up to four
/// times the grace period.
const FIRST_BACKOFF_DIVISOR: u64 = 32;
const MAX_DOUBLINGS: u32 = 7;

#[derive(Default)]
pub(crate) struct Collector {
    pub(crate) deleted_needles: Counter,
    /// When this gateway first saw each hold, by its key and revision.
    holds_seen: Mutex<BTreeMap<(String, u64), BootTime>>,
}

impl Collector {
    /// Runs one whole pass of garbage collection on this gateway alone.
    #[cfg(test)]
    pub(crate) async fn collect(&self, storage: &Storage) -> Result<()> {
        let mut result = Ok(());
        for range in self.due_ranges(&storage.store).await? {
            result = self.collect_range(storage, &range, &TimeSlice::default()).await.and(result);
        }
        result
    }

    /// The key ranges of the garbage entries that are due. Empty while a hold covers everything.
    pub(super) async fn due_ranges(&self, store: &Store) -> Result<Vec<Range<String>>> {
        if self.holds(store).await?.contains(&Hold::Everything) {
            return Ok(Vec::new());
        }
        let now_ms = store.now().await?.trusted_ms;
        Ok(QUEUES.iter().map(|queue| garbage::due_range(store, *queue, now_ms)).collect())
    }

    /// Collects the due garbage in a key range of one queue. A failing entry delays only itself,
    /// and the last failure is returned.
    pub(super) async fn collect_range(
        &self,
        storage: &Storage,
        range: &Range<String>,
        slice: &TimeSlice,
    ) -> Result<()> {
        let store = &storage.store;
        let queue = QUEUES.into_iter().find(|queue| queue.contains(&range.start));
        let queue =
            queue.ok_or_else(|| Error::internal("a garbage range is in an unknown table"))?;
        // An operator may have set the time back since the range was stored.
        let end = keys::garbage(queue, store.now().await?.trusted_ms, "").min(range.end.clone());
        let mut due = Walk::over(store.catalog(), range.start.clone()..end);
        let mut page = Vec::new();
        let mut result = Ok(());
        while let Some((key, row)) = due.next_row().await? {
            page.push((key.clone(), row));
            if page.len() < PAGE_ENTRIES && due.peek().await?.is_some() {
                continue;
            }
            let holds = self.holds(store).await?;
            if holds.contains(&Hold::Everything) {
                break;
            }
            let entries = std::mem::take(&mut page);
            result = self.collect_page(storage, entries, &holds, slice).await.and(result);
            if slice.stops_at(store, keys::boundary_after(&key)) {
                break;
            }
        }
        result
    }

    async fn collect_page(
        &self,
        storage: &Storage,
        page: Vec<(Arc<str>, Row)>,
        holds: &[Hold],
        slice: &TimeSlice,
    ) -> Result<()> {
        let collect = async |(key, row): (Arc<str>, Row)| {
            let entry = Stored::<Garbage>::decode(&key, &row)?;
            if holds.iter().any(|hold| hold.covers(&entry.value)) {
                return Ok(None);
            }
            if let Err(error) = self.delete_contents(storage, &entry).await {
                back_off(&storage.store, entry).await?;
                return Err(error);
            }
            Ok(Some(entry))
        };
        let mut outcomes = stream::iter(page).map(collect).buffer_unordered(CONCURRENT_ENTRIES);
        let mut collected = Vec::new();
        let mut result = Ok(());
        while let Some(outcome) = outcomes.next().await {
            match outcome {
                Ok(Some(entry)) => collected.push(entry),
                Ok(None) => {}
                Err(error) => result = Err(error),
            }
        }
        slice.count_deletions(collected.len());
        for entries in collected.chunks(ENTRIES_PER_COMMIT) {
            let mut txn = storage.store.begin();
            entries.iter().for_each(|entry| txn.claim(entry));
            // After a conflict with another collector, the next pass finishes the rest.
            txn.commit().await?;
        }
        result
    }

    async fn delete_contents(&self, storage: &Storage, entry: &Stored<Garbage>) -> Result<()> {
        self.delete_needles(storage, &entry.value.needles).await?;
        let Some(upload_id) = &entry.value.upload else { return Ok(()) };
        let store = &storage.store;
        let parts = store.walk(keys::parts(upload_id)).all::<Part>().await?;
        // Once the entry is gone, a rebuild may have given this upload id live parts again.
        if codec::get::<Garbage>(store.catalog(), entry.key.clone()).await?.is_none() {
            return Ok(());
        }
        for parts in parts.chunks(ENTRIES_PER_COMMIT) {
            let mut txn = store.begin();
            txn.require(entry);
            for part in parts {
                self.delete_needles(storage, &fids(&part.value.data)).await?;
                txn.writes.delete(part.key.clone());
            }
            txn.commit().await?;
        }
        Ok(())
    }

    async fn delete_needles(&self, storage: &Storage, fids: &[Fid]) -> Result<()> {
        for fid in fids {
            storage.needles.delete(*fid).await?;
            self.deleted_needles.inc();
        }
        Ok(())
    }

    /// The holds that are in force. An expired hold still counts until this function has deleted
    /// its row, which its owner then notices.
    async fn holds(&self, store: &Store) -> Result<Vec<Hold>> {
        if !outdated::is_current(store.catalog()).await? {
            return Ok(vec![Hold::Everything]);
        }
        let read_at = store.clock.boot();
        let mut holds = Vec::new();
        let mut seen = BTreeMap::new();
        for hold in store.walk(Table::Holds.prefix()).all::<Hold>().await? {
            let version = (hold.key.clone(), hold.revision);
            let since = self.holds_seen.lock().get(&version).copied().unwrap_or(store.clock.boot());
            if read_at.since(since) > store.gc_grace.max(MIN_HOLD_TIMEOUT) {
                let mut txn = store.begin();
                txn.claim(&hold);
                if txn.commit().await? {
                    tracing::warn!(
                        "S3: a lease that paused garbage collection expired because it was not \
                         renewed"
                    );
                    continue;
                }
                // The hold was renewed just now, perhaps for other objects.
                holds.push(Hold::Everything);
            }
            seen.insert(version, since);
            holds.push(hold.value);
        }
        *self.holds_seen.lock() = seen;
        Ok(holds)
    }
}

/// Whether no garbage is due, and no hold exists that could expire.
pub(crate) async fn is_idle(store: &Store) -> Result<bool> {
    let mut is_due = false;
    // Every queue is polled, so that each head advances.
    for queue in QUEUES {
        is_due |= garbage::poll(store, queue).await?;
    }
    Ok(!is_due && store.walk(Table::Holds.prefix()).page_size(1).peek().await?.is_none())
}

async fn back_off(store: &Store, entry: Stored<Garbage>) -> Result<()> {
    let due_ms = keys::due_ms_of(&entry.key);
    let Retry { failures, first_due_ms } =
        entry.value.retry.unwrap_or(Retry { failures: 0, first_due_ms: due_ms });
    let delay_ms =
        (store.gc_grace.as_millis() as u64 / FIRST_BACKOFF_DIVISOR) << failures.min(MAX_DOUBLINGS);
    let next_due_ms = store.now().await?.trusted_ms.max(due_ms) + delay_ms;
    let mut txn = store.begin();
    txn.claim(&entry);
    let retry = Some(Retry { failures: failures.saturating_add(1), first_due_ms });
    Garbage { retry, ..entry.value }.enqueue(&mut txn.writes, next_due_ms)?;
    txn.commit().await.map(drop)
}
