//! This gateway's cache of each event queue's free capacity. A queue is treated as full only after
//! a fresh read.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::clock::BootTime;
use parking_lot::Mutex;

/// How long a queue's cached free capacity is used. It is short because other gateways use the same
/// capacity meanwhile.
const LIFETIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct QueueCapacityCache(Mutex<BTreeMap<String, (BootTime, u64)>>);

impl QueueCapacityCache {
    /// Returns whether the queue is known to have free capacity, and if so subtracts `entries` from
    /// it. False means that the caller must read the queue's counter.
    pub(super) fn take(&self, queue: &str, entries: u64, now: BootTime) -> bool {
        match self.0.lock().get_mut(queue) {
            Some((seen_at, room @ 1..)) if now.since(*seen_at) < LIFETIME => {
                *room = room.saturating_sub(entries);
                true
            }
            _ => false,
        }
    }

    pub(super) fn set(&self, queue: &str, room: u64, now: BootTime) {
        let mut known = self.0.lock();
        known.retain(|_, (seen_at, _)| now.since(*seen_at) < LIFETIME);
        known.insert(queue.to_owned(), (now, room));
    }
}
