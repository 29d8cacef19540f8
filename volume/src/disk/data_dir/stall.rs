//! When a directory whose disk has stalled is taken out of service.
//!
//! It then *hangs*: its replicas count as failed, so the masters replace them like a dead server's. Unlike a
//! failure, that ends by itself when the disk responds.

use std::{sync::atomic::Ordering, time::Duration};

use dulse_protocol::{disk_progress::DiskProgress, heartbeat::DiskState};

use super::DataDir;

/// No overload explains a longer wait, so the disk then hangs whatever the masters say.
const OVERLOAD_LIMIT: Duration = Duration::from_secs(10);

/// How a directory's disk responds.
pub(crate) struct Liveness<'a>(&'a DataDir);

impl DataDir {
    pub(crate) fn liveness(&self) -> Liveness<'_> {
        Liveness(self)
    }
}

impl<'a> Liveness<'a> {
    pub(crate) fn progress(&self) -> &'a DiskProgress {
        &self.0.progress
    }

    /// A directory that has failed is reported as that.
    pub(crate) fn is_stalled(&self) -> bool {
        self.0.progress.is_stalled() && self.0.failure().is_none()
    }

    pub(crate) fn hangs(&self) -> bool {
        self.is_stalled()
            && (self.0.is_avoided.load(Ordering::Relaxed)
                || self.0.progress.waited() >= OVERLOAD_LIMIT)
    }

    /// Whether new files may be created in it.
    pub(crate) fn is_in_service(&self) -> bool {
        self.0.failure().is_none() && !self.hangs()
    }

    /// Records the masters' decision. Returns whether that took it out of service.
    pub(crate) fn avoid_if_stalled(&self, is_avoided: bool) -> bool {
        let hung = self.hangs();
        self.0.is_avoided.store(is_avoided, Ordering::Relaxed);
        !hung && self.hangs()
    }

    pub(crate) fn disk_state(&self) -> DiskState {
        DiskState {
            device: self.0.device(),
            waited_ms: u64::try_from(self.0.progress.waited().as_millis()).unwrap_or(u64::MAX),
            is_stalled: self.is_stalled(),
            hangs: self.hangs(),
        }
    }
}
