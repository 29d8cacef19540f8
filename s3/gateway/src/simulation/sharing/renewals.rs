//! What a gateway commits while it has no work, and the rule for the commits that are not anchored.

use std::sync::Arc;

use dulse_catalog::{Catalog, Commit, MemoryCatalog, lineage::is_renewal};
use dulse_s3_store::{
    data::storage::Storage,
    error::Result,
    metadata::{
        background::lease::{self, renewal},
        events::target_leases::{SendAbility, TargetLeases},
        keys::Table,
    },
};
use dulse_shared::clock::BootTime;
use serde_json::Value;

use crate::{simulation::scheduler::finish, workers::master_keys::KeyWatcher};

/// The workers of one gateway that keep its registration, its leases and trusted time.
pub(in crate::simulation) struct IdleWorkers {
    storage: Arc<Storage>,
    keys: KeyWatcher,
    targets: TargetLeases,
    started_at: BootTime,
    polled_at: BootTime,
}

impl IdleWorkers {
    pub(in crate::simulation) fn new(storage: Arc<Storage>) -> Self {
        let now = storage.store.clock.boot();
        Self {
            keys: KeyWatcher::new(storage.clone(), false),
            targets: TargetLeases::new(storage.fids.gateway.clone()),
            storage,
            started_at: now,
            polled_at: now,
        }
    }

    /// Runs each worker once, in a cluster with one event target. Returns whether the gateway holds
    /// the GC lease.
    pub(in crate::simulation) async fn poll(&mut self) -> Result<bool> {
        let Storage { store, fids, .. } = &*self.storage;
        let polled_at = std::mem::replace(&mut self.polled_at, store.clock.boot());
        if renewal::is_due(&store.clock, polled_at) {
            lease::renew(store, &fids.gateway).await?;
        }
        store.synchronize().await?;
        let uptime = store.clock.since(self.started_at);
        let has_lease = lease::acquire(store, &fids.gateway, uptime).await?;
        self.keys.poll().await?;
        let targets = [("hook".to_owned(), SendAbility::Able)].into();
        self.targets.refresh(store, &targets, has_lease).await?;
        Ok(has_lease)
    }

    pub(super) async fn stop(self) -> Result<()> {
        self.keys.deregister().await
    }
}

/// Whether `commit` is marked as a renewal, although applying it to `catalog` would do more than
/// write registrations and trusted time, and extend leases for their holders.
pub(in crate::simulation) fn is_false_renewal(catalog: &MemoryCatalog, commit: &Commit) -> bool {
    let is_harmless = |(key, value): &(String, Option<Arc<str>>)| {
        let Some(value) = value else { return false };
        if !Table::Lease.contains(key) {
            return Table::Gateways.contains(key) || Table::Clock.contains(key);
        }
        let stored = finish(catalog.get(std::slice::from_ref(key))).unwrap().pop().flatten();
        stored.is_some_and(|row| holder_of(&row.value) == holder_of(value))
    };
    is_renewal(commit) && !commit.rows.iter().all(is_harmless)
}

fn holder_of(lease: &str) -> Value {
    let json = lease.trim_start_matches(|first: char| first != '[' && first != '{');
    let lease: Value = serde_json::from_str(json).unwrap();
    lease.get("holder").or(lease.get(0)).unwrap().clone()
}
