//! Watches the disk of every directory.

use dulse_shared::net::tasks::Tasks;

use super::Store;

/// Starts watching each disk for stalls and failures. A change triggers an immediate heartbeat.
pub(crate) fn watch_disks(store: &Store, tasks: &Tasks) {
    for dir in store.0.dirs.iter().filter(|dir| dir.failure().is_none()) {
        let changed = store.0.changed.clone();
        let dir = dir.clone();
        tasks.spawn_loop("disk probe", async move {
            dir.liveness().watch(|| changed.send_replace(())).await;
        });
    }
}

/// A message about a hung disk, if no other data directory is in service.
pub(crate) fn total_stall(store: &Store) -> Option<String> {
    let dirs = &store.0.dirs;
    if dirs.iter().any(|dir| dir.liveness().is_in_service()) {
        return None;
    }
    let hung = dirs.iter().find(|dir| dir.liveness().hangs())?;
    hung.liveness().progress().describe(hung.path())
}
