//! The end of a whole volume: its time is over, or the cluster has deleted it.
//!
//! A volume whose needles expire is over once nothing was written to it for their ttl and a grace.
//! So is one that nobody used for a day: then the member that orders its writes says so.
//! The decision is taken between two batches, so that every write either came before it and counts, or
//! is refused. It is in the sidecar before it is reported, so that neither a clock that goes back nor a
//! restart makes the volume take writes while the masters delete it.

use std::{io, time::Duration};

use dulse_shared::{
    id::LogIndex,
    wire::{Condition, Epoch},
};

use super::{log::Log, volume::Volume};

/// A volume to which nothing was ever written is of no use after this time.
const UNUSED_FOR: Duration = Duration::from_secs(24 * 3600);

impl Volume {
    /// Ends the volume if its time is over by the server's clock, or if nobody used it; whether it ended
    /// just now.
    pub fn expire_if_due(&self) -> io::Result<bool> {
        if !is_due(self) && !was_never_written(self) {
            return Ok(false);
        }
        // Heartbeats wait for this.
        let Some(mut log) = self.log.try_lock() else { return Ok(false) };
        // A write may have come in between, or wait for other members.
        let is_written = log.indexed < log.replica.log().end;
        if is_written || (!is_due(self) && !is_unused(self, &log)) {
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

    /// Takes the files of a volume that the cluster has deleted to the trash, durably; its thread
    /// was closed before. From here on nothing is written to them, nor beside where they were.
    /// Repeating it finishes what was begun. Readers that hold the file go on.
    pub fn withdraw(&self) -> io::Result<()> {
        let mut log = self.log();
        log.repair_claim = None;
        self.obstacle.set(Condition::Deleted, None);
        let now_ns = self.clock().wall_ns();
        self.dir.space().move_to_trash(|trash| trash.take_volume(&self.name, now_ns))
    }
}

/// Takes a volume out of use if nobody needs it up to this epoch; `false` if it is in a newer one, or its disk
/// hangs.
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
    // The log of a volume from elsewhere begins behind its needles.
    (log_end, counters.live_needles, counters.garbage_needles) == (LogIndex::default(), 0, 0)
        && volume.condition() < Condition::Damaged
        && !volume.is_foreign()
}

fn is_unused(volume: &Volume, log: &Log) -> bool {
    was_never_written(volume)
        && log.replica.is_sequencer()
        && volume.clock().since(log.checkpointed_at) >= UNUSED_FOR
}

/// Whether everything in it has expired, and the grace is over. Nothing has in an empty one, and one
/// that failed or is damaged is left to people.
fn is_due(volume: &Volume) -> bool {
    let Some(lifetime) = volume.ttl().volume_lifetime() else {
        return false;
    };
    if volume.is_foreign() {
        return false;
    }
    let written_at = volume.published().counters.modified_at_secs;
    let over_at = written_at.saturating_add(lifetime.as_secs());
    written_at != 0
        && volume.condition() < Condition::Damaged
        && volume.shared.clock_trust.secs_to_delete_by().is_some_and(|now| over_at <= now)
}
