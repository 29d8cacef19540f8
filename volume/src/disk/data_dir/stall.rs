//! When a directory whose disk has stalled is taken out of service.
//!
//! It then *hangs*: its replicas count as failed, so the masters replace them like a dead server's. Unlike a
//! failure, that ends by itself when the disk responds.

use std::{sync::atomic::Ordering, time::Duration};

use dulse_protocol::{disk_progress::DiskProgress, heartbeat::DiskState};

use super::DataDir;

/// No overload explains a longer wait, so the disk then hangs whatever the masters say.
const OVERLOAD_LIMIT: Duration = Duration::from_secs(10);

impl DataDir {
    pub(crate) fn progress(&self) -> &DiskProgress {
        &self.progress
    }

    /// A directory that has failed is reported as that.
    pub(crate) fn is_stalled(&self) -> bool {
        self.progress.is_stalled() && self.failure().is_none()
    }

    pub(crate) fn hangs(&self) -> bool {
        self.is_stalled()
            && (self.is_avoided.load(Ordering::Relaxed) || self.progress.waited() >= OVERLOAD_LIMIT)
    }

    /// Whether new files may be created in it.
    pub(crate) fn is_in_service(&self) -> bool {
        self.failure().is_none() && !self.hangs()
    }

    /// Records the masters' decision. Returns whether that took it out of service.
    pub(crate) fn avoid_if_stalled(&self, is_avoided: bool) -> bool {
        let hung = self.hangs();
        self.is_avoided.store(is_avoided, Ordering::Relaxed);
        !hung && self.hangs()
    }

    pub(crate) fn disk_state(&self) -> DiskState {
        DiskState {
            device: self.device(),
            waited_ms: u64::try_from(self.progress.waited().as_millis()).unwrap_or(u64::MAX),
            is_stalled: self.is_stalled(),
            hangs: self.hangs(),
        }
    }
}
