//! Silence counts only while this master runs. A master that was suspended has heard nobody, which says nothing
//! about the others.
//!
//! Ticks only delay a verdict on others. Leases go by the boot clock alone, because they must end during a pause.

use std::time::Duration;

use dulse_shared::clock::BootTime;

/// As many as fit into the heartbeat timeout, so that they delay nothing while the master runs.
pub(crate) const SILENT_TICKS: usize = 4;

/// The times of the master's latest ticks, oldest first.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Ticks([BootTime; SILENT_TICKS]);

impl Ticks {
    pub(super) fn note(&mut self, now: BootTime) {
        self.0[0] = now;
        self.0.rotate_left(1);
    }

    /// Whether both `limit` and [`SILENT_TICKS`] ticks have passed since `last_seen`.
    pub(super) fn is_silent(&self, last_seen: BootTime, limit: Duration) -> bool {
        let [oldest, .., latest] = self.0;
        last_seen <= oldest && latest.since(last_seen) >= limit
    }
}
