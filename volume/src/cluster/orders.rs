//! Applies what a heartbeat's response says about single volumes.

use std::{collections::HashMap, sync::Arc};

use dulse_shared::{
    id::VolumeId,
    wire::{HeartbeatAnswer, marks::VolumeMark},
};
use parking_lot::Mutex;

use crate::{engine::marks::learn_mark, store::Store};

/// The marks from one master that have not been delivered to their replicas yet. They are kept
/// because, unlike other orders, a mark is sent only once.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingMarks(Arc<Mutex<HashMap<VolumeId, VolumeMark>>>);

impl PendingMarks {
    pub(super) fn add(&self, marks: Vec<VolumeMark>) {
        self.0.lock().extend(marks.into_iter().map(|mark| (mark.volume, mark)));
    }

    /// Passes each mark to its replica, which checks whether it is stale. The mark of a replica
    /// that is too busy stays pending.
    fn deliver(&self, store: &Store) {
        let marks: Vec<VolumeMark> = self.0.lock().values().copied().collect();
        for mark in marks {
            let volume = store.open_volume(mark.volume);
            let is_delivered = volume.is_none_or(|volume| learn_mark(&volume, mark).is_ok());
            let mut pending = self.0.lock();
            if is_delivered && pending.get(&mark.volume) == Some(&mark) {
                pending.remove(&mark.volume);
            }
        }
        self.0.lock().shrink_to_fit();
    }

    fn has(&self, volume: VolumeId) -> bool {
        self.0.lock().contains_key(&volume)
    }
}

pub(super) fn has_work(response: &HeartbeatAnswer, marks: &PendingMarks) -> bool {
    let HeartbeatAnswer { configs, deleted, refused, .. } = response;
    marks.0.lock().len() + configs.len() + deleted.len() + refused.len() > 0
}

/// Applies the marks, configurations, deletions and refusals of a heartbeat response. Blocks.
pub(super) fn apply(store: &Store, response: HeartbeatAnswer, marks: &PendingMarks) {
    let HeartbeatAnswer { cluster, mut configs, deleted, refused, .. } = response;
    marks.deliver(store);
    configs.retain(|config| !marks.has(config.id));
    for config in configs {
        let id = config.id;
        if let Err(error) = store.accept_config(cluster, config) {
            tracing::error!("cannot update the configuration of volume {id}: {error}");
        }
    }
    store.discard(cluster, &deleted);
    for refused in refused {
        store.foreign().refuse(refused.id, &refused.reason);
    }
}
