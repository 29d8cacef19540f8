//! Counts the announced bytes of the uploads in progress towards their volumes, whose sizes show them
//! only when they end.

use std::collections::BTreeMap;

use dulse_shared::id::VolumeId;
use parking_lot::Mutex;

use super::Store;
use crate::engine::space::will_be_full;

/// The size below which an upload is not counted. It spares small uploads the lock.
const MIN_COUNTED_BYTES: u64 = 32 << 10;

#[derive(Debug, Default)]
pub(crate) struct ArrivingBytes(Mutex<BTreeMap<VolumeId, u64>>);

/// Counts one upload until it is dropped.
pub(crate) struct Arrival<'a> {
    arriving: &'a ArrivingBytes,
    volume: VolumeId,
    bytes: u64,
}

impl ArrivingBytes {
    pub(crate) fn count(&self, volume: VolumeId, bytes: u64) -> Option<Arrival<'_>> {
        if bytes < MIN_COUNTED_BYTES {
            return None;
        }
        *self.0.lock().entry(volume).or_default() += bytes;
        Some(Arrival { arriving: self, volume, bytes })
    }

    pub(crate) fn of(&self, volume: VolumeId) -> u64 {
        self.0.lock().get(&volume).copied().unwrap_or(0)
    }
}

impl Store {
    pub(crate) fn arriving(&self) -> &ArrivingBytes {
        &self.0.arriving
    }

    /// The volumes that the uploads in progress will fill.
    pub(crate) fn filling_volumes(&self) -> Vec<VolumeId> {
        let arriving = self.0.arriving.0.lock().clone();
        let fills = |(id, bytes): &(VolumeId, u64)| {
            self.volume(*id).is_some_and(|volume| will_be_full(&volume, *bytes))
        };
        arriving.into_iter().filter(fills).map(|(id, _)| id).collect()
    }
}

impl Drop for Arrival<'_> {
    fn drop(&mut self) {
        let mut by_volume = self.arriving.0.lock();
        let bytes = by_volume.entry(self.volume).or_default();
        *bytes -= self.bytes;
        if *bytes == 0 {
            by_volume.remove(&self.volume);
        }
    }
}
