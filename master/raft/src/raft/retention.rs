//! Decides whether a snapshot may be taken now, which purges the log before it.
//!
//! A master that receives the catalog continues with the log written meanwhile. If that log were
//! purged, it would need the catalog again, and under load would never finish. So a transfer
//! postpones snapshots.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// The size of the log since the last snapshot at which a new one is due, however few the entries.
const DUE_BYTES: usize = 16 << 20;
/// The size of the log beyond which a catalog transfer no longer postpones snapshots, because the
/// log is also kept in memory.
pub(super) const MAX_HELD_BYTES: usize = 1 << 30;
/// How long each sign of progress from a catalog transfer postpones snapshots. A running transfer
/// progresses more often than this.
const HOLD: Duration = Duration::from_secs(5);

/// The state that decides when a snapshot is due, and when a catalog transfer postpones it. Clones
/// share the state.
#[derive(Clone, Default)]
pub(super) struct LogRetention(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    bytes_since_snapshot: usize,
    held_until: Option<Instant>,
    is_requested: bool,
}

impl LogRetention {
    /// Adds the size of an applied entry, and returns the log's size since the last snapshot.
    pub(super) fn count(&self, bytes: usize) -> usize {
        let mut state = self.0.lock();
        state.bytes_since_snapshot += bytes;
        state.bytes_since_snapshot
    }

    /// Postpones snapshots for a few seconds, because a catalog transfer is in progress.
    pub(super) fn hold(&self) {
        self.0.lock().held_until = Some(Instant::now() + HOLD);
    }

    pub(super) fn is_held(&self) -> bool {
        let state = self.0.lock();
        state.bytes_since_snapshot < MAX_HELD_BYTES
            && state.held_until.is_some_and(|until| Instant::now() < until)
    }

    /// Asks for a snapshot as soon as one may be taken.
    pub(super) fn request_snapshot(&self) {
        self.0.lock().is_requested = true;
    }

    pub(super) fn is_snapshot_due(&self) -> bool {
        let state = self.0.lock();
        state.is_requested || state.bytes_since_snapshot > DUE_BYTES
    }

    pub(super) fn note_snapshot(&self) {
        let mut state = self.0.lock();
        (state.bytes_since_snapshot, state.is_requested) = (0, false);
    }
}
