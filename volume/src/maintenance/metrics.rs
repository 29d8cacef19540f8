//! The metrics of scrubs and vacuums.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicU64},
    },
    time::Duration,
};

use dulse_shared::net::metrics::{LATENCY_BUCKETS, Metrics};
use parking_lot::Mutex;
use prometheus_client::metrics::{counter::Counter, gauge::Gauge, histogram::Histogram};

/// Counters and gauges of scrubs.
#[derive(Clone, Debug)]
pub(super) struct ScrubMetrics {
    /// The bytes that scrubs have read.
    pub(super) bytes: Counter<u64, AtomicU64>,
    /// The corrupt records that scrubs have found. A record counts each time that it is found.
    pub(super) corrupt: Counter<u64, AtomicU64>,
    last_complete_secs: Gauge<i64, AtomicI64>,
    /// For each directory, when its least recently scrubbed volume was scrubbed, in seconds since
    /// 1970.
    oldest_secs: Arc<Mutex<BTreeMap<PathBuf, u64>>>,
}

impl ScrubMetrics {
    pub(super) fn register(metrics: &Metrics) -> Self {
        let last = "When the least recently scrubbed volume was scrubbed; a new volume counts \
                    from its arrival";
        let add = |name, help| metrics.add(name, help, Counter::default());
        Self {
            bytes: add("scrub_bytes", "Bytes of volume files read by scrubs"),
            corrupt: add("scrub_corrupt", "Corrupt needles, counted again at each scrub"),
            last_complete_secs: metrics.add(
                "scrub_last_complete_timestamp_seconds",
                last,
                Gauge::default(),
            ),
            oldest_secs: Arc::default(),
        }
    }

    /// Records when the least recently scrubbed volume of `dir` was scrubbed, and updates the
    /// gauge.
    pub(super) fn note_oldest(&self, dir: &Path, secs: u64) {
        let mut oldest = self.oldest_secs.lock();
        oldest.insert(dir.to_owned(), secs);
        let all = oldest.values().min().copied().unwrap_or(0);
        self.last_complete_secs.set(i64::try_from(all).unwrap_or(i64::MAX));
    }
}

#[derive(Clone, Debug)]
pub(super) struct VacuumMetrics {
    pub(super) failures: Counter<u64, AtomicU64>,
    reclaimed_bytes: Counter<u64, AtomicU64>,
    stopped_seconds: Histogram,
}

impl VacuumMetrics {
    pub(super) fn register(metrics: &Metrics) -> Self {
        let add = |name, help| metrics.add(name, help, Counter::default());
        let stopped = "Write pause at the end of a vacuum";
        let histogram = Histogram::new(LATENCY_BUCKETS);
        Self {
            failures: add("vacuum_failures", "Failed vacuums"),
            reclaimed_bytes: add("vacuum_reclaimed_bytes", "Bytes reclaimed by vacuums"),
            stopped_seconds: metrics.add("vacuum_writes_stopped_seconds", stopped, histogram),
        }
    }

    /// Records a successful vacuum.
    pub(super) fn note(&self, reclaimed_bytes: u64, writes_stopped: Duration) {
        self.reclaimed_bytes.inc_by(reclaimed_bytes);
        self.stopped_seconds.observe(writes_stopped.as_secs_f64());
    }
}
