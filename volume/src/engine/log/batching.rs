//! How queued writes are grouped into batches.
//!
//! Small writes are batched in arrival order. A large write is a batch of its own, because it takes
//! long to write and sync. Large writes and small batches alternate, so a small write never waits
//! for two large ones, and neither kind starves.

use std::collections::VecDeque;

use super::queue::Queued;

/// The most writes in a batch. More would hardly amortize the sync further, and would add latency.
pub(super) const BATCH_WRITES: usize = 1024;
/// The most bytes in a batch, unless a single needle is larger.
const BATCH_BYTES: u64 = 32 << 20;

#[derive(Debug, Default)]
pub(super) struct Waiting {
    small: VecDeque<Queued>,
    large: VecDeque<Queued>,
    /// Whether the last batch was a large write.
    is_turn_of_small: bool,
}

impl Waiting {
    pub(super) fn push(&mut self, queued: Queued) {
        let lane = if queued.write.is_large() { &mut self.large } else { &mut self.small };
        lane.push_back(queued);
    }

    pub(super) fn len(&self) -> usize {
        self.small.len() + self.large.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Removes the next batch, which is empty if nothing is queued.
    pub(super) fn take_batch(&mut self) -> Vec<Queued> {
        let takes_small =
            !self.small.is_empty() && (self.is_turn_of_small || self.large.is_empty());
        self.is_turn_of_small = !takes_small;
        if takes_small {
            take_small(&mut self.small)
        } else {
            self.large.pop_front().into_iter().collect()
        }
    }
}

fn take_small(small: &mut VecDeque<Queued>) -> Vec<Queued> {
    let (mut count, mut bytes) = (0, 0);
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

    fn put(key: u64, data: NeedleData) -> Queued {
        let key = NeedleKey::new(key).unwrap();
        let meta = NeedleMeta::default();
        let needle = NewNeedle { key, cookie: Cookie(1), data, checksum: 0, meta };
        let (client, _) = Client::new(None);
        Queued { write: Write::Put(needle), client, at: BootTime::default() }
    }

    fn keys(batch: &[Queued]) -> Vec<u64> {
        let key = |queued: &Queued| match &queued.write {
            Write::Put(needle) => needle.key.as_u64(),
            Write::Delete { .. } | Write::Expire { .. } => 0,
        };
        batch.iter().map(key).collect()
    }

    #[tokio::test]
    async fn small_and_spooled_writes_take_turns_and_a_spooled_one_goes_alone() {
        let small = |key| put(key, Bytes::new().into());
        let spooled = |key| put(key, NeedleData::Spooled(Spool::new(Arc::new(NoFile), 9)));
        let mut waiting = Waiting::default();
        for queued in [small(1), small(2), spooled(3), spooled(4), spooled(5), small(6)] {
            waiting.push(queued);
        }
        assert_eq!(keys(&waiting.take_batch()), [3], "the small ones had the turn before");
        assert_eq!(keys(&waiting.take_batch()), [1, 2, 6]);
        waiting.push(small(7));
        assert_eq!(keys(&waiting.take_batch()), [4]);
        assert_eq!(keys(&waiting.take_batch()), [7]);
        assert_eq!(keys(&waiting.take_batch()), [5]);
        assert!(waiting.is_empty() && waiting.take_batch().is_empty());
    }

    #[tokio::test]
    async fn a_batch_ends_where_it_has_enough_bytes() {
        let mut waiting = Waiting::default();
        let half = Bytes::from(vec![0; 20 << 20]);
        for key in 1..=3 {
            waiting.push(put(key, half.clone().into()));
        }
        assert_eq!(keys(&waiting.take_batch()), [1]);
        assert_eq!(keys(&waiting.take_batch()), [2]);
        assert_eq!(waiting.len(), 1);
    }
}
