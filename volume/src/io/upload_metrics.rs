//! Counts the bytes of uploads before and after compression.

use dulse_shared::net::metrics::Metrics;
use prometheus_client::metrics::counter::Counter;

#[derive(Debug)]
pub(crate) struct UploadMetrics {
    pub(super) received_bytes: Counter,
    pub(super) stored_bytes: Counter,
}

impl UploadMetrics {
    pub(crate) fn register(metrics: &Metrics) -> Self {
        let received = "Bytes of the files that were stored with this server as the primary";
        let stored = "Bytes that those files take in one replica, after compression";
        Self {
            received_bytes: metrics.add("upload_received_bytes", received, Counter::default()),
            stored_bytes: metrics.add("upload_stored_bytes", stored, Counter::default()),
        }
    }
}
