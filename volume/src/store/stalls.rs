//! Watches the progress of every directory's disk.

use dulse_protocol::disk_progress::describe_stall;
use dulse_shared::net::tasks::Tasks;

use super::Store;

impl Store {
    /// The masters hear at once when a stall begins or ends.
    pub(crate) fn watch_disks(&self, tasks: &Tasks) {
        for dir in self.0.dirs.iter().filter(|dir| dir.failure().is_none()) {
            let changed = self.0.changed.clone();
            let report = move || changed.send_replace(());
            tasks.spawn_loop(
                "disk progress",
                dir.progress().clone().watch(dir.path().into(), report),
            );
        }
    }

    /// Follows a master's decision on the stalled disks.
    pub(crate) fn avoid_stalled_disks(&self, are_avoided: bool) {
        for dir in &self.0.dirs {
            if dir.avoid_if_stalled(are_avoided) {
                self.0.changed.send_replace(());
            }
        }
    }

    /// Names a stalled disk, unless another one works.
    pub(crate) fn total_stall(&self) -> Option<String> {
        let stalled = self.0.dirs.iter().find(|dir| dir.is_stalled())?;
        let is_total = self.0.dirs.iter().all(|dir| dir.is_stalled() || dir.failure().is_some());
        is_total.then(|| describe_stall(stalled.path()))
    }
}
