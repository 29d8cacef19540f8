//! The feature level that this server enforces. It is stored in every data directory and never
//! decreases.
//!
//! Three other values are stored with it. The cluster's coding default never goes from on to off, so
//! masters that have lost it cannot erase it before `dulse cluster recover` has read it. The
//! masters' timeline only increases. Their protections hold after a restart until one of them responds.

use std::sync::{
    Arc,
    atomic::{AtomicU32, Ordering},
};

use dulse_shared::{
    net::access::Protections,
    wire::{FeatureLevel, Timeline},
};
use parking_lot::Mutex;

use crate::disk::{DataDir, DataDirError};

/// The highest feature level that a master has reported to this server, with the coding default and
/// the timeline.
#[derive(Debug)]
pub(crate) struct StoredLevel {
    dirs: Vec<Arc<DataDir>>,
    level: AtomicU32,
    codes_by_default: Mutex<Option<bool>>,
    timeline: Mutex<Timeline>,
    protections: Mutex<Protections>,
}

impl StoredLevel {
    pub(super) fn of(dirs: &[Arc<DataDir>]) -> Self {
        let stored = dirs.iter().map(|dir| dir.identity().version);
        let level = stored.fold(FeatureLevel::INITIAL.0, u32::max).into();
        let codes_by_default =
            dirs.iter().filter_map(|dir| dir.identity_file().codes_by_default).max().into();
        let timeline =
            dirs.iter().map(|dir| dir.identity_file().timeline).max().unwrap_or_default().into();
        let protections = dirs.iter().map(|dir| dir.identity_file().protections);
        let protections =
            protections.fold(Protections::default(), Protections::combined_with).into();
        Self { dirs: dirs.to_vec(), level, codes_by_default, timeline, protections }
    }

    /// The directories to write to. Stalled ones are skipped as long as another works, and the next
    /// start brings them up to date.
    fn responding(&self) -> impl Iterator<Item = &Arc<DataDir>> {
        let has_working =
            self.dirs.iter().any(|dir| dir.failure().is_none() && !dir.liveness().is_stalled());
        self.dirs.iter().filter(move |dir| !(has_working && dir.liveness().is_stalled()))
    }

    pub(crate) fn active(&self) -> FeatureLevel {
        FeatureLevel(self.level.load(Ordering::SeqCst))
    }

    /// The cluster's coding default, if a master has reported it.
    pub(crate) fn codes_by_default(&self) -> Option<bool> {
        *self.codes_by_default.lock()
    }

    /// Stores the cluster's coding default, and returns the directories' errors. Blocks on the
    /// disks. A failure is not retried until the next start.
    pub(crate) fn store_coding_default(&self, codes_by_default: bool) -> Vec<DataDirError> {
        let stored = self.responding().map(|dir| dir.store_coding_default(codes_by_default));
        let errors = stored.filter_map(Result::err).collect();
        let mut known = self.codes_by_default.lock();
        *known = known.max(Some(codes_by_default));
        errors
    }

    pub(crate) fn timeline(&self) -> Timeline {
        *self.timeline.lock()
    }

    /// Stores the masters' timeline, and returns the directories' errors. Blocks on the disks. The
    /// timeline takes effect once one directory has it, since a start takes the highest.
    pub(crate) fn store_timeline(&self, timeline: Timeline) -> Vec<DataDirError> {
        let errors =
            self.responding().filter_map(|dir| dir.store_timeline(timeline).err()).collect();
        let stored =
            self.dirs.iter().map(|dir| dir.identity_file().timeline).max().unwrap_or_default();
        let mut known = self.timeline.lock();
        *known = stored.max(*known);
        errors
    }

    pub(crate) fn protections(&self) -> Protections {
        *self.protections.lock()
    }

    /// Stores the protections that all masters have, and returns the directories' errors. Blocks on the
    /// disks. A failure is not retried until the next start.
    pub(crate) fn store_protections(&self, protections: Protections) -> Vec<DataDirError> {
        let stored = self.responding().map(|dir| dir.store_protections(protections));
        let errors = stored.filter_map(Result::err).collect();
        *self.protections.lock() = protections;
        errors
    }

    /// Stores `level` and enforces it, even where storing fails. Blocks on the disks.
    pub(crate) fn raise(&self, level: FeatureLevel) -> Vec<DataDirError> {
        let errors = self.responding().filter_map(|dir| dir.raise_level(level).err()).collect();
        self.level.fetch_max(level.0, Ordering::SeqCst);
        errors
    }
}
