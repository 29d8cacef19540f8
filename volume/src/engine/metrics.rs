//! Measurements of the engine.

use std::sync::Arc;

use dulse_shared::net::metrics::{LATENCY_BUCKETS, Metrics};
use prometheus_client::metrics::{counter::Counter, histogram::Histogram};

use super::wrong_cookies::WrongCookies;

/// How long writes wait, how long syncs take and how much each one commits.
#[derive(Clone, Debug)]
pub struct EngineMetrics {
    /// The time from queueing a write until its batch begins, in seconds.
    pub queue_wait_seconds: Histogram,
    /// The latency of one `fdatasync` of a volume file, in seconds.
    pub fsync_seconds: Histogram,
    /// The number of writes that one sync made durable.
    pub commit_batch_size: Histogram,
    /// The records that were overwritten with an intact copy. Only heartbeats report it.
    pub(crate) repaired_needles: Counter,
    pub(crate) wrong_cookies: Arc<WrongCookies>,
}

impl EngineMetrics {
    pub fn register(metrics: &Metrics) -> Self {
        let this = Self {
            queue_wait_seconds: Histogram::new(LATENCY_BUCKETS),
            fsync_seconds: Histogram::new(LATENCY_BUCKETS),
            commit_batch_size: Histogram::new([1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 256.0]),
            repaired_needles: Counter::default(),
            wrong_cookies: Arc::default(),
        };
        metrics.register(|registry| {
            let wait = "Time that a write is queued; a p99 above 0.1 s means a saturated disk";
            registry.register("queue_wait_seconds", wait, this.queue_wait_seconds.clone());
            let seconds = "Sync latency; a p99 above 0.1 s means a slow or failing disk";
            registry.register("fsync_seconds", seconds, this.fsync_seconds.clone());
            let size = "Writes committed per sync";
            registry.register("commit_batch_size", size, this.commit_batch_size.clone());
            let wrong = "Requests for a stored key with another cookie; many mean that a client guesses links";
            registry.register("wrong_cookies", wrong, this.wrong_cookies.total.clone());
        });
        this
    }
}
