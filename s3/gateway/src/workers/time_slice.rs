//! Tells a worker when to interrupt a range of rows, so that the remainder can be stored or shared.

use std::{
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use dulse_s3_store::metadata::store::Store;
use dulse_shared::clock::BootTime;

/// The length of a time slice: a third of a range's lease, which is never renewed.
const DURATION: Duration = Duration::from_secs(10);
/// The number of deletions after which a range is divided. Dividing takes a scan of the range, so
/// it pays off only where many rows are deleted.
const BUSY_DELETIONS: usize = 200;

/// The time and the deletions that a worker may spend on a range before it stops. The default slice
/// never ends.
#[derive(Default)]
pub(super) struct TimeSlice {
    deadline: Option<BootTime>,
    may_divide: bool,
    deletions: AtomicUsize,
    stopped_at: OnceLock<String>,
}

impl TimeSlice {
    pub(super) fn begin(store: &Store, may_divide: bool) -> Self {
        Self { deadline: Some(store.clock.boot().plus(DURATION)), may_divide, ..Self::default() }
    }

    pub(super) fn count_deletions(&self, count: usize) {
        self.deletions.fetch_add(count, Ordering::Relaxed);
    }

    pub(super) fn should_divide(&self) -> bool {
        self.may_divide && self.deletions.load(Ordering::Relaxed) >= BUSY_DELETIONS
    }

    /// Whether a worker that has handled all rows before `key` must stop. The first such key is
    /// recorded as the start of the remainder.
    pub(super) fn stops_at(&self, store: &Store, key: String) -> bool {
        let is_over = self.should_divide()
            || self.deadline.is_some_and(|deadline| store.clock.boot() >= deadline);
        if is_over {
            self.stopped_at.get_or_init(|| key);
        }
        is_over
    }

    /// The key at which the range's remainder begins, if the worker was stopped.
    pub(super) fn stopped_at(&self) -> Option<String> {
        self.stopped_at.get().cloned()
    }
}
