//! What the leader has observed of pending copies and of stalled disks. `control::progress` writes it.

use std::collections::BTreeSet;

use dulse_shared::{
    id::{ServerId, VolumeId},
    wire::pending_copies::PendingCopies,
};
use parking_lot::Mutex;

#[derive(Default)]
pub struct ProgressBoard {
    pub(crate) figures: Mutex<PendingCopies>,
    /// The targets that the repair planner has given up since the last observation.
    pub(crate) failures: Mutex<Vec<(VolumeId, ServerId)>>,
    /// The servers with a disk that was stalled for most of the last two minutes.
    pub(crate) long_stalled: Mutex<BTreeSet<ServerId>>,
}

impl ProgressBoard {
    /// The figures of the latest observation. They are zero on a follower.
    pub fn figures(&self) -> PendingCopies {
        *self.figures.lock()
    }
}
