//! The metrics of a gateway's background work.

use dulse_shared::{net::metrics::Metrics, wire::S3Status};
use prometheus_client::metrics::{counter::Counter, family::Family, gauge::Gauge};

pub(crate) struct WorkerMetrics {
    errors: Family<[(&'static str, &'static str); 1], Counter>,
    backlog: Gauge,
    backlog_age: Gauge,
    quarantined_needles: Gauge,
    quarantined_bytes: Gauge,
}

impl WorkerMetrics {
    pub(crate) fn register(
        metrics: &Metrics,
        deleted_needles: Counter,
        lifecycle_rows: Counter,
    ) -> Self {
        metrics.add(
            "s3_lifecycle_examined_rows",
            "Objects, versions and uploads that this gateway tested against lifecycle rules",
            lifecycle_rows,
        );
        metrics.add(
            "s3_gc_deleted_needles",
            "Needles that this gateway's garbage collector deleted",
            deleted_needles,
        );
        let gauge = |name, help| metrics.add(name, help, Gauge::default());
        Self {
            errors: metrics.add(
                "s3_worker_errors",
                "Failed passes of background work, by `worker`",
                Family::default(),
            ),
            backlog: gauge("s3_gc_backlog", "Garbage entries that are due and not yet deleted"),
            backlog_age: gauge(
                "s3_gc_backlog_age_seconds",
                "How long the oldest garbage entry has been due",
            ),
            quarantined_needles: gauge("s3_quarantined_needles", "Needles in quarantine"),
            quarantined_bytes: gauge(
                "s3_quarantined_bytes",
                "Total size of the needles in quarantine",
            ),
        }
    }

    pub(crate) fn errors_of(&self, worker: &'static str) -> Counter {
        self.errors.get_or_create(&[("worker", worker)]).clone()
    }

    pub(crate) fn show(&self, status: &S3Status) {
        self.backlog.set(status.gc_backlog.cast_signed());
        self.backlog_age.set(status.gc_backlog_age_secs.cast_signed());
        self.quarantined_needles.set(status.quarantined_needles.cast_signed());
        self.quarantined_bytes.set(status.quarantined_bytes.cast_signed());
    }
}
