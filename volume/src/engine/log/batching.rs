//! How queued writes are grouped into batches.
//!
//! Small writes are batched in arrival order. A large write is a batch of its own, because it takes
//! long to write and sync. Large writes and small batches alternate, so neither kind starves.
//!
//! Records commit in log order, so a write waits for everything that was appended before it. The
//! [`AppendWindow`] therefore keeps writes in the queue, where small ones can still overtake large ones,
//! until the other replicas have caught up.

use std::collections::VecDeque;

use super::queue::QueuedWrite;

/// The maximum number of writes in a batch. More would hardly amortize the sync further, and would
/// add latency.
pub(super) const BATCH_WRITES: usize = 1024;
/// The maximum size of a batch, unless a single needle is larger.
const BATCH_BYTES: u64 = 32 << 20;

/// The maximum number of uncommitted large writes. With two, one is transferred while the other
/// replicas sync the previous one.
const MAX_UNCOMMITTED_LARGE: usize = 2;

/// Whether small writes, and whether large writes, may be appended now. At most two large writes
/// and two full batches of small ones are ever uncommitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct AppendWindow {
    admits_small: bool,
    admits_large: bool,
}

impl AppendWindow {
    pub(super) const OPEN: Self = Self { admits_small: true, admits_large: true };

    /// The window that remains while `large_records` large records and `small_bytes` bytes of small
    /// ones are uncommitted.
    pub(super) fn after(large_records: usize, small_bytes: u64) -> Self {
        Self {
            admits_small: small_bytes < BATCH_BYTES,
            admits_large: large_records < MAX_UNCOMMITTED_LARGE,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct QueuedWrites {
    small: VecDeque<QueuedWrite>,
    large: VecDeque<QueuedWrite>,
    /// Whether small writes go next, because the last batch was a large write.
    is_turn_of_small: bool,
}

impl QueuedWrites {
    pub(super) fn push(&mut self, queued: QueuedWrite) {
        let lane = if queued.write.is_large() { &mut self.large } else { &mut self.small };
        lane.push_back(queued);
    }

    pub(super) fn len(&self) -> usize {
        self.small.len() + self.large.len()
    }

    /// The number of writes of the kinds that `window` admits.
    pub(super) fn admitted(&self, window: AppendWindow) -> usize {
        let small = if window.admits_small { self.small.len() } else { 0 };
        let large = if window.admits_large { self.large.len() } else { 0 };
        small + large
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Removes the next batch, which is empty if `window` admits no queued write.
    pub(super) fn take_batch(&mut self, window: AppendWindow) -> Vec<QueuedWrite> {
        let has_small = window.admits_small && !self.small.is_empty();
        let has_large = window.admits_large && !self.large.is_empty();
        let takes_small = has_small && (self.is_turn_of_small || !has_large);
        self.is_turn_of_small = !takes_small;
        if takes_small {
            take_small(&mut self.small)
        } else {
            self.large.pop_front_if(|_| has_large).into_iter().collect()
        }
    }
}

fn take_small(small: &mut VecDeque<QueuedWrite>) -> Vec<QueuedWrite> {
    let mut count = 0;
    let mut bytes = 0;
    for queued in small.iter().take(BATCH_WRITES) {
        bytes += queued.write.weight();
        if count > 0 && bytes > BATCH_BYTES {
            break;
        }
        count += 1;
    }
    small.drain(..count).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use dulse_shared::{
        clock::BootTime,
        id::{Cookie, NeedleKey},
    };

    use super::{
        super::{queue::Client, write::Write},
        *,
    };
    use crate::{
        disk::NoFile,
        engine::needle_data::{NeedleData, Spool},
        format::{NeedleMeta, NewNeedle},
    };

    fn put(key: u64, data: NeedleData) -> QueuedWrite {
        let key = NeedleKey::new(key).unwrap();
        let meta = NeedleMeta::default();
        let needle = NewNeedle { key, cookie: Cookie(1), data, checksum: 0, meta };
        let (client, _) = Client::new(None);
        QueuedWrite { write: Write::Put(needle), condition: None, client, at: BootTime::default() }
    }

    fn keys(batch: &[QueuedWrite]) -> Vec<u64> {
        let key = |queued: &QueuedWrite| match &queued.write {
            Write::Put(needle) => needle.key.as_u64(),
            Write::Delete { .. } | Write::Expire { .. } => 0,
        };
        batch.iter().map(key).collect()
    }

    #[tokio::test]
    async fn small_and_spooled_writes_take_turns_and_a_spooled_one_goes_alone() {
        let small = |key| put(key, Bytes::new().into());
        let spooled = |key| put(key, NeedleData::Spooled(Spool::new(Arc::new(NoFile), 9)));
        let mut waiting = QueuedWrites::default();
        for queued in [small(1), small(2), spooled(3), spooled(4), spooled(5), small(6)] {
            waiting.push(queued);
        }
        assert_eq!(
            keys(&waiting.take_batch(AppendWindow::OPEN)),
            [3],
            "the small ones had the turn before"
        );
        assert_eq!(keys(&waiting.take_batch(AppendWindow::OPEN)), [1, 2, 6]);
        waiting.push(small(7));
        assert_eq!(keys(&waiting.take_batch(AppendWindow::OPEN)), [4]);
        assert_eq!(keys(&waiting.take_batch(AppendWindow::OPEN)), [7]);
        assert_eq!(keys(&waiting.take_batch(AppendWindow::OPEN)), [5]);
        assert!(waiting.is_empty() && waiting.take_batch(AppendWindow::OPEN).is_empty());
    }

    #[tokio::test]
    async fn each_kind_of_write_waits_only_for_its_own_part_of_the_window() {
        let mut waiting = QueuedWrites::default();
        waiting.push(put(1, Bytes::from(vec![0; 2 << 20]).into()));
        waiting.push(put(2, Bytes::new().into()));
        assert!(waiting.take_batch(AppendWindow::after(2, BATCH_BYTES)).is_empty());
        assert_eq!(keys(&waiting.take_batch(AppendWindow::after(2, 0))), [2]);
        assert_eq!(waiting.admitted(AppendWindow::after(2, 0)), 0);
        assert_eq!(keys(&waiting.take_batch(AppendWindow::after(1, BATCH_BYTES))), [1]);
    }

    #[tokio::test]
    async fn a_batch_ends_where_it_has_enough_bytes() {
        let mut waiting = QueuedWrites::default();
        let half = Bytes::from(vec![0; 20 << 20]);
        for key in 1..=3 {
            waiting.push(put(key, half.clone().into()));
        }
        assert_eq!(keys(&waiting.take_batch(AppendWindow::OPEN)), [1]);
        assert_eq!(keys(&waiting.take_batch(AppendWindow::OPEN)), [2]);
        assert_eq!(waiting.len(), 1);
    }
}
