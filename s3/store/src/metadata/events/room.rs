//! How many more entries each queue took when this gateway last looked. Only a fresh look finds one full.

use std::{collections::BTreeMap, time::Duration};

use dulse_shared::clock::BootTime;
use parking_lot::Mutex;

/// Other gateways use the same room meanwhile.
const LIFETIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Room(Mutex<BTreeMap<String, (BootTime, u64)>>);

impl Room {
    /// Returns whether the queue is known to have room, of which the caller then uses `entries`.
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
