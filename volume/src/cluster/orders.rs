//! Applies what a heartbeat's response says about single volumes.

use std::collections::HashSet;

use dulse_protocol::marks::VolumeMark;
use dulse_shared::{id::VolumeId, wire::HeartbeatAnswer};
use tokio::sync::oneshot;

use super::disk_work::DiskWork;
use crate::{engine::marks::learn_mark, store::Store};

/// Applies the marks, configurations, deletions and refusals. Returns whether every replica has its mark.
pub(super) async fn apply(
    work: &DiskWork,
    store: &Store,
    response: HeartbeatAnswer,
    marks: Vec<VolumeMark>,
) -> bool {
    let HeartbeatAnswer { cluster, configs, deleted, surplus, refused, .. } = response;
    let has_work = marks.len() + configs.len() + deleted.len() + surplus.len() + refused.len() > 0;
    let (report_tested, mut tested) = oneshot::channel();
    let apply = move |store: &Store| {
        let untested = test_replicas(store, marks);
        for config in configs.into_iter().filter(|config| !untested.contains(&config.id)) {
            let id = config.id;
            if let Err(error) = store.accept_config(cluster, config) {
                tracing::error!("cannot update the configuration of volume {id}: {error}");
            }
        }
        store.discard(cluster, &deleted);
        store.discard_surplus(cluster, &surplus);
        for refused in refused {
            store.foreign().refuse(refused.id, &refused.reason);
        }
        // The heartbeat may have stopped waiting.
        let _ = report_tested.send(untested.is_empty());
    };
    !has_work || (work.run(store, apply).await && tested.try_recv() == Ok(true))
}

/// Returns the volumes that were too busy.
fn test_replicas(store: &Store, marks: Vec<VolumeMark>) -> HashSet<VolumeId> {
    let is_busy = |mark: &VolumeMark| {
        store.open_volume(mark.volume).is_some_and(|volume| learn_mark(&volume, *mark).is_err())
    };
    marks.into_iter().filter(is_busy).map(|mark| mark.volume).collect()
}
