//! How volumes end: those whose time is over, those that the cluster has deleted, and what is left
//! of them in the trash.
//!
//! A volume leaves the store only once its files have left their place, so that a move that fails
//! is asked for again by the next answer to a heartbeat.

use std::sync::Arc;

use dulse_shared::{
    id::{ClusterId, VolumeId},
    wire::{Condition, Epoch},
};

use super::Store;
use crate::{
    disk::{DataDir, Trash},
    engine::{expiry::give_up, log::close, volume::Volume},
};

/// Volumes that end, and volumes that go to the trash, at one heartbeat: each takes some syncs, and
/// the next heartbeat must not be late.
const MAX_AT_ONCE: usize = 4;

impl Store {
    /// Ends the volumes whose time is over, a few at a time.
    pub fn expire_volumes(&self) {
        let mut ended = 0;
        for volume in self.volumes() {
            // Failures are logged where they occur, once.
            ended += usize::from(volume.expire_if_due().unwrap_or(false));
            if ended == MAX_AT_ONCE {
                return;
            }
        }
    }

    /// Takes volumes out of use that the cluster has deleted, and their files to the trash, a few
    /// at a time. Only a volume of that very cluster: another's ids are others.
    pub fn discard(&self, cluster: ClusterId, ids: &[VolumeId]) {
        self.discard_if(cluster, ids.iter().copied(), |volume| {
            !volume.is_foreign() && give_up(volume, Epoch(u64::MAX))
        });
    }

    /// The same for copies that are not needed any more in these epochs, unless a newer one counts them in.
    pub fn discard_surplus(&self, cluster: ClusterId, surplus: &[(VolumeId, Epoch)]) {
        let is_surplus = |volume: &Volume| {
            surplus.iter().any(|(id, epoch)| *id == volume.id() && give_up(volume, *epoch))
        };
        self.discard_if(cluster, surplus.iter().map(|(id, _)| *id), is_surplus);
    }

    fn discard_if(
        &self,
        cluster: ClusterId,
        ids: impl Iterator<Item = VolumeId>,
        is_given_up: impl Fn(&Volume) -> bool,
    ) {
        if self.check_cluster(cluster).is_err() {
            return;
        }
        let ours = ids.filter_map(|id| self.open_volume(id));
        let movable = ours.filter(|volume| volume.dir().failure().is_none());
        for volume in movable.take(MAX_AT_ONCE) {
            let _changing = self.0.changing.lock();
            let is_first_attempt = volume.condition() != Condition::Deleted;
            if is_given_up(&volume) {
                discard_one(self, &volume, is_first_attempt);
            }
        }
    }

    pub(super) fn remove(&self, volume: &Arc<Volume>) {
        let mut volumes = self.0.volumes.write();
        volumes.remove(&volume.id());
        drop(volumes);
        self.0.foreign.remove(volume.id());
        self.0.changed.send_replace(());
    }

    /// Removes what has been in the trash long enough, by a clock that may be believed, or what its
    /// disk cannot do without.
    pub fn purge_trash(&self) {
        let believed = self.shared().clock_trust.secs_to_delete_by();
        // At the beginning of time nothing is old.
        let now_ns = believed.map_or(0, |secs| secs.saturating_mul(1_000_000_000));
        for dir in self.0.dirs.iter().filter(|dir| dir.failure().is_none()) {
            dir.space().clear_reserve();
            dir.space().purge_expired(now_ns);
        }
    }
}

/// Takes the volume out of use and its files to the trash; a failure is logged once.
fn discard_one(store: &Store, volume: &Arc<Volume>, is_first_attempt: bool) {
    let id = volume.id();
    close(volume);
    match volume.withdraw() {
        Ok(()) => {
            store.remove(volume);
            tracing::info!("moved volume {id} to the trash: this replica is no longer needed");
        }
        Err(error) if is_first_attempt => {
            tracing::error!("cannot move deleted volume {id} to the trash, will retry: {error}");
        }
        Err(_) => {}
    }
}

/// Finishes moves to the trash that were interrupted. At a start this comes before anything is
/// opened.
pub(super) fn finish_moves(dir: &DataDir) {
    match dir.space().move_to_trash(Trash::finish_moves) {
        Ok(volumes) => {
            for name in volumes {
                tracing::info!(
                    "moved the remaining files of deleted volume {} to the trash",
                    name.id
                );
            }
        }
        Err(error) => {
            let path = dir.path().display();
            tracing::warn!("{path}: cannot finish moving a deleted volume to the trash: {error}");
        }
    }
}
