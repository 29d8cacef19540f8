//! The garbage queues. A needle is deleted only through an entry here, which is written by the same
//! commit that removes its last reference.
//!
//! A *retained* entry is never due, and waits for a purge. Its needles count as quarantined, but no
//! rebuild restores them.
//!
//! Polls begin at a queue's *head*, because a scan in PostgreSQL steps over all deleted entries until
//! the next vacuum. The head is only a hint: an entry before it waits for the next sweep.

use std::{ops::Range, time::Duration};

use dulse_shared::id::Fid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{
    error::Result,
    metadata::{
        background::progress::QueueHead,
        codec::RowValue,
        keys::{self, Table},
        rows::Object,
        store::Store,
        transaction::Writes,
        walk::Walk,
    },
};

/// The garbage queues, in scan order. An entry only ever moves forward in this order, unless a
/// rebuild retains one whose deletion has failed before.
pub const QUEUES: [Table; 2] = [Table::Garbage, Table::GarbageRetries];
/// How far a queue's head stays behind the current time. Some entries are due at once, and their
/// commits take time to arrive.
const HEAD_LAG_MS: u64 = 30_000;
/// The time between two sweeps, which look at a queue from its very start. They find the entries
/// that a restore, a rollback or a slow clock has put before the head.
const SWEEP_INTERVAL: Duration = Duration::from_secs(3_600);
/// The maximum time between two sweeps, in grace periods.
const SWEEP_GRACE_PERIODS: u32 = 4;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Garbage {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub needles: Vec<Fid>,
    /// The id of a multipart upload whose parts are all garbage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upload: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
}

/// The retry state of a garbage entry whose deletion failed.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Retry {
    pub failures: u32,
    pub first_due_ms: u64,
}

impl RowValue for Garbage {}

impl Garbage {
    pub fn of_needles(needles: Vec<Fid>) -> Self {
        Self { needles, ..Self::default() }
    }

    pub fn of_object(object: &Object) -> Self {
        let upload = object.upload.as_ref().map(|upload| upload.id.clone());
        Self { upload, ..Self::of_needles(object.needles().collect()) }
    }

    pub fn is_aborted_upload(&self) -> bool {
        self.needles.is_empty()
    }

    fn name(&self) -> Option<String> {
        self.needles.first().map(Fid::to_string).or_else(|| self.upload.clone())
    }

    pub fn enqueue(&self, writes: &mut Writes, due_ms: u64) -> Result<()> {
        let queue = if self.retry.is_some() { Table::GarbageRetries } else { Table::Garbage };
        self.name().map_or(Ok(()), |name| writes.put(keys::garbage(queue, due_ms, &name), self))
    }

    /// Enqueues this garbage as retained, so that only a purge deletes it. `sizes` are the sizes of
    /// its needles, including those of its parts.
    pub fn retain(self, writes: &mut Writes, sizes: &[u64]) -> Result<()> {
        let Some(name) = self.name() else { return Ok(()) };
        let key = keys::retained_entry(&name, sizes.len(), sizes.iter().sum());
        writes.put(key, &Self { retry: None, ..self })
    }

    /// Makes retained garbage due at `due_ms`. It goes into the retry queue, because a concurrent
    /// scan would miss an entry that moved backward.
    pub fn release(self, writes: &mut Writes, due_ms: u64) -> Result<()> {
        let retry = Some(Retry { failures: 0, first_due_ms: due_ms });
        Self { retry, ..self }.enqueue(writes, due_ms)
    }
}

fn head_of(store: &Store, queue: Table) -> &Mutex<QueueHead> {
    match queue {
        Table::GarbageRetries => &store.progress.retries_head,
        _ => &store.progress.garbage_head,
    }
}

/// Returns the keys from a queue's head up to the entries that are due at `now_ms`.
pub fn due_range(store: &Store, queue: Table, now_ms: u64) -> Range<String> {
    let head_ms = head_of(store, queue).lock().due_ms;
    range_between(queue, head_ms.min(now_ms), now_ms)
}

fn range_between(queue: Table, from_ms: u64, to_ms: u64) -> Range<String> {
    let start = if from_ms == 0 { queue.prefix() } else { keys::garbage(queue, from_ms, "") };
    start..keys::garbage(queue, to_ms, "")
}

/// Returns whether a queue has an entry that is due, and moves the queue's head up to it.
pub async fn poll(store: &Store, queue: Table) -> Result<bool> {
    let now_ms = store.now().await?.trusted_ms;
    let due = range_between(queue, begin_poll(store, queue), now_ms);
    let first = Walk::over(store.catalog(), due).page_size(1).next_row().await?;
    let first_ms = first.as_ref().map_or(now_ms, |(key, _)| keys::due_ms_of(key));
    head_of(store, queue).lock().due_ms = first_ms.min(now_ms.saturating_sub(HEAD_LAG_MS));
    Ok(first.is_some())
}

/// Returns the due time at which a poll begins, which is 0 for a sweep. A sweep that fails is not
/// repeated at once, so that it does not hold up the collection of newer entries.
fn begin_poll(store: &Store, queue: Table) -> u64 {
    let interval = SWEEP_INTERVAL.min(store.gc_grace * SWEEP_GRACE_PERIODS);
    let mut head = head_of(store, queue).lock();
    if head.swept_at.is_some_and(|at| store.clock.since(at) < interval) {
        return head.due_ms;
    }
    head.swept_at = Some(store.clock.boot());
    0
}

/// Visits each garbage entry at least once. This reads all queues in full, so callers should check
/// many needles in one call.
pub async fn for_each(store: &Store, mut visit: impl FnMut(&Garbage)) -> Result<()> {
    let visit = |garbage: &Garbage| {
        visit(garbage);
        false
    };
    any(store, visit).await.map(drop)
}

/// Whether the parts of an upload await deletion.
pub async fn has_upload(store: &Store, upload_id: &str) -> Result<bool> {
    any(store, |garbage| garbage.upload.as_deref() == Some(upload_id)).await
}

async fn any(store: &Store, mut matches: impl FnMut(&Garbage) -> bool) -> Result<bool> {
    // Scan the retained entries again at the end, to find any that have moved there from the retry
    // queue meanwhile.
    for prefix in QUEUES.map(Table::prefix).into_iter().chain([keys::retained_garbage()]) {
        let mut walk = store.walk(prefix);
        while let Some(entry) = walk.next().await? {
            if matches(&entry.value) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use dulse_catalog::MemoryCatalog;
    use dulse_shared::clock::Clock;
    use rand::{SeedableRng, rngs::StdRng};

    use super::*;

    const QUEUE: Table = Table::Garbage;

    async fn enqueue(store: &Store, due_ms: u64) -> String {
        let garbage = Garbage { upload: Some("id".to_owned()), ..Garbage::default() };
        let mut txn = store.begin();
        garbage.enqueue(&mut txn.writes, due_ms).unwrap();
        assert!(txn.commit().await.unwrap());
        keys::garbage(QUEUE, due_ms, "id")
    }

    #[tokio::test]
    async fn polls_skip_collected_entries_and_a_sweep_finds_one_that_came_very_late() {
        let clock = Clock::manual(1_800_000_000_000_000_000);
        let catalog = Arc::new(MemoryCatalog::default());
        let grace = Duration::from_secs(900);
        let store = Store::new(catalog, clock, String::new(), grace, StdRng::seed_from_u64(1));
        let now_ms = store.now().await.unwrap().trusted_ms;
        let is_polled = |key: &String| due_range(&store, QUEUE, now_ms).contains(key);

        let collected = enqueue(&store, now_ms - 100_000).await;
        for _ in 0..2 {
            assert_eq!(poll(&store, QUEUE).await, Ok(true));
            assert!(is_polled(&collected));
        }
        let mut txn = store.begin();
        txn.writes.delete(collected.clone());
        assert!(txn.commit().await.unwrap());
        assert_eq!(poll(&store, QUEUE).await, Ok(false));
        assert!(!is_polled(&collected));

        let very_late = enqueue(&store, 1).await;
        assert_eq!(poll(&store, QUEUE).await, Ok(false));
        let late = enqueue(&store, now_ms - 15_000).await;
        assert_eq!(poll(&store, QUEUE).await, Ok(true));
        assert!(is_polled(&late) && !is_polled(&very_late));

        store.clock.advance(SWEEP_INTERVAL);
        assert_eq!(poll(&store, QUEUE).await, Ok(true));
        assert!(is_polled(&very_late));
    }
}
