//! What a running store's listings of one bucket have shown so far.

use std::{
    collections::HashSet,
    hash::{BuildHasher, RandomState},
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;

#[derive(Default)]
pub(in crate::import) struct Listings {
    lacks_versions: AtomicBool,
    /// The hashes of the keys that the import has taken up. They differ in each run.
    seen: Mutex<HashSet<u64>>,
    /// The hashes of the keys that the listing of versions had passed over, and that were listed singly.
    listed_alone: Mutex<HashSet<u64>>,
    hasher: RandomState,
}

impl Listings {
    /// Whether the source does not implement ListObjectVersions.
    pub(super) fn lacks_versions(&self) -> bool {
        self.lacks_versions.load(Ordering::Relaxed)
    }

    pub(super) fn note_lack_of_versions(&self) {
        self.lacks_versions.store(true, Ordering::Relaxed);
    }

    /// Records a key, and returns whether it is new.
    pub(super) fn note(&self, key: &str) -> bool {
        self.seen.lock().insert(self.hasher.hash_one(key))
    }

    pub(super) fn note_listed_alone(&self, key: &str) {
        self.listed_alone.lock().insert(self.hasher.hash_one(key));
    }

    pub(super) fn was_listed_alone(&self, key: &str) -> bool {
        self.listed_alone.lock().contains(&self.hasher.hash_one(key))
    }
}
