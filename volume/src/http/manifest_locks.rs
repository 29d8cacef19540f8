//! Orders the writes of one chunk manifest at its primary.
//!
//! A delete holds the lock until it has tried every chunk. A manifest that was stored meanwhile could
//! rely on chunks that are about to go.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use dulse_shared::id::Fid;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

pub(super) type ManifestLock = OwnedMutexGuard<()>;

#[derive(Debug, Default)]
pub(super) struct ManifestLocks(Mutex<HashMap<Fid, Weak<tokio::sync::Mutex<()>>>>);

impl ManifestLocks {
    pub(super) async fn lock(&self, fid: Fid) -> ManifestLock {
        self.mutex_of(fid).lock_owned().await
    }

    fn mutex_of(&self, fid: Fid) -> Arc<tokio::sync::Mutex<()>> {
        let mut mutexes = self.0.lock();
        mutexes.retain(|_, mutex| mutex.strong_count() > 0);
        let mutex = mutexes.get(&fid).and_then(Weak::upgrade).unwrap_or_default();
        mutexes.insert(fid, Arc::downgrade(&mutex));
        mutex
    }
}
