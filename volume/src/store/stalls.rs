//! Watches the progress of every directory's disk.

use dulse_protocol::disk_progress::describe_stall;
use dulse_shared::net::tasks::Tasks;

use super::Store;

/// The masters hear at once when a stall begins or ends.
pub(crate) fn watch_disks(store: &Store, tasks: &Tasks) {
    for dir in store.0.dirs.iter().filter(|dir| dir.failure().is_none()) {
        let changed = store.0.changed.clone();
        let report = move || changed.send_replace(());
        tasks.spawn_loop(
            "disk progress",
            dir.liveness().progress().clone().watch(dir.path().into(), report),
        );
    }
}

/// Follows a master's decision on the stalled disks.
pub(crate) fn avoid_stalled_disks(store: &Store, are_avoided: bool) {
    for dir in &store.0.dirs {
        if dir.liveness().avoid_if_stalled(are_avoided) {
            store.0.changed.send_replace(());
        }
    }
}

/// Names a stalled disk, unless another one works.
pub(crate) fn total_stall(store: &Store) -> Option<String> {
    let stalled = store.0.dirs.iter().find(|dir| dir.liveness().is_stalled())?;
    let is_total =
        store.0.dirs.iter().all(|dir| dir.liveness().is_stalled() || dir.failure().is_some());
    is_total.then(|| describe_stall(stalled.path()))
}
