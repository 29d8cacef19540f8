//! Garbage collection: deletes the needles of garbage entries that are due and not held.
//!
//! Holds are read after the entries. An entry that was created after a hold is therefore never seen without
//! it, however long this gateway is paused in between.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_catalog::Row;
use dulse_s3_store::{
    data::storage::Storage,
    error::Result,
    metadata::{
        codec::{self, Stored},
        garbage::{Garbage, QUEUES, Retry},
        holds::Hold,
        keys::{self, Table},
        outdated,
        rows::{Part, fids},
        store::Store,
    },
};
use dulse_shared::{clock::BootTime, id::Fid};
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

const ENTRIES_PER_COMMIT: usize = 200;
const CONCURRENT_ENTRIES: usize = 16;
/// A hold lapses after one grace period without renewal, but never sooner than this.
const MIN_HOLD_TIMEOUT: Duration = Duration::from_secs(30);
/// Retries start at 1/32 of the grace period, and double up to four times the grace period.
const FIRST_BACKOFF_DIVISOR: u64 = 32;
const MAX_DOUBLINGS: u32 = 7;

#[derive(Default)]
pub(crate) struct Collector {
    pub(crate) deleted_needles: Counter,
    /// When each hold was first seen at its revision.
    holds_seen: Mutex<BTreeMap<(String, u64), BootTime>>,
}

impl Collector {
    /// One pass over what is due. A failing entry delays only itself; the last failure is returned.
    pub(crate) async fn collect(&self, storage: &Storage) -> Result<()> {
        let store = &storage.store;
        if self.holds(store).await?.contains(&Hold::Everything) {
            return Ok(());
        }
        let (now_ms, mut result) = (store.now().await?.trusted_ms, Ok(()));
        for queue in QUEUES {
            let mut due =
                store.walk(queue.prefix()).ending_before(keys::garbage(queue, now_ms, ""));
            let mut page = Vec::new();
            while let Some(row) = due.next_row().await? {
                page.push(row);
                if page.len() == ENTRIES_PER_COMMIT || due.peek().await?.is_none() {
                    result =
                        self.collect_page(storage, std::mem::take(&mut page)).await.and(result);
                }
            }
        }
        result
    }

    async fn collect_page(&self, storage: &Storage, page: Vec<(Arc<str>, Row)>) -> Result<()> {
        let holds = &self.holds(&storage.store).await?;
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
        let (mut txn, mut result) = (storage.store.begin(), Ok(()));
        while let Some(outcome) = outcomes.next().await {
            match outcome {
                Ok(Some(entry)) => txn.claim(&entry),
                Ok(None) => {}
                Err(error) => result = Err(error),
            }
        }
        if !txn.writes.is_empty() {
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

    /// The holds in force. A lapsed one counts until its row is deleted, which its owner then notices.
    async fn holds(&self, store: &Store) -> Result<Vec<Hold>> {
        if !outdated::is_current(store.catalog()).await? {
            return Ok(vec![Hold::Everything]);
        }
        let read_at = store.clock.boot();
        let (mut holds, mut seen) = (Vec::new(), BTreeMap::new());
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
                // It was renewed just now, perhaps for other objects.
                holds.push(Hold::Everything);
            }
            seen.insert(version, since);
            holds.push(hold.value);
        }
        *self.holds_seen.lock() = seen;
        Ok(holds)
    }
}

/// Whether no garbage is due, and there is no hold that could lapse.
pub(crate) async fn is_idle(store: &Store) -> Result<bool> {
    let now_ms = store.now().await?.trusted_ms;
    for queue in QUEUES {
        let due = store.walk(queue.prefix()).ending_before(keys::garbage(queue, now_ms, ""));
        if due.page_size(1).peek().await?.is_some() {
            return Ok(false);
        }
    }
    Ok(store.walk(Table::Holds.prefix()).page_size(1).peek().await?.is_none())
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
