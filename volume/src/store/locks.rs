//! A lock for each volume id, whether or not the volume exists. A disk that hangs thus holds up only its own volumes.

use std::collections::HashSet;

use dulse_shared::id::VolumeId;
use parking_lot::{Condvar, Mutex};

#[derive(Debug, Default)]
pub(super) struct VolumeLocks {
    held: Mutex<HashSet<VolumeId>>,
    released: Condvar,
}

#[must_use]
pub(super) struct VolumeGuard<'a> {
    locks: &'a VolumeLocks,
    id: VolumeId,
}

impl VolumeLocks {
    pub(super) fn lock(&self, id: VolumeId) -> VolumeGuard<'_> {
        let mut held = self.held.lock();
        while !held.insert(id) {
            self.released.wait(&mut held);
        }
        VolumeGuard { locks: self, id }
    }
}

impl Drop for VolumeGuard<'_> {
    fn drop(&mut self) {
        self.locks.held.lock().remove(&self.id);
        self.locks.released.notify_all();
    }
}
