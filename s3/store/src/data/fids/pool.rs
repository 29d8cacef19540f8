//! Decides which of a gateway's fid batches a needle uses, and when a batch is opened or retired.
//! This file does no I/O.

use std::{sync::Arc, time::Duration};

use dulse_shared::clock::BootTime;

use super::open_batch::{NeedleState, NewNeedle, OpenBatch, SizeClass};
use crate::data::needles::FidRequest;

/// The maximum number of fids in a batch. One catalog row per thousand needles costs almost
/// nothing, and a sealed batch of this size is examined in a second.
const MAX_BATCH_FIDS: u64 = 1_000;
/// The minimum number of fids in a batch for small needles. Such a batch gets a few times as many
/// fids as were used since the previous one was opened.
const MIN_BATCH_FIDS: u64 = 16;
/// The number of open batches over which large needles are spread in rotation.
const LARGE_BATCHES: usize = 4;
/// A batch for large needles is sized at the bytes that the gateway has stored in such needles,
/// divided by this, within the bounds below. The masters balance the disks batch by batch, so each
/// batch must be small relative to the total.
const LARGE_BATCH_DIVISOR: u64 = 64;
pub(super) const MIN_LARGE_BATCH_BYTES: u64 = 16 << 20;
const MAX_LARGE_BATCH_BYTES: u64 = 256 << 20;
/// The next batch for small needles is opened when the current one has only its size divided by
/// this left, so that only one upload waits for the opening.
const RESERVE_DIVISOR: u64 = 5;
/// The number of needles after which the oldest batch is replaced, provided that no batch was
/// opened for `RENEWAL_INTERVAL`. Only a new batch lets the masters choose a server that has joined
/// since.
const RENEWAL_NEEDLES: u64 = 8;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// The maximum number of retired batches that wait to be closed. Any more are abandoned, as they
/// would be by a crash.
const MAX_RETIRED: usize = 1_000;
/// The age at which a batch is retired, long before the garbage collector presumes its gateway
/// dead.
const MAX_BATCH_AGE_SECS: u64 = 3_600;

#[derive(Default)]
pub(super) struct Pool {
    pub(super) active: Vec<Arc<OpenBatch>>,
    pub(super) retired: Vec<Arc<OpenBatch>>,
    turn: usize,
    pub(super) prefers_local_from: BootTime,
    pub(super) opening_paused_until: BootTime,
    /// The most recent opening of a batch, indexed by [`SizeClass`].
    last_openings: [LastOpening; 2],
    /// The total size of the large needles that this process has allocated fids for.
    large_bytes: u64,
}

#[derive(Clone, Copy, Default)]
struct LastOpening {
    at: BootTime,
    needles_since: u64,
}

impl Pool {
    fn is_renewal_due(&self, class: SizeClass, now: BootTime) -> bool {
        let LastOpening { at, needles_since } = self.last_openings[class as usize];
        needles_since >= RENEWAL_NEEDLES && now.since(at) >= RENEWAL_INTERVAL
    }

    /// Adds a batch, and retires those that it replaces.
    pub(super) fn add(&mut self, batch: OpenBatch) {
        let class = batch.class;
        let at = batch.opened_at;
        if self.is_renewal_due(class, at) {
            let oldest = self.active_for(class).next().map(|oldest| oldest.fence.batch.first);
            self.retire(|other| Some(other.fence.batch.first) == oldest);
        }
        if class == SizeClass::Large {
            self.retire(OpenBatch::has_reached_its_size);
        }
        self.last_openings[class as usize] = LastOpening { at, needles_since: 0 };
        self.active.push(Arc::new(batch));
    }

    pub(super) fn retire(&mut self, is_meant: impl Fn(&OpenBatch) -> bool) {
        self.retired.extend(self.active.extract_if(.., |batch| is_meant(batch)));
        self.retired.truncate(MAX_RETIRED);
    }

    pub(super) fn retire_spent(&mut self, now: BootTime) {
        self.retire(|batch| {
            let usage = batch.usage.lock();
            usage.needs_examination
                || batch.fence.batch.fid(usage.handed_out).is_none()
                || now.since(batch.opened_at).as_secs() >= MAX_BATCH_AGE_SECS
        });
    }

    /// Returns the retired batches that no upload uses any more, and that no other task is closing.
    pub(super) fn idle(&self) -> impl Iterator<Item = &Arc<OpenBatch>> {
        self.retired.iter().filter(|batch| Arc::strong_count(batch) == 1)
    }

    /// Drops a retired batch that has been closed or sealed.
    pub(super) fn forget(&mut self, batch: &Arc<OpenBatch>) {
        self.retired.retain(|other| !Arc::ptr_eq(other, batch));
    }

    fn active_for(&self, class: SizeClass) -> impl Iterator<Item = &Arc<OpenBatch>> {
        self.active.iter().filter(move |batch| batch.class == class)
    }

    /// Whether another batch should be opened.
    pub(super) fn is_low(&mut self, class: SizeClass, now: BootTime) -> bool {
        self.retire_spent(now);
        let batches: Vec<_> = self.active_for(class).collect();
        match (class, &batches[..]) {
            _ if self.is_renewal_due(class, now) => true,
            (SizeClass::Large, _) => {
                batches.iter().filter(|batch| !batch.has_reached_its_size()).count() < LARGE_BATCHES
            }
            (SizeClass::Small, [only]) => {
                let count = only.fence.batch.count;
                count.saturating_sub(only.usage.lock().handed_out) <= count / RESERVE_DIVISOR
            }
            (SizeClass::Small, _) => batches.is_empty(),
        }
    }

    /// Builds the request to the masters for a new batch, whose first needle has `size` bytes.
    pub(super) fn next_request(&self, class: SizeClass, size: u64, now: BootTime) -> FidRequest {
        let (count, total_bytes) = match class {
            SizeClass::Small => {
                let used = self.last_openings[class as usize].needles_since;
                let count = (4 * used).clamp(MIN_BATCH_FIDS, MAX_BATCH_FIDS);
                (count, count * size.max(1 << 10))
            }
            SizeClass::Large => {
                let bytes = self.large_bytes / LARGE_BATCH_DIVISOR;
                (MAX_BATCH_FIDS, bytes.clamp(MIN_LARGE_BATCH_BYTES, MAX_LARGE_BATCH_BYTES))
            }
        };
        FidRequest { count, total_bytes, prefers_local: now >= self.prefers_local_from }
    }

    pub(super) fn take(&mut self, class: SizeClass, size: u64) -> Option<NewNeedle> {
        let mut position = 0;
        self.last_openings[class as usize].needles_since += 1;
        if class == SizeClass::Large {
            self.turn = self.turn.wrapping_add(1);
            self.large_bytes += size;
            position = self.turn.checked_rem(self.active_for(class).count())?;
        }
        let batch = self.active_for(class).nth(position)?;
        let mut usage = batch.usage.lock();
        let fid = batch.fence.batch.fid(usage.handed_out)?;
        usage.handed_out += 1;
        usage.bytes += size;
        Some(NewNeedle {
            fid,
            batch: batch.clone(),
            stage: NeedleState::Writing,
            failed_attempts: Vec::new(),
        })
    }
}
