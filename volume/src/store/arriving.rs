//! Counts the uploads in progress towards their volumes, whose sizes show them only when they end. An
//! upload counts with its announced length, or else with the bytes that have arrived.

use std::collections::BTreeMap;

use dulse_shared::id::VolumeId;
use parking_lot::Mutex;

use super::Store;
use crate::engine::space::will_be_full;

/// The size below which an upload is not counted. It spares small uploads the lock.
const MIN_COUNTED_BYTES: u64 = 32 << 10;

#[derive(Debug, Default)]
pub(crate) struct ArrivingBytes(Mutex<BTreeMap<VolumeId, u64>>);

/// Counts one upload towards its volume until it is dropped.
pub(crate) struct Arrival {
    store: Store,
    volume: VolumeId,
    bytes: u64,
}

impl Arrival {
    pub(crate) fn new(store: &Store, volume: VolumeId) -> Self {
        Self { store: store.clone(), volume, bytes: 0 }
    }

    /// Notes that the upload has at least `bytes` in all.
    pub(crate) fn grow_to(&mut self, bytes: u64) {
        if bytes >= self.bytes + MIN_COUNTED_BYTES {
            *self.store.0.arriving.0.lock().entry(self.volume).or_default() += bytes - self.bytes;
            self.bytes = bytes;
        }
    }
}

/// The bytes of the uploads in progress to `volume`.
pub(crate) fn bytes_for(store: &Store, volume: VolumeId) -> u64 {
    store.0.arriving.0.lock().get(&volume).copied().unwrap_or(0)
}

/// The volumes that the uploads in progress will fill.
pub(crate) fn filling_volumes(store: &Store) -> Vec<VolumeId> {
    let arriving = store.0.arriving.0.lock().clone();
    let fills = |(id, bytes): &(VolumeId, u64)| {
        store.volume(*id).is_some_and(|volume| will_be_full(&volume, *bytes))
    };
    arriving.into_iter().filter(fills).map(|(id, _)| id).collect()
}

impl Drop for Arrival {
    fn drop(&mut self) {
        if self.bytes == 0 {
            return;
        }
        let mut by_volume = self.store.0.arriving.0.lock();
        let bytes = by_volume.entry(self.volume).or_default();
        *bytes -= self.bytes;
        if *bytes == 0 {
            by_volume.remove(&self.volume);
        }
    }
}
