//! Numbers this run's reports to all masters, and tracks the latest one that the leader has
//! acknowledged.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use tokio::{sync::watch, time::timeout};

/// How long `flush` waits for the leader's acknowledgement, because there may be no leader.
const FLUSH_LIMIT: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct ReportNumbers {
    last: AtomicU64,
    received: watch::Sender<u64>,
    requests: watch::Sender<()>,
}

impl ReportNumbers {
    /// Allocates the next report number. Call it before the report's contents are collected.
    pub(super) fn next(&self) -> u64 {
        self.last.fetch_add(1, Ordering::Relaxed) + 1
    }

    pub(super) fn last(&self) -> u64 {
        self.last.load(Ordering::Relaxed)
    }

    pub(super) fn note_received(&self, number: u64) {
        self.received.send_replace(number);
    }

    /// Returns a receiver that is notified when a report should be sent immediately.
    pub(super) fn requests(&self) -> watch::Receiver<()> {
        self.requests.subscribe()
    }

    /// Triggers a report, and waits until the leader has acknowledged one that covers everything so
    /// far, or until a timeout.
    pub(crate) async fn flush(&self) {
        let last = self.last();
        let mut received = self.received.subscribe();
        self.requests.send_replace(());
        drop(timeout(FLUSH_LIMIT, received.wait_for(|number| *number > last)).await);
    }
}
