//! The disk space rules of a volume. A new replica claims its space before it receives the log. The
//! primary refuses uploads that another replica has no space for. A full volume has a margin for
//! fids that were already assigned.

use std::{sync::atomic::Ordering, time::Duration};

use dulse_shared::{
    capacity::Work,
    wire::{Condition, Epoch},
};

use super::{base::is_converting, log::WriteError, volume::Volume};
use crate::{config::check_volume_size_limit, disk::NoSpace, format::OffsetWidth};

/// The maximum by which a full volume may exceed its size limit. This is the default size of the
/// largest needle, which an upload in progress can add anyway.
const MAX_MARGIN_BYTES: u64 = 256 << 20;

/// Whether a volume has reached its size limit, but still takes new needles. Their fids were assigned before it
/// filled, because the masters assign none in a full volume.
pub(crate) fn is_within_margin(volume: &Volume, arriving_bytes: u64) -> bool {
    let end = volume.published().end.saturating_add(arriving_bytes);
    let limit = volume.shared.volume_size_limit_bytes.load(Ordering::Relaxed);
    let is_large = volume.width == OffsetWidth::Five;
    volume.condition() == Condition::Full
        && volume.config().coding.is_none()
        && end < limit_with_margin(limit, volume.dir.min_free_bytes())
        && check_volume_size_limit(end, volume.shared.max_needle_bytes, is_large).is_ok()
}

/// Whether a volume will have reached its size limit once `arriving_bytes` are written.
pub(crate) fn will_be_full(volume: &Volume, arriving_bytes: u64) -> bool {
    let limit = volume.shared.volume_size_limit_bytes.load(Ordering::Relaxed);
    limit > 0 && volume.published().end.saturating_add(arriving_bytes) >= limit
}

/// Whether the uploads in progress already take a volume that is not full yet past its tolerable size.
pub(crate) fn is_overbooked(volume: &Volume, arriving_bytes: u64) -> bool {
    let limit = volume.shared.volume_size_limit_bytes.load(Ordering::Relaxed);
    arriving_bytes > 0
        && limit > 0
        && volume.published().end.saturating_add(arriving_bytes)
            >= tolerable_bytes(limit, volume.dir.min_free_bytes())
}

/// The size up to which a full volume takes assigned fids.
fn limit_with_margin(limit_bytes: u64, reserve_bytes: u64) -> u64 {
    tolerable_bytes(limit_bytes, reserve_bytes).min(limit_bytes.saturating_add(MAX_MARGIN_BYTES))
}

/// A volume may double, and may grow further while a full disk could still vacuum it, which it can up
/// to half of its reserve.
fn tolerable_bytes(limit_bytes: u64, reserve_bytes: u64) -> u64 {
    limit_bytes.saturating_mul(2).max(reserve_bytes / 2)
}

/// Reserves disk space for the log that `volume` receives in `epoch`, until that epoch ends.
/// `bytes` is the size of the whole replica.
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

/// Refuses uploads for the duration `length`, because another replica has no space for them.
pub(crate) fn pause_uploads(volume: &Volume, length: Duration) {
    *volume.uploads_paused_until.lock() = Some(volume.clock().boot().plus(length));
}

pub(super) fn are_uploads_paused(volume: &Volume) -> bool {
    volume.uploads_paused_until.lock().is_some_and(|until| volume.clock().boot() < until)
}

/// Fails while the volume would refuse to replace one of its needles, which even a coded one can.
pub(crate) fn check_takes_replacements(volume: &Volume) -> Result<(), WriteError> {
    let condition = volume.condition();
    let obstacle = if !condition.takes_begun_uploads() {
        condition
    } else if is_converting(&volume.config()) {
        Condition::Full
    } else if are_uploads_paused(volume) || volume.dir.is_exhausted() {
        Condition::NoRoom
    } else {
        return Ok(());
    };
    Err(volume.refusal(obstacle).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margin_of_a_small_volume_is_what_a_full_disk_can_vacuum() {
        let size_mib =
            |limit: u64, reserve: u64| limit_with_margin(limit << 20, reserve << 20) >> 20;
        assert_eq!(size_mib(2, 0), 4);
        assert_eq!(size_mib(2, 100), 50);
        assert_eq!(size_mib(2, 60_000), 258);
        assert_eq!(size_mib(30_000, 0), 30_256);
    }
}
