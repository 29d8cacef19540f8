//! Decides when a snapshot is taken, and how much of the log before it is kept.
//!
//! A master that was away catches up from the log, or else downloads the whole catalog. So the
//! larger the catalog, the more log is kept.
//!
//! A master that receives the catalog continues with the log written meanwhile. If that log were
//! purged, it would need the catalog again, and under load would never finish. So a transfer
//! postpones snapshots.

use std::{sync::Arc, time::Duration};

use dulse_shared::memory::Pool;
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};

use crate::config::RaftOptions;

/// The size of the log since the last snapshot at which a new one is due, however few the entries.
const DUE_BYTES: usize = 16 << 20;
/// The size of the log beyond which a catalog transfer no longer postpones snapshots, because the
/// log is also kept in memory.
pub(super) const MAX_HELD_BYTES: usize = 1 << 30;
/// How long each sign of progress from a catalog transfer postpones snapshots. A running transfer
/// progresses more often than this.
const HOLD: Duration = Duration::from_secs(5);
/// The most log that a single master keeps after a snapshot, however few the entries. No follower
/// needs it, and every start reads it.
pub(super) const SINGLE_MASTER_LOG_BYTES: usize = 4 << 20;
/// The size of the catalog file below which a download is so quick that no log is kept to avoid it.
const SMALL_CATALOG_BYTES: u64 = 16 << 20;
/// The size of the catalog file as a multiple of the log that is kept.
const CATALOG_BYTES_PER_LOG_BYTE: u64 = 10;
/// The memory of a log entry as a multiple of its size as JSON, rounded up.
const MEMORY_PER_LOG_BYTE: u64 = 2;

/// The entries before a snapshot that are always kept, for followers that lag only a little.
pub(in crate::raft) fn min_kept_entries(options: &RaftOptions) -> u64 {
    u64::from(options.snapshot_entries.get()) / 5
}

/// The size up to which the log is kept for other masters, beside a catalog file of `catalog_bytes`.
/// The log stays short, because it is in memory, and each start verifies all of `raft.redb`.
pub(super) fn kept_log_bytes(catalog_bytes: u64) -> usize {
    if catalog_bytes < SMALL_CATALOG_BYTES {
        return 0;
    }
    let limit = Pool::RaftLog.bytes() / MEMORY_PER_LOG_BYTE;
    (catalog_bytes / CATALOG_BYTES_PER_LOG_BYTE).min(limit) as usize
}

/// The state that decides when a snapshot is due, and when a catalog transfer postpones it. Clones
/// share the state.
#[derive(Clone, Default)]
pub(in crate::raft) struct LogRetention(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    bytes_since_snapshot: usize,
    held_until: Option<Instant>,
    is_requested: bool,
    /// The last entry of the latest snapshot that this master has taken.
    snapshot_index: watch::Sender<u64>,
}

impl LogRetention {
    /// Adds the size of an applied entry, and returns the log's size since the last snapshot.
    pub(in crate::raft) fn count(&self, bytes: usize) -> usize {
        let mut state = self.0.lock();
        state.bytes_since_snapshot += bytes;
        state.bytes_since_snapshot
    }

    /// Postpones snapshots for a few seconds, because a catalog transfer is in progress.
    pub(in crate::raft) fn hold(&self) {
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

    pub(super) fn note_snapshot(&self, index: u64) {
        let mut state = self.0.lock();
        (state.bytes_since_snapshot, state.is_requested) = (0, false);
        state.snapshot_index.send_replace(index);
    }

    /// Follows the last entry of the snapshots that this master takes. It is 0 before the first.
    pub(in crate::raft) fn snapshots(&self) -> watch::Receiver<u64> {
        self.0.lock().snapshot_index.subscribe()
    }
}
