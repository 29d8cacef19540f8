//! Orders the writes of one chunk manifest at its primary.
//!
//! A delete holds the lock until it has tried every chunk. A manifest that was stored meanwhile could
//! rely on chunks that are about to go. A PATCH holds it until it has committed, and ends early for
//! whoever waits.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use dulse_shared::id::Fid;
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use tokio_util::sync::CancellationToken;

pub(super) struct ManifestLock {
    _guard: OwnedMutexGuard<()>,
    is_wanted: CancellationToken,
}

impl ManifestLock {
    /// Resolves once another request has asked for the lock.
    pub(super) async fn wanted(&self) {
        self.is_wanted.cancelled().await;
    }
}

/// A fid's mutex, and the token of the last request that has asked for it.
type Entry = (Weak<tokio::sync::Mutex<()>>, CancellationToken);

#[derive(Debug, Default)]
pub(super) struct ManifestLocks(Mutex<HashMap<Fid, Entry>>);

impl ManifestLocks {
    pub(super) async fn lock(&self, fid: Fid) -> ManifestLock {
        let is_wanted = CancellationToken::new();
        let mutex = {
            let mut locks = self.0.lock();
            locks.retain(|_, (mutex, _)| mutex.strong_count() > 0);
            let (mutex, earlier) = locks.remove(&fid).unwrap_or_default();
            earlier.cancel();
            let mutex = mutex.upgrade().unwrap_or_default();
            locks.insert(fid, (Arc::downgrade(&mutex), is_wanted.clone()));
            mutex
        };
        ManifestLock { _guard: mutex.lock_owned().await, is_wanted }
    }
}
