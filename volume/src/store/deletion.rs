//! Removes volumes: expires them, moves deleted ones to the trash, and purges the trash.
//!
//! A volume leaves the store only after its files have moved, so the next heartbeat's response
//! retries a failed move.

use std::sync::Arc;

use dulse_shared::{
    id::{ClusterId, VolumeId},
    wire::{Condition, Epoch},
};

use super::{ReportTable, Store, disposal::dispose};
use crate::{
    disk::{DataDir, SetAside, Trash},
    engine::{expiry::give_up, volume::Volume},
    replica::Disposal,
};

/// The maximum number of volumes that expire, or move to the trash, per heartbeat. Each takes
/// several syncs, and the next heartbeat must not be late.
const MAX_AT_ONCE: usize = 4;

impl Store {
    /// Marks the volumes whose TTL has passed as expired, a few per call.
    pub fn expire_volumes(&self) {
        let mut ended = 0;
        // With an untrusted clock, only unused volumes expire.
        let now_secs = self.shared().clock_trust.secs_to_delete_by().unwrap_or(0);
        let due = ReportTable::of(self).expiring_by(now_secs);
        let due = due.into_iter().filter_map(|id| self.volume(id));
        for volume in due.filter(|volume| !volume.dir().liveness().is_stalled()) {
            // Failures are logged where they occur, once.
            ended += usize::from(volume.expire_if_due().unwrap_or(false));
            if ended == MAX_AT_ONCE {
                return;
            }
        }
    }

    /// Moves volumes that the cluster has deleted to the trash, a few per call. Does nothing if
    /// `cluster` is not this server's, because its ids would mean other volumes.
    pub fn discard(&self, cluster: ClusterId, ids: &[VolumeId]) {
        self.discard_if(cluster, ids.iter().copied(), |volume| {
            !volume.is_foreign() && give_up(volume, Epoch(u64::MAX))
        });
    }

    /// Like [`Store::discard`], for replicas that are surplus in the given epochs. A replica that
    /// has accepted a newer epoch stays.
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
        let movable = ours.filter(|volume| volume.dir().liveness().is_in_service());
        for volume in movable.take(MAX_AT_ONCE) {
            let _changing = self.0.changing.lock(volume.id());
            let is_first_attempt = volume.condition() != Condition::Deleted;
            if is_given_up(&volume) {
                discard_one(self, &volume, is_first_attempt);
            }
        }
    }

    pub(super) fn remove(&self, volume: &Arc<Volume>) {
        let mut volumes = self.0.volumes.write();
        volumes.remove(&volume.id());
        volume.dir().dirty().flag_of(volume.id()).set();
        drop(volumes);
        self.0.foreign.remove(volume.id());
        self.0.changed.send_replace(());
    }

    /// Purges the trash that occupies the reserve, and, if the clock is trusted, the trash that has
    /// expired.
    pub fn purge_trash(&self) {
        let believed = self.shared().clock_trust.secs_to_delete_by();
        // With an untrusted clock, time 0 makes nothing old enough.
        let now_ns = believed.map_or(0, |secs| secs.saturating_mul(1_000_000_000));
        for dir in self.0.dirs.iter().filter(|dir| dir.failure().is_none()) {
            dir.space().clear_reserve();
            dir.space().purge_expired(now_ns, self.shared().retention.keep_deleted());
        }
    }
}

/// Closes the volume and moves its files to the trash. A failure is logged only once.
fn discard_one(store: &Store, volume: &Arc<Volume>, is_first_attempt: bool) {
    let id = volume.id();
    match dispose(store, volume, Disposal::Trash) {
        Ok(()) => {
            tracing::info!("moved volume {id} to the trash: this replica is no longer needed");
        }
        Err(error) if is_first_attempt => {
            tracing::error!("cannot move deleted volume {id} to the trash, will retry: {error}");
        }
        Err(_) => {}
    }
}

/// Finishes interrupted moves of volumes to the trash or to the set-aside area. Runs at startup,
/// before any volume is opened.
pub(super) fn finish_moves(dir: &DataDir) {
    let moved = SetAside::of(dir).finish_moves();
    match moved.and_then(|()| dir.space().move_to_trash(Trash::finish_moves)) {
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
