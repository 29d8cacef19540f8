//! Keeps one delivery task for each active target on the holder of the GC lease.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use dulse_s3_store::{
    data::storage::Storage,
    error::Result,
    metadata::{
        events::{listeners::Expiry, targets},
        keys::{self, Table},
        outdated,
    },
};
use dulse_shared::net::tasks::Tasks;
use tokio::sync::{OnceCell, oneshot};

use super::{delivery::Delivery, metrics::EventMetrics};
use crate::workers::replication::replicator::Replicator;

/// How soon a new or resumed target gets its events.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Dropping it ends its tasks.
#[derive(Default)]
pub(crate) struct Supervisor {
    /// By the target's row and generation. A task ends with its channel.
    running: BTreeMap<(String, u64), oneshot::Sender<()>>,
    listeners: Expiry,
}

impl Supervisor {
    pub(crate) async fn reconcile(
        &mut self,
        storage: &Arc<Storage>,
        metrics: &EventMetrics,
        tasks: &Tasks,
    ) -> Result<()> {
        let store = &storage.store;
        // After an error the listeners get their full time again.
        let mut listeners = std::mem::take(&mut self.listeners);
        if store.walk(Table::Targets.prefix()).page_size(1).peek().await?.is_none() {
            self.running.clear();
            return Ok(());
        }
        listeners.remove_abandoned(store).await?;
        self.listeners = listeners;

        let mut active = targets::all(store).await?;
        active.retain(|target| target.value.paused_by.is_none());
        self.running.retain(|(key, generation), task| {
            !task.is_closed()
                && active.iter().any(|it| it.key == *key && it.value.generation == *generation)
        });
        if !active.is_empty() && outdated::marker(store.catalog()).await?.is_some() {
            self.running.clear();
            return targets::pause_outdated(store).await;
        }
        for target in active {
            let (name, id) =
                (keys::name_of(&target.key), (target.key.clone(), target.value.generation));
            if self.running.contains_key(&id) {
                continue;
            }
            let delivery = Delivery {
                storage: storage.clone(),
                name: name.to_owned(),
                cluster: store.cluster_name().await,
                counters: metrics.counters_of(name, target.value.link.is_some()),
                replicator: Replicator::new(storage, name, &target.value),
                target: target.value,
                transport: OnceCell::new(),
            };
            self.running.insert(id, spawn(delivery, tasks));
        }
        Ok(())
    }
}

fn spawn(delivery: Delivery, tasks: &Tasks) -> oneshot::Sender<()> {
    let (handle, dropped) = oneshot::channel();
    tasks.spawn_contained(async move {
        tokio::select! {
            _ = dropped => {}
            () = delivery.run() => {}
        }
    });
    handle
}
