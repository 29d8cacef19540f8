//! Keeps large uploads out of the volumes that small ones use.
//!
//! A volume writes one record at a time, so on a hard disk a small file would wait for seconds behind
//! a large one. Each disk therefore reserves a volume for the large uploads of a layout, as long as
//! its server keeps another for the small ones. A reservation is only a preference.

use std::{collections::HashMap, time::Duration};

use dulse_shared::{clock::BootTime, id::VolumeId};
use parking_lot::RwLock;

use super::request::AssignRequest;
use crate::{
    cluster::Cluster,
    plan::growth::is_built_in,
    volume_layout::{ServerLocation, Writable, WritableVolume},
};

/// The size above which an upload is large. A hard disk writes it in about 50 ms.
const LARGE_BYTES: u64 = 8 << 20;
/// How long a volume stays reserved after its last large assignment.
const RESERVED_FOR: Duration = Duration::from_secs(600);
/// The empty volume slots that the servers need before a volume is created for large uploads. The
/// last ones are kept for new collections and repairs.
const SPARE_SLOTS: u64 = 4;
/// The same for the collections that clients name, which may be numerous.
const SPARE_SLOTS_FOR_NAMED: u64 = 32;

/// The writable volumes on a disk from which none is added. Assigned fids may never be used, so they
/// must not create volumes without end.
const MAX_PER_DISK: usize = 4;

/// The volumes that are reserved for large uploads, each with the end of its reservation.
#[derive(Default)]
pub(super) struct LargeUploads(RwLock<HashMap<VolumeId, BootTime>>);

impl AssignRequest {
    pub(super) const fn is_large(&self) -> bool {
        self.data_bytes > LARGE_BYTES
    }
}

impl LargeUploads {
    pub(super) fn is_reserved(&self, id: VolumeId, now: BootTime) -> bool {
        self.0.read().get(&id).is_some_and(|until| now < *until)
    }

    /// The volume for a large upload on the disk of `picked`: the disk's reserved volume if that is
    /// usable, or else `picked`, which is then reserved if its server has another.
    pub(super) fn choose(
        &self,
        writable: &Writable,
        (picked, place): (WritableVolume, &ServerLocation),
        is_usable: &dyn Fn(&WritableVolume) -> bool,
        now: BootTime,
    ) -> WritableVolume {
        let mut reserved = self.0.write();
        reserved.retain(|_, until| now < *until);
        let mut of_disk = writable.on_disk_of(picked.id).iter();
        let volume = *of_disk
            .find(|volume| reserved.contains_key(&volume.id) && is_usable(volume))
            .unwrap_or(&picked);
        let mut others = writable.on_server(place.server).filter(|other| other.id != volume.id);
        if others.any(|other| !reserved.contains_key(&other.id)) {
            reserved.insert(volume.id, now.plus(RESERVED_FOR));
        } else {
            reserved.remove(&volume.id);
        }
        volume
    }

    /// Whether a large upload has got the volume that small uploads need, and there is space for
    /// another.
    pub(super) fn needs_volume(
        &self,
        cluster: &Cluster,
        AssignRequest { key, .. }: &AssignRequest,
        picked: VolumeId,
    ) -> bool {
        let layouts = cluster.layouts();
        let layout = layouts.layouts.get(key);
        let Some(volume) = layouts.volumes.get(&picked) else { return false };
        let spare = if is_built_in(&key.collection) { SPARE_SLOTS } else { SPARE_SLOTS_FOR_NAMED };
        !self.is_reserved(picked, cluster.clock.boot())
            && layout.is_some_and(|layout| layout.writable.on_disk_of(picked).len() < MAX_PER_DISK)
            && cluster.read(|_, topology| {
                let mut holders = volume.holders.iter().map(|it| topology.server(it.server));
                holders.all(|it| it.is_some_and(|it| it.empty_slots(Some(&key.disk)) >= spare))
            })
    }
}
