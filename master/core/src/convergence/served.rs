//! The layouts in which uploads are expected to work.

use std::time::Duration;

use dulse_shared::{
    id::{Collection, Ttl},
    wire::S3Status,
};

use crate::{cluster::Cluster, volume_layout::LayoutKey};

/// How long a layout counts as in use after an assignment was requested in it.
const IN_USE_FOR: Duration = Duration::from_secs(600);

/// A layout in which uploads are expected to work.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ServedLayout {
    pub(crate) key: LayoutKey,
    pub(crate) is_in_use: bool,
}

/// Returns the layouts in which uploads must work: the default one, S3's if there is a gateway, and
/// those in use. Do not call it inside [`Cluster::read`].
pub(crate) fn served_layouts(cluster: &Cluster) -> Vec<ServedLayout> {
    let s3_only = cluster.convergence.settings().s3_only;
    let layouts = cluster.layouts();
    let now = cluster.clock.boot();
    let has_gateway = s3_only || cluster.log.catalog_row(S3Status::KEY).is_some();
    let defaults =
        [(!s3_only).then(Collection::default), "s3".parse().ok().filter(|_| has_gateway)];
    let defaults = defaults.into_iter().flatten().map(|collection| LayoutKey {
        placement: cluster.placement_of(&collection),
        collection,
        ttl: Ttl::NONE,
        disk: layouts.default_disk.clone(),
    });

    let mut requested_at = cluster.convergence.requested_at.lock();
    requested_at.retain(|key, at| now.since(*at) < IN_USE_FOR && layouts.layouts.contains_key(key));
    let mut keys: Vec<LayoutKey> = requested_at.keys().cloned().chain(defaults).collect();
    keys.sort_unstable();
    keys.dedup();
    keys.into_iter()
        .map(|key| ServedLayout { is_in_use: requested_at.contains_key(&key), key })
        .collect()
}
