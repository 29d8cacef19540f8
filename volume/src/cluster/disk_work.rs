//! The blocking work of the heartbeat loop, which must go on while a disk is slow or hangs.
//!
//! Work that takes long finishes in the background, and further work is skipped meanwhile. So it must be work
//! that the next heartbeat, or its response, asks for again.

use std::{sync::Arc, time::Duration};

use tokio::{task::spawn_blocking, time::timeout};

use crate::store::Store;

/// A few such waits and the heartbeat interval stay well below the masters' timeout.
const WAIT_LIMIT: Duration = Duration::from_millis(200);

/// One kind of work, of which one call runs at a time. A stalled disk may keep one more, so that it does not
/// stop the work on the others.
#[derive(Debug, Default)]
pub(super) struct DiskWork {
    /// Each running call has a clone.
    running: Arc<()>,
}

impl DiskWork {
    /// Returns whether `work` has run to its end.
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
