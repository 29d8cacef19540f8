//! How far a gateway's background work has come, so that it can show its progress and resume.

use dulse_shared::{clock::BootTime, wire::S3Totals};
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;

#[derive(Default)]
pub struct Progress {
    /// The number of objects, versions and uploads that lifecycle rules were tested against.
    pub lifecycle_rows: Counter,
    /// The number of rows that a check, a rebuild or a purge has examined.
    pub maintenance_rows: Counter,
    /// When this gateway began measuring the status that it last published.
    pub status_measured_at: Mutex<Option<BootTime>>,
    /// The totals that this gateway counted just before that status measurement, or `None` if
    /// counting failed.
    pub totals: Mutex<Option<S3Totals>>,
    /// The head of the first garbage queue.
    pub(in crate::metadata) garbage_head: Mutex<QueueHead>,
    /// The head of the queue of garbage to retry.
    pub(in crate::metadata) retries_head: Mutex<QueueHead>,
}

/// The point of a garbage queue before which this gateway has found no entry.
#[derive(Default)]
pub(in crate::metadata) struct QueueHead {
    pub(in crate::metadata) due_ms: u64,
    /// When the gateway last looked at the queue from its very start.
    pub(in crate::metadata) swept_at: Option<BootTime>,
}
