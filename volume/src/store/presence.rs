//! Checks in turn that every volume's files are still at their paths, and restores those that were
//! removed or replaced.

use std::{ops::Bound, time::Duration};

use dulse_shared::{clock::BootTime, id::VolumeId};

use super::Store;
use crate::engine::displaced::{is_displaced, probe_unless_busy, restore_if_due};

/// The minimum interval between rounds of probes. It is a little less than the heartbeat interval,
/// because each master's heartbeat triggers a round.
const TURN_INTERVAL: Duration = Duration::from_millis(400);
/// The number of volumes that one round probes. Each takes about ten `stat` calls, so a round takes
/// a few milliseconds. 10,000 idle volumes need 20 rounds.
const VOLUMES_PER_TURN: usize = 500;

/// Where and when the next round of file probes continues.
#[derive(Debug, Default)]
pub(super) struct ProbeCursor {
    /// The volume after which the next round continues. `None` to start from the first volume.
    after: Option<VolumeId>,
    due_at: BootTime,
}

/// Checks that the files of the next batch of volumes are still in place, if a round is due.
pub(super) fn probe_files(store: &Store) {
    let now = store.shared().clock.boot();
    let Some(mut cursor) = store.0.probe_cursor.try_lock().filter(|at| at.due_at <= now) else {
        return;
    };
    let rest = (cursor.after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
    let turn: Vec<_> = {
        let volumes = store.0.volumes.read();
        volumes.range(rest).take(VOLUMES_PER_TURN).map(|(_, volume)| volume.clone()).collect()
    };
    turn.iter().for_each(|volume| probe_unless_busy(volume));
    let after = turn.get(VOLUMES_PER_TURN - 1).map(|volume| volume.id());
    *cursor = ProbeCursor { after, due_at: now.plus(TURN_INTERVAL) };
}

/// Whether [`restore_files`] has anything to do. It does not block.
pub(crate) fn has_displaced_files(store: &Store) -> bool {
    store.0.dirs.iter().any(|dir| dir.failure().is_some())
        || store.0.volumes.read().values().any(|volume| is_displaced(volume))
}

/// Restores the files that the probes have found displaced. Blocks while they are copied.
pub(crate) fn restore_files(store: &Store) {
    // Reclaim only failed directories, because one that has not failed yet may still return.
    store.0.dirs.iter().filter(|dir| dir.failure().is_some()).for_each(|dir| dir.reclaim());
    let displaced: Vec<_> = {
        let volumes = store.0.volumes.read();
        volumes.values().filter(|volume| is_displaced(volume)).cloned().collect()
    };
    for volume in displaced {
        restore_if_due(&volume);
    }
}
