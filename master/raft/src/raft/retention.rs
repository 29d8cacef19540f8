//! Decides whether a snapshot may be taken now, since the log before it is purged.
//!
//! A master that receives the catalog continues with the log written meanwhile. Were that purged, it
//! would need the catalog again, and under load never finish. So a transfer postpones snapshots.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// Log bytes after which a snapshot is due, however few the entries.
const DUE_BYTES: usize = 16 << 20;
/// The log is mirrored in memory. Beyond this size no transfer holds it.
pub(super) const MAX_HELD_BYTES: usize = 1 << 30;
/// A running transfer renews its hold more often than this.
const HOLD: Duration = Duration::from_secs(5);

/// Clones share the state.
#[derive(Clone, Default)]
pub(super) struct Retention(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    bytes_since_snapshot: usize,
    held_until: Option<Instant>,
    is_requested: bool,
}

impl Retention {
    /// Counts an applied entry. Returns the log's size since the last snapshot.
    pub(super) fn count(&self, bytes: usize) -> usize {
        let mut state = self.0.lock();
        state.bytes_since_snapshot += bytes;
        state.bytes_since_snapshot
    }

    /// Notes that a transfer is alive.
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
