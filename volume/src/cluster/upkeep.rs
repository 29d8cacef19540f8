//! The disk work that precedes a heartbeat: measuring the directories, probing files and expiring
//! volumes. The periodic heartbeats to all masters are due at the same moment, and share one run.

use std::time::Duration;

use tokio::{sync::Mutex, time::Instant};

use super::disk_work::DiskWork;
use crate::store::Store;

/// How long after a run a periodic heartbeat needs no other. Well below the heartbeat interval.
const SHARED_FOR: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    work: DiskWork,
    /// When the last run began, and when the wait for it ended. The lock is held during a run.
    last_run: Mutex<Option<(Instant, Instant)>>,
}

impl Upkeep {
    /// Does the work, unless another heartbeat has done it since this call. If the heartbeat
    /// `is_periodic`, a run that has just ended counts too.
    pub(super) async fn run(&self, store: &Store, is_periodic: bool) {
        let called_at = Instant::now();
        let mut last_run = self.last_run.lock().await;
        let is_done = last_run.is_some_and(|(began, ended)| {
            began > called_at || (is_periodic && ended.elapsed() < SHARED_FOR)
        });
        if is_done {
            return;
        }
        let began = Instant::now();
        let work = |store: &Store| {
            store.measure();
            store.expire_volumes();
        };
        self.work.run(store, work).await;
        *last_run = Some((began, Instant::now()));
    }
}
