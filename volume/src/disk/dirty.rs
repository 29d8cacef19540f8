//! The volumes of a directory that are *dirty*: their reports may have changed since the last
//! heartbeat was built.

use std::{collections::BTreeSet, sync::Arc};

use dulse_shared::id::VolumeId;
use parking_lot::Mutex;

/// The set of a directory's dirty volumes. No other lock is taken while its own is held.
#[derive(Debug, Default)]
pub(crate) struct DirtyVolumes(Mutex<BTreeSet<VolumeId>>);

impl DirtyVolumes {
    pub(crate) fn flag_of(self: &Arc<Self>, volume: VolumeId) -> DirtyFlag {
        DirtyFlag { volume, set: self.clone() }
    }

    /// Empties the set. Read the volumes afterwards, so that a concurrent change is either seen or
    /// leaves its volume dirty.
    pub(crate) fn take(&self) -> BTreeSet<VolumeId> {
        std::mem::take(&mut self.0.lock())
    }
}

/// One volume's handle to its directory's [`DirtyVolumes`].
#[derive(Clone, Debug)]
pub(crate) struct DirtyFlag {
    volume: VolumeId,
    set: Arc<DirtyVolumes>,
}

impl DirtyFlag {
    /// Makes the volume dirty. Call it after the change.
    pub(crate) fn set(&self) {
        self.set.0.lock().insert(self.volume);
    }
}
