//! The Prometheus metrics of the Raft log and of the catalog file.

use std::{fmt, sync::Arc};

use dulse_shared::net::metrics::Metrics;
use prometheus_client::{
    collector::Collector,
    encoding::DescriptorEncoder,
    metrics::{MetricType, counter::Counter},
};

use super::{node::Raft, status::Status};

#[derive(Clone, Default)]
pub(super) struct Counters {
    pub(super) repairs: Counter,
    pub(super) scrubs: Counter,
    pub(super) transfer_failures: Counter,
    pub(super) maintenance_failures: Counter,
}

impl Raft {
    pub fn register_metrics(&self, metrics: &Metrics) {
        let Counters { repairs, scrubs, transfer_failures, maintenance_failures } =
            self.counters.clone();
        metrics.register(|registry| {
            registry.register("catalog_repairs", "Catalog repairs from another master", repairs);
            registry.register("catalog_scrubs", "Catalog scrubs that found no damage", scrubs);
            let help = "Failed attempts to fetch the catalog";
            registry.register("catalog_transfer_failures", help, transfer_failures);
            let help = "Failed catalog flushes, scrubs and migrations";
            registry.register("catalog_maintenance_failures", help, maintenance_failures);
            registry.register_collector(Box::new(LogGauges(self.status.clone())));
        });
    }
}

struct LogGauges(Arc<Status>);

impl fmt::Debug for LogGauges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LogGauges")
    }
}

impl Collector for LogGauges {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let bounds = self.0.log_bounds();
        for (name, help, index) in [
            ("raft_purged_index", "Index of the last purged Raft log entry", bounds.purged),
            (
                "raft_snapshot_index",
                "Index of the last Raft log entry in the snapshot",
                bounds.snapshot,
            ),
            ("raft_last_index", "Index of the last Raft log entry", bounds.last),
        ] {
            encoder.encode_descriptor(name, help, None, MetricType::Gauge)?.encode_gauge(&index)?;
        }
        Ok(())
    }
}
