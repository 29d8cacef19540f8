//! The feature level that this server enforces. It is stored in every data directory and never decreases.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU32, Ordering},
};

use dulse_shared::wire::FeatureLevel;

use crate::disk::{DataDir, DataDirError};

/// The highest level that a master has reported to this server.
#[derive(Debug)]
pub(crate) struct StoredLevel {
    dirs: Vec<Arc<DataDir>>,
    level: AtomicU32,
    is_confirmed: AtomicBool,
}

impl StoredLevel {
    pub(super) fn of(dirs: &[Arc<DataDir>]) -> Self {
        let stored = dirs.iter().map(|dir| dir.identity().version);
        let level = stored.fold(FeatureLevel::INITIAL.0, u32::max).into();
        Self { dirs: dirs.to_vec(), level, is_confirmed: false.into() }
    }

    pub(crate) fn active(&self) -> FeatureLevel {
        FeatureLevel(self.level.load(Ordering::SeqCst))
    }

    /// Whether a leader has reported the level since the start. Until then the cluster's may be higher.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(Ordering::SeqCst)
    }

    pub(crate) fn confirm(&self) {
        self.is_confirmed.store(true, Ordering::SeqCst);
    }

    /// Stores `level` and enforces it, even where storing fails. Blocks on the disks.
    pub(crate) fn raise(&self, level: FeatureLevel) -> Vec<DataDirError> {
        let errors = self.dirs.iter().filter_map(|dir| dir.raise_level(level).err()).collect();
        self.level.fetch_max(level.0, Ordering::SeqCst);
        errors
    }
}
