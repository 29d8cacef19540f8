//! Reading an event queue and acknowledging its entries, which is safe with any number of readers.
//!
//! A queue has no cursor, because a commit can arrive late with an early sequence number. An entry
//! is deleted by the same commit that subtracts it from the queue's counter.

use std::{collections::BTreeSet, sync::Arc};

use dulse_catalog::{Item, Row, Scan, counter};
use dulse_shared::wire::behind_all;

use super::entry::Entry;
use crate::{
    error::Result,
    metadata::{
        codec::{self, Stored},
        keys,
        recovery::restore,
        store::Store,
        transaction::Writes,
    },
};

/// The number of entries that one commit can acknowledge, even for a target with the longest name.
pub const PAGE_ENTRIES: usize = 400;

/// A queue entry that is not decoded yet, so that an invalid entry does not fail the others.
pub type Queued = Stored<Arc<str>>;

/// The values of a queue's counter, or amounts to add to them.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Counts {
    pub queued: i64,
    pub dropped: i64,
    pub delivered: i64,
    pub failures: i64,
}

impl Counts {
    pub(crate) fn of_counter(row: Option<&Row>) -> Self {
        let [queued, dropped, delivered, failures] =
            counter::parse(row.map_or("", |row| &row.value));
        Self { queued, dropped, delivered, failures }
    }

    pub async fn read(store: &Store, queue: &str) -> Result<Self> {
        let [counter] = codec::lookup(store.catalog(), [keys::event_counts(queue)]).await?;
        Ok(Self::of_counter(counter.row.as_ref()))
    }

    pub fn backlog(self) -> u64 {
        self.queued.max(0).unsigned_abs()
    }

    pub fn record(self, writes: &mut Writes, queue: &str) {
        let fields = [self.queued, self.dropped, self.delivered, self.failures];
        writes.add(keys::event_counts(queue), &fields);
    }
}

#[derive(Default)]
pub struct Page {
    pub entries: Vec<Queued>,
    /// The key at which the next page begins, or `None` if this is the last page.
    pub next: Option<String>,
}

/// Reads up to `limit` entries of a queue, starting at the key `from` or at the beginning.
pub async fn page(store: &Store, queue: &str, from: Option<String>, limit: usize) -> Result<Page> {
    let prefix = keys::events(queue);
    let to = behind_all(&prefix).unwrap_or_default();
    let scan = Scan { from: from.unwrap_or(prefix), to, limit, ..Scan::default() };
    let page = store.catalog().scan(&scan).await?;
    let entry = |item| match item {
        Item::Row(key, Row { revision, value }) => {
            Some(Stored { key: key.to_string(), revision, value })
        }
        Item::Prefix(_) => None,
    };
    Ok(Page { entries: page.items.into_iter().filter_map(entry).collect(), next: page.next })
}

/// Whether these entries are durable, and so may be sent. A database can show a commit that a
/// failover would still undo.
pub async fn confirm(store: &Store, entries: &[Queued]) -> bool {
    // Rows with the same revision were written by one transaction, so one stands for all.
    let mut seen = BTreeSet::new();
    let distinct = entries.iter().filter(|entry| seen.insert(entry.revision));
    let revisions = distinct.map(|entry| (entry.key.clone(), entry.revision)).collect();
    store.catalog().confirm_durable(revisions).await
}

/// Deletes delivered entries and updates the queue's counter, skipping any that another reader has
/// deleted. It is safe to repeat.
pub async fn acknowledge(store: &Store, queue: &str, entries: &[Queued]) -> Result<()> {
    for chunk in entries.chunks(PAGE_ENTRIES) {
        let mut txn = store.begin();
        let mut left = chunk.to_vec();
        while !left.is_empty() {
            txn.claim_all(&left);
            let count = left.len() as i64;
            Counts { queued: -count, delivered: count, ..Counts::default() }
                .record(&mut txn.writes, queue);
            if txn.commit().await? {
                break;
            }
            left = still_queued(store, left).await?;
        }
    }
    Ok(())
}

/// Returns the entries that are still in the queue, with their current revisions, which a migration
/// of the catalog changes.
async fn still_queued(store: &Store, entries: Vec<Queued>) -> Result<Vec<Queued>> {
    let keys: Vec<String> = entries.iter().map(|entry| entry.key.clone()).collect();
    let rows = store.catalog().get(&keys).await?;
    let current =
        |(entry, row): (Queued, Option<Row>)| Some(Stored { revision: row?.revision, ..entry });
    Ok(entries.into_iter().zip(rows).filter_map(current).collect())
}

/// Deletes all entries of a queue that is being removed.
pub(crate) async fn discard(store: &Store, queue: &str) -> Result<()> {
    let mut from = None;
    loop {
        let Page { entries, next } = page(store, queue, from, PAGE_ENTRIES).await?;
        acknowledge(store, queue, &entries).await?;
        if next.is_none() {
            return Ok(());
        }
        from = next;
    }
}

/// Returns the time of the change behind a queue's first entry, or `None` if the queue is empty.
pub async fn oldest_ms(store: &Store, queue: &str) -> Result<Option<u64>> {
    let first = store.walk(keys::events(queue)).page_size(1).next_row().await?;
    Ok(first.map(|(key, row)| match codec::decode::<Entry>(&key, &row.value) {
        Ok(entry) => entry.time_ms,
        Err(_) => keys::event_of(&key).0 / 1_000_000,
    }))
}

/// Resets the count of queued entries if the queue is empty but its counter says otherwise. That
/// can happen when a salvage of the catalog has lost entries or the counter.
pub async fn correct_count(store: &Store, queue: &str) -> Result<()> {
    let mut txn = store.begin();
    restore::require_finished(&mut txn).await?;
    let [counter] = txn.lookup([keys::event_counts(queue)]).await?;
    let lost = Counts::of_counter(counter.row.as_ref()).queued;
    if lost != 0 && txn.first::<Entry>(keys::events(queue), 1).await?.is_empty() {
        Counts { queued: -lost, dropped: lost.max(0), ..Counts::default() }
            .record(&mut txn.writes, queue);
        txn.commit().await?;
    }
    Ok(())
}
