//! A process-wide counter that grows while a backup run does work. A run that hangs leaves it unchanged.

use std::sync::atomic::{AtomicU64, Ordering};

static STEPS: AtomicU64 = AtomicU64::new(0);

/// Records that a run has read, written or verified something.
pub fn advance() {
    STEPS.fetch_add(1, Ordering::Relaxed);
}

/// The current value of the progress counter. Only a change in the value has meaning.
pub fn count() -> u64 {
    STEPS.load(Ordering::Relaxed)
}
