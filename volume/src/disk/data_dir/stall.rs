//! A directory's view of the [progress](dulse_shared::disk::progress) of its disk.
//!
//! A stall does not fail the directory. It is reported to the masters, which decide whether a
//! volume continues without that replica.

use dulse_shared::{
    disk::progress::{DiskProgress, DiskStatus},
    net::heartbeat::DiskState,
};

use super::DataDir;

/// A view of a data directory that tells whether its disk is working, stalled or hung.
pub(crate) struct DiskLiveness<'a>(pub(super) &'a DataDir);

impl DataDir {
    pub(crate) fn liveness(&self) -> DiskLiveness<'_> {
        DiskLiveness(self)
    }
}

impl<'a> DiskLiveness<'a> {
    pub(crate) fn progress(&self) -> &'a DiskProgress {
        &self.0.progress
    }

    /// Whether the disk is stalled or hung. A failed directory returns `Working`, because its
    /// failure is reported separately.
    pub(crate) fn status(&self) -> DiskStatus {
        if self.0.failure().is_some() { DiskStatus::Working } else { self.0.progress.status() }
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.status() >= DiskStatus::Stalled
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.0.failure().is_none() && self.0.progress.is_slow()
    }

    pub(crate) fn hangs(&self) -> bool {
        self.status() == DiskStatus::Hung
    }

    /// Whether new files may be created in the directory.
    pub(crate) fn is_in_service(&self) -> bool {
        self.0.failure().is_none() && !self.hangs()
    }

    pub(crate) fn disk_state(&self) -> DiskState {
        DiskState {
            is_slow: self.is_slow(),
            ..DiskState::new(self.0.space().pool_id(), self.status())
        }
    }
}
