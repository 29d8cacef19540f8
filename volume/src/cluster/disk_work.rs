//! Runs the blocking work of the heartbeat loop, so that heartbeats continue while a disk is slow
//! or hangs.
//!
//! Work that takes long finishes in the background, and further work is skipped meanwhile. So only
//! work that the next heartbeat, or its response, requests again may run here.

use std::{sync::Arc, time::Duration};

use tokio::{task::spawn_blocking, time::timeout};

use crate::store::Store;

/// How long the heartbeat loop waits for disk work. A few such waits plus the heartbeat interval
/// stay well below the masters' timeout.
const WAIT_LIMIT: Duration = Duration::from_millis(200);

/// Runs one kind of blocking work, one call at a time. Each stalled disk allows one more call, so
/// that it cannot block the work on the other disks.
#[derive(Debug, Default)]
pub(super) struct DiskWork {
    /// Counts the running calls, each of which holds a clone.
    running: Arc<()>,
}

impl DiskWork {
    /// Runs `work` on the blocking pool, and waits for it briefly. Returns false if it was skipped,
    /// or did not finish in time.
    pub(super) async fn run(
        &self,
        store: &Store,
        work: impl FnOnce(&Store) + Send + 'static,
    ) -> bool {
        let stalled = store.data_dirs().iter().filter(|dir| dir.liveness().is_stalled()).count();
        if Arc::strong_count(&self.running) - 1 > stalled {
            return false;
        }
        let store = store.clone();
        let running = self.running.clone();
        let done = spawn_blocking(move || {
            work(&store);
            drop(running);
        });
        matches!(timeout(WAIT_LIMIT, done).await, Ok(Ok(())))
    }
}
