//! Measures a server's silence only while this master runs. A master that was suspended has
//! received no heartbeats, which says nothing about the servers.
//!
//! Ticks only delay declaring a server dead. Leases use the boot clock alone, because they must
//! expire during a pause.

use std::time::Duration;

use dulse_shared::clock::BootTime;

/// The number of ticks without a heartbeat that are needed to declare a server dead. They fit into
/// the heartbeat timeout, so they add no delay while the master runs.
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
