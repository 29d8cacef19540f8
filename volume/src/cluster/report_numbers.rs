//! Numbers the reports of one run to all masters, and tracks which the leader has.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::{sync::watch, time::timeout};

/// There may be no leader.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct ReportNumbers {
    last: AtomicU64,
    received: watch::Sender<u64>,
    requests: watch::Sender<()>,
}

impl ReportNumbers {
    /// Call it before the report is collected.
    pub(super) fn next(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn last(&self) -> u64 {
        self.last.load(Ordering::Relaxed)
    }

    pub(super) fn note_received(&self, number: u64) {
        self.received.send_replace(number);
    }

    /// Changes when a report is wanted at once.
    pub(super) fn requests(&self) -> watch::Receiver<()> {
        self.requests.subscribe()
    }

    /// Waits until the leader has a report of all that has happened so far.
    pub(crate) async fn flush(&self) {
        let last = self.last();
        let mut received = self.received.subscribe();
        self.requests.send_replace(());
        drop(timeout(FLUSH_LIMIT, received.wait_for(|number| *number > last)).await);
    }
}
