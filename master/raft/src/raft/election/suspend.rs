//! Detects a suspend of the machine, which ends a leader's leases.
//!
//! openraft measures leases by the monotonic clock, which stands still during a suspend. Boot time
//! keeps running, so a suspend shows as a difference between the two.

use std::time::Duration;

use dulse_shared::clock::{BootTime, Clock};
use parking_lot::RwLock;
use tokio::time::Instant;

/// The shortest suspend that counts. A shorter one is within the margin of the leases.
const MIN_SUSPEND: Duration = Duration::from_millis(20);
/// The age at which the reading of the clocks is replaced, so that their drift is no suspend.
const MAX_READING_AGE: Duration = Duration::from_secs(1);

pub(in crate::raft) struct SuspendDetector(RwLock<Reading>);

#[derive(Clone, Copy)]
struct Reading {
    monotonic: Instant,
    /// The boot time, which is read after `monotonic`.
    boot: Duration,
    /// When the last suspend was detected.
    resumed: Option<Instant>,
}

impl SuspendDetector {
    pub(in crate::raft) fn new() -> Self {
        Self(RwLock::new(Reading { monotonic: Instant::now(), boot: boot_time(), resumed: None }))
    }

    /// Limits `age` to the time since the last suspend. Anything that is younger than the result by
    /// the monotonic clock is also younger than `age` in real time.
    pub(in crate::raft) fn limit(&self, age: Duration) -> Duration {
        let mut last = *self.0.read();
        if last.was_suspended() || last.monotonic.elapsed() > MAX_READING_AGE {
            let mut reading = self.0.write();
            let monotonic = Instant::now();
            let boot = boot_time();
            let resumed = if reading.was_suspended() { Some(monotonic) } else { reading.resumed };
            last = Reading { monotonic, boot, resumed };
            *reading = last;
        }
        last.resumed.map_or(age, |resumed| age.min(resumed.elapsed()))
    }

    #[cfg(test)]
    pub(in crate::raft) fn simulate_suspend(&self, length: Duration) {
        self.0.write().boot -= length;
    }
}

impl Reading {
    /// Whether the machine was suspended since this reading. The monotonic interval encloses the
    /// boot time's, so a thread that is preempted between two clocks sees no suspend.
    fn was_suspended(&self) -> bool {
        boot_time().saturating_sub(self.boot) > self.monotonic.elapsed() + MIN_SUSPEND
    }
}

fn boot_time() -> Duration {
    Clock::System.since(BootTime::default())
}
