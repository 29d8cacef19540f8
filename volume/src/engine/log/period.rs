//! A replica's *period*: the time, up to the present, for which its file has every version that has ended.
//!
//! A new volume's period begins at 0, and each compaction moves its start past the ends that it drops. A
//! replica of unknown history begins one when it is first served.

use dulse_shared::id::{LogIndex, Ts};

use super::volume_log::Log;
use crate::engine::volume::Volume;

impl Log {
    /// Begins a period if the replica has none, and the feature level allows one. The next checkpoint
    /// stores it.
    pub(in crate::engine) fn begin_period(&mut self, volume: &Volume) {
        if self.kept_after.is_some() || !volume.shared.retention.states_periods() {
            return;
        }
        let is_new = self.replica.log().end == LogIndex::default()
            && volume.superblock.compaction_revision == 0
            && self.end == volume.superblock.first_needle_offset().as_bytes();
        let now = Ts(volume.shared.clock_trust.stamp_ns()).max(self.last_ts);
        self.kept_after = Some(if is_new { Ts::default() } else { now });
        self.sidecar_is_unknown = true;
    }

    /// The last stamp before the period. An operator's reset of the volume may have given up writes, so
    /// the period begins after that. The epoch of a reset is its time in milliseconds.
    pub(in crate::engine) fn period_start(&self, volume: &Volume) -> Option<Ts> {
        let reset_ms = self.replica.mark().map_or(0, |it| it.mark.reset.0);
        let reset_ns = reset_ms.saturating_mul(1_000_000).min(volume.shared.clock_trust.stamp_ns());
        self.kept_after.map(|stored| stored.max(Ts(reset_ns)))
    }
}

/// Begins a period for an open replica, when the feature level has been raised.
pub(crate) fn begin_period(volume: &Volume) {
    if let Ok(mut log) = volume.try_lock_log() {
        log.begin_period(volume);
    }
}
