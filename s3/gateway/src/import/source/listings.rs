//! What a running store's listings of one bucket have shown so far.

use std::{
    collections::HashSet,
    hash::{BuildHasher, RandomState},
    sync::atomic::{AtomicBool, Ordering},
};

use dulse_s3_store::metadata::rows::NULL_VERSION;
use parking_lot::Mutex;

#[derive(Default)]
pub(in crate::import) struct Listings {
    lacks_versions: AtomicBool,
    lacks_tags: AtomicBool,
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

    /// The `versionId` that requests a listed version. A source without versions gets none, because
    /// R2 refuses even `null`.
    pub(super) fn id_to_request<'a>(&self, version_id: &'a str) -> Option<&'a str> {
        (!self.lacks_versions() || version_id != NULL_VERSION).then_some(version_id)
    }

    /// Whether the source has said that it does not implement GetObjectTagging.
    pub(super) fn lacks_tags(&self) -> bool {
        self.lacks_tags.load(Ordering::Relaxed)
    }

    /// Records that tags cannot be read, and returns whether that is new.
    pub(super) fn note_lack_of_tags(&self) -> bool {
        !self.lacks_tags.swap(true, Ordering::Relaxed)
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
