//! Tracks the objects that this gateway is sending, so that garbage collection spares a download
//! that outlasts the grace period.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
};

use dulse_shared::{clock::BootTime, id::Fid};
use parking_lot::Mutex;

use crate::{
    error::Result,
    metadata::{gc::holds::Hold, store::Store},
};

/// The most objects that one hold row can list. With more slow downloads, the hold pauses all
/// garbage collection.
const MAX_HELD_OBJECTS: usize = 2_000;

#[derive(Clone, Default)]
pub struct Downloads(Arc<Mutex<Registry>>);

#[derive(Default)]
struct Registry {
    /// The responses in progress, by id, each with its object's first needle and its start time.
    active: BTreeMap<u64, (Fid, BootTime)>,
    last_id: u64,
    may_have_hold: bool,
}

/// A guard that keeps a download registered until it is dropped.
pub struct Download(Downloads, u64);

impl Drop for Download {
    fn drop(&mut self) {
        self.0.0.lock().active.remove(&self.1);
    }
}

impl Downloads {
    pub fn begin(&self, first_needle: Fid, now: BootTime) -> Download {
        let mut registry = self.0.lock();
        let id = registry.last_id + 1;
        registry.last_id = id;
        registry.active.insert(id, (first_needle, now));
        Download(self.clone(), id)
    }

    /// Updates this gateway's garbage collection hold to cover the downloads that have lasted a
    /// quarter of the grace period. Shorter downloads cost no commit.
    pub async fn renew_hold(&self, store: &Store, run: u64) -> Result<()> {
        let mut txn = store.begin();
        let is_needed = {
            let mut registry = self.0.lock();
            let slow = registry
                .active
                .values()
                .filter(|(_, began)| store.clock.since(*began) >= store.gc_grace / 4);
            let mut seen = HashSet::new();
            let objects: Vec<Fid> =
                slow.map(|(fid, _)| *fid).filter(|fid| seen.insert(*fid)).collect();
            let is_needed = !objects.is_empty();
            registry.may_have_hold |= is_needed;
            match objects.len() {
                0 if !registry.may_have_hold => return Ok(()),
                0 => txn.writes.delete(Hold::key(run)),
                1..=MAX_HELD_OBJECTS => txn.writes.put(Hold::key(run), &Hold::Objects(objects))?,
                _ => {
                    tracing::warn!(
                        "S3: garbage collection is paused while more than {MAX_HELD_OBJECTS} objects have \
                         slow downloads: raise --s3-gc-grace, or add gateways"
                    );
                    txn.writes.put(Hold::key(run), &Hold::Everything)?;
                }
            }
            is_needed
        };
        // Make the commit conditional on the row, so that a delayed commit cannot replace a newer
        // hold.
        txn.lookup([Hold::key(run)]).await?;
        if txn.commit().await? {
            self.0.lock().may_have_hold = is_needed;
        }
        Ok(())
    }
}
