//! Probes the files of all volumes in turn, and restores the displaced ones.

use std::{ops::Bound, time::Duration};

use dulse_shared::{clock::BootTime, id::VolumeId};

use super::Store;
use crate::engine::displaced::{is_displaced, probe_unless_busy, restore_if_due};

/// A little less than the heartbeat interval. Each master's heartbeat asks for a turn.
const TURN_INTERVAL: Duration = Duration::from_millis(400);
/// A probe takes about ten `stat` calls, so a turn takes a few milliseconds. 10,000 idle volumes
/// need 20 turns.
const VOLUMES_PER_TURN: usize = 500;

/// How far the probes have come.
#[derive(Debug, Default)]
pub(super) struct ProbeCursor {
    /// The last volume of the previous turn, unless that was the last of all.
    after: Option<VolumeId>,
    due_at: BootTime,
}

/// Probes the next volumes, if a turn is due.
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
    // One that has not failed yet may still return.
    store.0.dirs.iter().filter(|dir| dir.failure().is_some()).for_each(|dir| dir.reclaim());
    let displaced: Vec<_> = {
        let volumes = store.0.volumes.read();
        volumes.values().filter(|volume| is_displaced(volume)).cloned().collect()
    };
    for volume in displaced {
        restore_if_due(&volume);
    }
}
