//! Takes a cluster back to earlier rows, and restarts its gateway.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_catalog::{Catalog, CommitOutcome};
use dulse_s3_gateway::{
    api::GatewayPort,
    gateway::{Gateway, GatewayConfig},
    workers::backup,
};
use dulse_s3_store::metadata::access::access_keys::Keys;
use dulse_shared::wire::{Commit, Row};

use crate::{
    gateway_tests::memory_gateway::{MemoryGateway, caller},
    hook::ADMIN_API,
};

pub(super) type Rows = BTreeMap<Arc<str>, Row>;

pub(super) const ROOT_SECRET: &str = "secret";
/// Longer than a gateway caches an identity.
const CACHE_LIFETIME: Duration = Duration::from_secs(6);

pub(super) fn root_keys(name: &str) -> Keys {
    Keys { access_key: name.to_owned(), secret_key: ROOT_SECRET.to_owned() }
}

pub(super) fn outlast_caches(cluster: &MemoryGateway) {
    cluster.clock.advance(CACHE_LIFETIME);
}

/// Undoes every change to the rows that a backup holds.
pub(super) async fn revert(cluster: &MemoryGateway, earlier: &Rows) {
    let present = cluster.catalog.snapshot();
    if present == *earlier {
        return;
    }
    let mut removal = Commit::default();
    let mut insertion = Commit::default();
    let differs =
        |key: &str| present.get(key) != earlier.get(key) && backup::restore_phase(key).is_some();
    // A commit adds to a counter, so the row has to go first.
    removal
        .rows
        .extend(present.keys().filter(|key| differs(key)).map(|key| (key.to_string(), None)));
    let changed = earlier.iter().filter(|(key, _)| differs(key));
    insertion.rows.extend(changed.map(|(key, row)| (key.to_string(), Some(row.value.clone()))));
    for commit in [removal, insertion] {
        assert_eq!(cluster.catalog.commit(&commit).await.unwrap(), CommitOutcome::Committed);
    }
    outlast_caches(cluster);
}

/// Replaces all rows with those that a restore takes from a backup. The gateway then needs a restart.
pub(super) async fn restore(cluster: &MemoryGateway, saved: &Rows) {
    let mut removal = Commit::default();
    let mut insertion = Commit::default();
    removal.rows.extend(cluster.catalog.snapshot().keys().map(|key| (key.to_string(), None)));
    let now_ms = cluster.clock.wall_ns() / 1_000_000;
    let kept = saved.iter().filter(|(key, _)| backup::restore_phase(key).is_some());
    insertion.rows.extend(kept.map(|(key, row)| {
        (key.to_string(), backup::restored_value(key, row.value.clone(), now_ms).unwrap())
    }));
    for commit in [removal, insertion] {
        assert_eq!(cluster.catalog.commit(&commit).await.unwrap(), CommitOutcome::Committed);
    }
}

pub(super) fn restart(cluster: &mut MemoryGateway, root_key: &str) {
    let servers = cluster.servers.clone();
    let mut config = GatewayConfig::new(cluster.catalog.clone(), servers.clone(), servers);
    (config.keys, config.clock) = (Some(root_keys(root_key)), cluster.clock.clone());
    cluster.gateway = Gateway::open(config);
    cluster.port = GatewayPort::new(cluster.gateway.clone(), &ADMIN_API, Default::default());
    cluster.root = caller(root_key, ROOT_SECRET, None);
}
