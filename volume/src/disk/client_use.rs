//! Whether clients are using a disk, so that background work pauses only for their sake.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use dulse_shared::clock::BootTime;
use parking_lot::Mutex;

/// How long a disk counts as busy after a client's read or write was noticed.
const BUSY_FOR: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct ClientUse {
    was_used: AtomicBool,
    busy_until: Mutex<BootTime>,
}

impl ClientUse {
    /// Notes a read or a write. It needs no clock, and usually writes no shared memory.
    pub(crate) fn note_use(&self) {
        if !self.was_used.load(Ordering::Relaxed) {
            self.was_used.store(true, Ordering::Relaxed);
        }
    }

    /// `pause` if clients have used the disk lately, and otherwise no time.
    pub(crate) fn pause_if_busy(
        &self,
        now: BootTime,
        pause: impl FnOnce() -> Duration,
    ) -> Duration {
        let mut busy_until = self.busy_until.lock();
        if self.was_used.swap(false, Ordering::Relaxed) {
            *busy_until = now.plus(BUSY_FOR);
        }
        if now < *busy_until { pause() } else { Duration::ZERO }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_pauses_only_soon_after_a_use() {
        let clients = ClientUse::default();
        let second = Duration::from_secs(1);
        let pause_at = |time| clients.pause_if_busy(BootTime::default().plus(time), || second);
        assert_eq!(pause_at(second), Duration::ZERO);
        clients.note_use();
        assert_eq!([pause_at(second), pause_at(second + BUSY_FOR / 2)], [second; 2]);
        assert_eq!(pause_at(second + BUSY_FOR), Duration::ZERO);
    }
}
