//! The metrics of erasure coding. They are computed for each scrape, because that looks at every volume.

use std::{collections::BTreeMap, fmt, sync::Arc};

use dulse_shared::{
    net::metrics::{Metrics, encode_family},
    wire::ShardState,
};
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, EncodeMetric},
    metrics::gauge::ConstGauge,
};

use super::coding_status;
use crate::cluster::Cluster;

pub(crate) fn register_metrics(metrics: &Metrics, cluster: Arc<Cluster>) {
    metrics.register(|registry| registry.register_collector(Box::new(CodingMetrics(cluster))));
}

struct CodingMetrics(Arc<Cluster>);

impl fmt::Debug for CodingMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CodingMetrics")
    }
}

impl Collector for CodingMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let status = coding_status(&self.0);
        let shards = status.volumes.iter().flat_map(|volume| &volume.shards);
        let degraded = shards.filter(|shard| shard.state != ShardState::Intact).count();
        let gauges = [
            (
                "erasure_coding_saved_bytes",
                "Space that erasure coding saves over replication",
                status.saved_bytes,
            ),
            (
                "erasure_shards_degraded",
                "Shards that are missing, unreachable or corrupt",
                degraded as i64,
            ),
        ];
        for (name, help, value) in gauges {
            let gauge = ConstGauge::new(value);
            gauge.encode(encoder.encode_descriptor(name, help, None, gauge.metric_type())?)?;
        }
        let mut by_code: BTreeMap<String, u64> = BTreeMap::new();
        for volume in &status.volumes {
            *by_code.entry(volume.code.to_string()).or_default() += 1;
        }
        encode_family(
            &mut encoder,
            "volumes_erasure_coded",
            "Erasure-coded volumes, by code",
            "code",
            by_code,
        )
    }
}
