//! The metrics of erasure coding. They are computed for each scrape, because that looks at every volume.

use std::{collections::BTreeMap, fmt, sync::Arc};

use dulse_shared::{
    net::metrics::{Metrics, encode_family, encode_gauge},
    wire::ShardState,
};
use prometheus_client::encoding::DescriptorEncoder;

use super::coding_status;
use crate::cluster::Cluster;

pub(crate) fn register_metrics(metrics: &Metrics, cluster: Arc<Cluster>) {
    metrics.compute(move |encoder| encode(encoder, &cluster));
}

fn encode(encoder: &mut DescriptorEncoder, cluster: &Cluster) -> fmt::Result {
    let status = coding_status(cluster);
    let help = "Space that erasure coding saves over replication; negative if it takes more";
    encode_gauge(encoder, "erasure_coding_saved_bytes", help, status.saved_bytes)?;
    let shards = status.volumes.iter().flat_map(|volume| &volume.shards);
    let degraded = shards.filter(|shard| shard.state != ShardState::Intact).count();
    let help = "Shards that are missing, unreachable or corrupt";
    encode_gauge(encoder, "erasure_shards_degraded", help, degraded)?;
    let mut by_code: BTreeMap<String, u64> = BTreeMap::new();
    for volume in &status.volumes {
        *by_code.entry(volume.code.to_string()).or_default() += 1;
    }
    let help = "Erasure-coded volumes, including those being converted, by `code`";
    encode_family(encoder, "volumes_erasure_coded", help, "code", by_code)
}
