//! Disk space across the replicas of a volume: a new replica claims space before it receives the
//! log, and the primary refuses uploads for which another replica has none.

use std::time::Duration;

use dulse_shared::{capacity::Work, wire::Epoch};

use super::volume::Volume;
use crate::disk::NoSpace;

/// Sets space aside for the log that `volume` is sent in `epoch`, until that epoch ends. `bytes` is the size of
/// the whole replica.
pub(crate) fn claim_for_repair(
    volume: &Volume,
    epoch: Epoch,
    work: Work,
    bytes: u64,
) -> Result<(), NoSpace> {
    release_repair_claim(volume);
    let report = volume.report();
    let index_rows = report.live_needles + report.garbage_needles;
    let held_bytes = report.size_bytes + index_rows * volume.width.row_len() as u64;
    let claim = volume.dir.space().claim(work, bytes.saturating_sub(held_bytes))?;
    let mut log = volume.log();
    log.repair_claim = (log.config.epoch == epoch).then_some(claim);
    Ok(())
}

pub(crate) fn release_repair_claim(volume: &Volume) {
    volume.log().repair_claim = None;
}

/// Refuses uploads for a while, because another replica has no space for them.
pub(crate) fn pause_uploads(volume: &Volume, length: Duration) {
    *volume.uploads_paused_until.lock() = Some(volume.clock().boot().plus(length));
}

pub(super) fn are_uploads_paused(volume: &Volume) -> bool {
    volume.uploads_paused_until.lock().is_some_and(|until| volume.clock().boot() < until)
}
