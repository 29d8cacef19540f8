//! Watches the progress of every directory's disk.

use dulse_shared::net::tasks::Tasks;

use super::Store;

/// Starts watching each disk for stalls. A change of a disk's status triggers an immediate
/// heartbeat.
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

/// A message about a hung disk, if no other data directory is in service.
pub(crate) fn total_stall(store: &Store) -> Option<String> {
    let dirs = &store.0.dirs;
    if dirs.iter().any(|dir| dir.liveness().is_in_service()) {
        return None;
    }
    let hung = dirs.iter().find(|dir| dir.liveness().hangs())?;
    hung.liveness().progress().describe(hung.path())
}
