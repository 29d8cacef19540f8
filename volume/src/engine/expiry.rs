//! Ends a whole volume, because it has expired or the cluster has deleted it.
//!
//! A volume with a TTL expires once its last write is older than the TTL plus a grace period. The
//! primary also expires a volume that was never written for a day.
//!
//! The decision is made between two batches, so each write either precedes it and counts, or is
//! refused. It is stored in the sidecar before it is reported, so neither a clock that goes back
//! nor a restart lets the volume accept writes while the masters delete it.

use std::{io, time::Duration};

use dulse_shared::{
    id::LogIndex,
    wire::{Condition, Epoch},
};

use super::{log::Log, volume::Volume};

/// A volume that was never written expires after this time.
const UNUSED_FOR: Duration = Duration::from_secs(24 * 3600);

impl Volume {
    /// Marks the volume as expired if its TTL has passed or it was never used. Returns whether this
    /// call did so.
    pub fn expire_if_due(&self) -> io::Result<bool> {
        if !is_due(self) && !was_never_written(self) {
            return Ok(false);
        }
        // Do not wait for the lock, because heartbeats wait for this call.
        let Some(mut log) = self.log.try_lock() else { return Ok(false) };
        // A write may have arrived since the check, or be uncommitted.
        let is_written = log.indexed < log.replica.log().end;
        // A stale replica cannot judge expiry: the writes that it lacks may be recent.
        let may_be_stale = log.replica.is_stale() || log.replica.awaits_mark();
        if is_written || may_be_stale || (!is_due(self) && !is_unused(self, &log)) {
            return Ok(false);
        }
        log.has_expired = true;
        log.write_sidecar(self).inspect_err(|error| {
            self.fail("marking the volume as expired", error);
        })?;
        self.obstacle.set(Condition::Expired, None);
        tracing::info!(
            volume = %self.id(),
            "the volume has expired: it is read-only and will be deleted"
        );
        Ok(true)
    }

    /// Durably moves the files of a deleted volume to the trash. Its writer thread must be closed.
    /// Afterwards nothing is written to the files or to their old paths, but readers that hold the
    /// file continue. A repeated call completes an interrupted move.
    pub fn withdraw(&self) -> io::Result<()> {
        let mut log = self.log();
        log.repair_claim = None;
        self.obstacle.set(Condition::Deleted, None);
        let now_ns = self.clock().wall_ns();
        self.dir.space().move_to_trash(|trash| trash.take_volume(&self.name, now_ns))
    }
}

/// Marks a volume as deleted, unless it has accepted an epoch after `epoch` or its disk hangs.
/// Returns whether it did.
pub fn give_up(volume: &Volume, epoch: Epoch) -> bool {
    let Ok(log) = volume.try_lock_log() else { return false };
    let is_useless = log.config.epoch <= epoch;
    if is_useless {
        volume.obstacle.set(Condition::Deleted, None);
    }
    is_useless
}

fn was_never_written(volume: &Volume) -> bool {
    let (log_end, counters) = {
        let published = volume.published();
        (published.log_end, published.counters)
    };
    // An imported volume has needles before the start of its log.
    (log_end, counters.live_needles, counters.garbage_needles) == (LogIndex::default(), 0, 0)
        && volume.condition() < Condition::Damaged
        && !volume.is_foreign()
}

fn is_unused(volume: &Volume, log: &Log) -> bool {
    was_never_written(volume)
        && log.replica.is_primary()
        && volume.clock().since(log.checkpointed_at) >= UNUSED_FOR
}

/// When the volume is due to expire unless it is written, in seconds since 1970. 0 if it has stayed
/// unused for too long.
pub(crate) fn expires_at_secs(volume: &Volume) -> Option<u64> {
    let has_stayed_unused = was_never_written(volume)
        && volume.log.try_lock().is_some_and(|log| is_unused(volume, &log));
    if has_stayed_unused { Some(0) } else { end_of_lifetime_secs(volume) }
}

/// Whether all needles have expired and the grace period is over.
fn is_due(volume: &Volume) -> bool {
    end_of_lifetime_secs(volume).is_some_and(|over_at| {
        volume.shared.clock_trust.secs_to_delete_by().is_some_and(|now| over_at <= now)
    })
}

/// When the grace period after the last needle's TTL ends. `None` for an empty volume, and for a
/// failed or damaged one, which is left to the operator.
fn end_of_lifetime_secs(volume: &Volume) -> Option<u64> {
    let lifetime = volume.ttl().volume_lifetime().filter(|_| !volume.is_foreign())?;
    let written_at = volume.published().counters.modified_at_secs;
    (written_at != 0 && volume.condition() < Condition::Damaged)
        .then(|| written_at.saturating_add(lifetime.as_secs()))
}
