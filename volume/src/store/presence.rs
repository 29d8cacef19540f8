//! Checks that the volumes' files are still at their paths, and restores those that were removed or
//! replaced.

use std::{sync::Arc, time::Duration};

use dulse_shared::id::VolumeId;

use super::{ReportTable, Store};
use crate::{
    disk::{DataDir, ProbeSchedule},
    engine::displaced::{is_displaced, probe_unless_busy, restore_if_due},
};

/// The minimum interval between turns of probes. It is a little less than the heartbeat interval,
/// because heartbeats trigger them.
const TURN_INTERVAL: Duration = Duration::from_millis(400);
/// The number of volumes in changed directories that one turn probes. Each takes about ten `stat`
/// calls, so a turn takes a few milliseconds.
const VOLUMES_PER_TURN: usize = 500;

pub(super) fn probe_schedule(dirs: &[Arc<DataDir>]) -> ProbeSchedule<VolumeId> {
    ProbeSchedule::new(dirs, VOLUMES_PER_TURN)
}

/// Checks that the files of the next batch of volumes are still in place, if a turn is due.
pub(super) fn probe_files(store: &Store) {
    let now = store.shared().clock.boot();
    let Some(mut schedule) = store.0.probes.try_lock() else { return };
    if schedule.last_turn().is_some_and(|last| now.since(last) < TURN_INTERVAL) {
        return;
    }
    let ids_in = |dir: &DataDir| {
        let volumes = store.0.volumes.read();
        let in_dir = volumes.values().filter(|volume| volume.dir().path() == dir.path());
        in_dir.map(|volume| volume.id()).collect()
    };
    for id in schedule.turn(now, ids_in) {
        let Some(volume) = store.open_volume(id) else { continue };
        if volume.dir().liveness().progress().is_blocked() || !probe_unless_busy(&volume) {
            schedule.retry(id);
        }
    }
}

/// Whether [`restore_files`] has anything to do. It does not wait for a disk.
pub(crate) fn has_displaced_files(store: &Store) -> bool {
    store.0.dirs.iter().any(|dir| dir.failure().is_some())
        || ReportTable::troubled_volumes(store).iter().any(|volume| is_displaced(volume))
}

/// Restores the files that the probes have found displaced. Blocks while they are copied.
pub(crate) fn restore_files(store: &Store) {
    // Reclaim only failed directories, because one that has not failed yet may still return.
    store.0.dirs.iter().filter(|dir| dir.failure().is_some()).for_each(|dir| dir.reclaim());
    for volume in ReportTable::troubled_volumes(store) {
        restore_if_due(&volume);
    }
}
