//! Foreign volumes, which the masters have not admitted: they came from another program, or lost
//! their sidecar.
//!
//! They are opened like all others, so admission needs only a configuration. Until then they are
//! neither read nor written.

use std::collections::BTreeMap;

use dulse_shared::{id::VolumeId, wire::ForeignVolume};
use parking_lot::Mutex;

use crate::engine::volume::Volume;

#[derive(Clone, Debug)]
pub struct Foreign {
    pub volume: ForeignVolume,
    /// Why a master refused to admit the volume, if one did.
    pub refused: Option<String>,
}

#[derive(Debug, Default)]
pub struct ForeignVolumes(Mutex<BTreeMap<VolumeId, Foreign>>);

impl ForeignVolumes {
    /// Records a newly opened volume if it is foreign.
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

    /// Records why a master refused to admit a volume.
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
