//! Volumes that the masters have not agreed on: they came from another program, or lost their sidecar.
//!
//! They are open like all others, so that the masters' word is all that is missing; until then nobody
//! reads or writes them.

use std::collections::BTreeMap;

use dulse_shared::{id::VolumeId, wire::ForeignVolume};
use parking_lot::Mutex;

use crate::engine::volume::Volume;

#[derive(Clone, Debug)]
pub struct Foreign {
    pub volume: ForeignVolume,
    /// Why it stays out, if a master said so.
    pub refused: Option<String>,
}

#[derive(Debug, Default)]
pub struct ForeignVolumes(Mutex<BTreeMap<VolumeId, Foreign>>);

impl ForeignVolumes {
    /// Takes note of a volume that was opened, if it is foreign.
    pub(super) fn note(&self, volume: &Volume) {
        if !volume.is_foreign() {
            return;
        }
        let report = volume.report();
        let foreign = ForeignVolume {
            id: report.id,
            collection: report.collection,
            placement: report.placement,
            ttl: report.ttl,
            disk: report.disk,
            live_needles: report.live_needles,
            is_own: volume.has_own_records(),
        };
        self.0.lock().insert(report.id, Foreign { volume: foreign, refused: None });
    }

    pub(super) fn remove(&self, id: VolumeId) {
        self.0.lock().remove(&id);
    }

    pub fn all(&self) -> Vec<Foreign> {
        self.0.lock().values().cloned().collect()
    }

    /// Takes note of why one stays out.
    pub fn refuse(&self, id: VolumeId, reason: &str) {
        let mut foreign = self.0.lock();
        if let Some(foreign) = foreign.get_mut(&id)
            && foreign.refused.as_deref() != Some(reason)
        {
            tracing::warn!("cannot import volume {id} into the cluster: {reason}");
            foreign.refused = Some(reason.to_owned());
        }
    }
}
