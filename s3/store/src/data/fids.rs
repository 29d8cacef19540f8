//! Allocates fids for new needles in batches, and tracks what becomes of each needle.
//!
//! There are three outcomes. A commit references the needle. Or its upload definitely fails, and it
//! is queued for deletion. Or the outcome is unknown, as after a crash, and its batch is sealed and
//! examined for unreferenced needles.

#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use dulse_shared::{
    clock::BootTime,
    id::Fid,
    wire::{Code, Problem},
};
use parking_lot::Mutex;

use super::needles::{FidRequest, NeedleStore};
use crate::{
    error::{Error, Result},
    metadata::{
        batches::{self, Batch, BatchFence},
        garbage::Garbage,
        store::Store,
        transaction::Transaction,
    },
};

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
const MIN_LARGE_BATCH_BYTES: u64 = 16 << 20;
const MAX_LARGE_BATCH_BYTES: u64 = 256 << 20;
/// The next batch for small needles is opened when the current one has only its size divided by
/// this left, so that only one upload waits for the opening.
const RESERVE_DIVISOR: u64 = 5;
/// The number of needles after which the oldest batch is replaced, provided that no batch was
/// opened for `RENEWAL_INTERVAL`. Only a new batch lets the masters choose a server that has joined
/// since.
const RENEWAL_NEEDLES: u64 = 8;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// How long the gateway stops asking for local volumes after a write failed. The masters would
/// otherwise choose the failed volume again until they notice.
const LOCALITY_PAUSE: Duration = Duration::from_secs(3);
/// How long the open batches are used without another attempt, after opening a new one failed.
const OPENING_PAUSE: Duration = Duration::from_secs(5);
/// The maximum number of retired batches that wait to be closed. Any more are abandoned, as they
/// would be by a crash.
const MAX_RETIRED: usize = 1_000;
/// The age at which a batch is retired, long before the garbage collector presumes its gateway
/// dead.
const MAX_BATCH_AGE_SECS: u64 = 3_600;

/// The size class of a needle, which decides the batches that its fid comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SizeClass {
    /// Small needles all use one batch, so that they share the syncs of one volume.
    Small,
    /// Large needles rotate over several batches, so that they use many disks.
    Large,
}

struct OpenBatch {
    fence: BatchFence,
    class: SizeClass,
    /// The number of bytes that the masters were told to expect. A batch for large needles is
    /// replaced once it has received this much.
    total_bytes: u64,
    opened_at: BootTime,
    usage: Mutex<BatchUsage>,
}

#[derive(Default)]
struct BatchUsage {
    handed_out: u64,
    bytes: u64,
    /// The needles of failed uploads that are yet to be queued for deletion, with at most one entry
    /// per fid.
    rejected: Vec<(Fid, NeedleState)>,
    needs_examination: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum NeedleState {
    /// The write is unacknowledged, and may still arrive.
    Writing,
    Written,
    /// A commit that references the needle was sent, and its outcome is unknown.
    Committing,
    /// A committed row references the needle: an object, a part or a garbage entry.
    Referenced,
}

/// A needle that no row references yet. Dropping it tells its batch whether it was committed, must
/// be deleted, or has an unknown outcome.
pub struct NewNeedle {
    pub fid: Fid,
    batch: Arc<OpenBatch>,
    stage: NeedleState,
    /// Earlier writes of the same bytes, which failed but may each have left a needle. The commit
    /// that references this needle queues them for deletion, because a rebuild could otherwise
    /// bring the object back after it is deleted.
    failed_attempts: Vec<NewNeedle>,
}

impl NewNeedle {
    pub(crate) fn mark_written(&mut self, failed_attempts: Vec<Self>) {
        self.stage = NeedleState::Written;
        self.failed_attempts = failed_attempts;
    }

    fn batches(&self) -> impl Iterator<Item = Arc<OpenBatch>> {
        self.failed_attempts.iter().chain([self]).map(|needle| needle.batch.clone())
    }
}

/// Deletes one needle of a rejected upload that was stored in full, so that no rebuild can restore
/// the upload, whatever happens to the catalog.
pub(crate) async fn make_incomplete(
    store: &Store,
    needles: &dyn NeedleStore,
    upload: &mut [NewNeedle],
) -> Result<()> {
    if upload.first().is_none_or(|needle| needle.stage != NeedleState::Written) {
        return Ok(());
    }
    // Choose a needle without failed attempts: such a write may still arrive, and take the deleted
    // needle's place.
    let Some(needle) = upload.iter_mut().find(|needle| needle.failed_attempts.is_empty()) else {
        let text = "a volume server failed during the upload: try again";
        return Err(Problem::new(Code::VolumeUnavailable, text).into());
    };
    let mut txn = store.begin();
    needle.batch.fence.require(&mut txn);
    Garbage::of_needles(vec![needle.fid])
        .enqueue(&mut txn.writes, store.now().await?.trusted_ms)?;
    if !txn.commit().await? {
        return Err(Error::BatchSealed);
    }
    needle.stage = NeedleState::Referenced;
    needles.delete(needle.fid).await
}

impl Drop for NewNeedle {
    fn drop(&mut self) {
        if self.stage == NeedleState::Referenced {
            self.failed_attempts
                .iter_mut()
                .for_each(|released| released.stage = NeedleState::Referenced);
        }
        match self.stage {
            NeedleState::Writing | NeedleState::Written => {
                self.batch.usage.lock().rejected.push((self.fid, self.stage))
            }
            NeedleState::Committing => self.batch.usage.lock().needs_examination = true,
            NeedleState::Referenced => {}
        }
    }
}

/// One gateway's fid batches, from which it allocates the fids of new needles.
pub struct FidAllocator {
    pub gateway: String,
    /// A random id that distinguishes this process from earlier runs of the same gateway.
    pub run: u64,
    pool: Mutex<Pool>,
    /// Allows only one request at a time to open a batch. The others use the remaining fids, or
    /// wait.
    opening: tokio::sync::Semaphore,
}

#[derive(Default)]
struct Pool {
    active: Vec<Arc<OpenBatch>>,
    retired: Vec<Arc<OpenBatch>>,
    turn: usize,
    locality_paused_until: BootTime,
    opening_paused_until: BootTime,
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
    fn add(&mut self, batch: OpenBatch) {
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

    fn retire(&mut self, is_meant: impl Fn(&OpenBatch) -> bool) {
        self.retired.extend(self.active.extract_if(.., |batch| is_meant(batch)));
        self.retired.truncate(MAX_RETIRED);
    }

    fn retire_spent(&mut self, now: BootTime) {
        self.retire(|batch| {
            let usage = batch.usage.lock();
            usage.needs_examination
                || batch.fence.batch.fid(usage.handed_out).is_none()
                || now.since(batch.opened_at).as_secs() >= MAX_BATCH_AGE_SECS
        });
    }

    fn active_for(&self, class: SizeClass) -> impl Iterator<Item = &Arc<OpenBatch>> {
        self.active.iter().filter(move |batch| batch.class == class)
    }

    /// Whether another batch should be opened.
    fn is_low(&mut self, class: SizeClass, now: BootTime) -> bool {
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
    fn next_request(&self, class: SizeClass, size: u64, now: BootTime) -> FidRequest {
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
        FidRequest { count, total_bytes, prefers_local: now >= self.locality_paused_until }
    }

    fn take(&mut self, class: SizeClass, size: u64) -> Option<NewNeedle> {
        let mut position = 0;
        self.last_openings[class as usize].needles_since += 1;
        if class == SizeClass::Large {
            (self.turn, self.large_bytes) = (self.turn.wrapping_add(1), self.large_bytes + size);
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

impl FidAllocator {
    pub(crate) fn new(gateway: String, run: u64) -> Self {
        Self { gateway, run, pool: Mutex::default(), opening: tokio::sync::Semaphore::new(1) }
    }

    pub async fn take(
        &self,
        store: &Store,
        needles: &dyn NeedleStore,
        mut class: SizeClass,
        size: u64,
    ) -> Result<NewNeedle> {
        // Fail early while a migration pauses writes. Otherwise each retry would leave a needle
        // that nothing can release.
        store.catalog().check_writable()?;
        if store.clock.boot() < self.pool.lock().locality_paused_until {
            class = SizeClass::Large;
        }
        loop {
            {
                let mut pool = self.pool.lock();
                let now = store.clock.boot();
                let may_open =
                    self.opening.available_permits() > 0 && now >= pool.opening_paused_until;
                if !(pool.is_low(class, now) && may_open)
                    && let Some(needle) = pool.take(class, size)
                {
                    return Ok(needle);
                }
            }
            let _permit = self.opening.acquire().await.map_err(Error::internal)?;
            if self.pool.lock().is_low(class, store.clock.boot()) {
                // Boxed to keep the future of every other upload small.
                if let Err(error) = Box::pin(self.open(store, needles, class, size)).await {
                    let mut pool = self.pool.lock();
                    pool.opening_paused_until = store.clock.boot().plus(OPENING_PAUSE);
                    let Some(needle) = pool.take(class, size) else { return Err(error) };
                    tracing::warn!(
                        "cannot open a batch of fids, so an earlier one is used: {error}"
                    );
                    return Ok(needle);
                }
            }
        }
    }

    async fn open(
        &self,
        store: &Store,
        needles: &dyn NeedleStore,
        class: SizeClass,
        size: u64,
    ) -> Result<()> {
        let request = self.pool.lock().next_request(class, size, store.clock.boot());
        let (first, count) = needles.assign(request).await?;
        let opened_at = store.clock.boot();
        let opened_secs = store.now().await?.trusted_ms / 1_000;
        let batch = Batch { first, count, opened_secs, owner: (self.gateway.clone(), self.run) };
        let fence = batches::open(store, &batch).await?;
        let total_bytes = request.total_bytes;
        let batch = OpenBatch { fence, class, total_bytes, opened_at, usage: Mutex::default() };
        self.pool.lock().add(batch);
        Ok(())
    }

    /// Stops using the volume that refused this needle.
    pub(crate) fn avoid(&self, needle: &NewNeedle) {
        self.pool.lock().retire(|batch| batch.fence.batch.first.volume == needle.fid.volume);
    }

    /// Retires all batches after a disk has stalled, because others may be on the same disk, and
    /// each would cost a failed attempt. If several uploads leave that disk at once, only the first
    /// has an effect.
    pub(crate) fn avoid_stalled_disk(&self, now: BootTime) {
        let mut pool = self.pool.lock();
        if now >= pool.locality_paused_until {
            pool.retire(|_| true);
        }
    }

    /// Stops preferring local volumes for a while, because they may all be failing.
    pub(crate) fn pause_locality(&self, now: BootTime) {
        self.pool.lock().locality_paused_until = now.plus(LOCALITY_PAUSE);
    }

    /// Commits a transaction that references new needles, on the condition that their batches are
    /// still open. Returns false on a conflict, and fails if a batch was sealed.
    pub async fn commit(
        &self,
        store: &Store,
        txn: &mut Transaction<'_>,
        needles: &mut [NewNeedle],
    ) -> Result<bool> {
        let batches: Vec<_> = needles.iter().flat_map(NewNeedle::batches).collect();
        batches.iter().for_each(|batch| batch.fence.require(txn));
        let failed = needles
            .iter()
            .flat_map(|needle| &needle.failed_attempts)
            .map(|needle| needle.fid)
            .collect();
        Garbage::of_needles(failed).enqueue(&mut txn.writes, store.now().await?.garbage_due_ms)?;
        needles.iter_mut().for_each(|needle| needle.stage = NeedleState::Committing);
        let outcome = txn.commit().await;
        let stage = match outcome {
            Ok(true) => NeedleState::Referenced,
            Err(Error::OutcomeUnknown(_)) => NeedleState::Committing,
            Ok(false) | Err(_) => NeedleState::Written,
        };
        needles.iter_mut().for_each(|needle| needle.stage = stage);
        if outcome == Ok(false) && self.retire_if_sealed(store, batches).await? {
            return Err(Error::BatchSealed);
        }
        outcome
    }

    /// Returns whether any of these batches was sealed. If so, all open batches are retired,
    /// because they were probably sealed too.
    async fn retire_if_sealed(&self, store: &Store, batches: Vec<Arc<OpenBatch>>) -> Result<bool> {
        let keys: Vec<String> = batches.iter().map(|batch| batch.fence.key.clone()).collect();
        let rows = store.catalog().get(&keys).await?;
        let mut is_sealed = false;
        for (batch, row) in batches.iter().zip(rows) {
            is_sealed |= !batch.fence.follow(row);
        }
        if is_sealed {
            self.pool.lock().retire(|_| true);
        }
        Ok(is_sealed)
    }

    /// Queues the needles of failed uploads for deletion.
    pub(crate) async fn release_rejected(&self, store: &Store) -> Result<()> {
        let batches = {
            let pool = self.pool.lock();
            [&pool.active[..], &pool.retired[..]].concat()
        };
        for batch in batches {
            batch.release_rejected(store).await?;
        }
        Ok(())
    }

    /// Closes all batches. Call this only when no upload is running.
    pub async fn close(&self, store: &Store) -> Result<()> {
        self.pool.lock().retire(|_| true);
        self.maintain(store).await
    }

    /// Releases rejected needles, and closes or seals the batches that no upload uses any more.
    pub async fn maintain(&self, store: &Store) -> Result<()> {
        let active = self.pool.lock().active.clone();
        self.retire_if_sealed(store, active).await?;
        let idle: Vec<Arc<OpenBatch>> = {
            let mut pool = self.pool.lock();
            pool.retire_spent(store.clock.boot());
            pool.retired.iter().filter(|batch| Arc::strong_count(batch) == 1).cloned().collect()
        };
        self.release_rejected(store).await?;
        for batch in idle {
            let needs_examination = batch.usage.lock().needs_examination;
            if needs_examination {
                batches::seal(store, &batch.fence.batch).await?;
            } else {
                batches::close(store, &batch.fence).await?;
            }
            self.pool.lock().retired.retain(|other| !Arc::ptr_eq(other, &batch));
        }
        Ok(())
    }
}

impl OpenBatch {
    /// Whether this batch for large needles has received all the bytes that it was opened for. It
    /// is then used only until another can be opened, so that uploads continue through an outage of
    /// the masters.
    fn has_reached_its_size(&self) -> bool {
        self.class == SizeClass::Large && self.usage.lock().bytes >= self.total_bytes
    }

    /// Queues this batch's rejected needles for deletion. The commit requires the batch to be open,
    /// because a rebuild may have restored the needles of a sealed one.
    async fn release_rejected(&self, store: &Store) -> Result<()> {
        let rejected = self.usage.lock().rejected.clone();
        if rejected.is_empty() {
            return Ok(());
        }
        let now = store.now().await?;
        let mut txn = store.begin();
        self.fence.require(&mut txn);
        for (fid, stage) in &rejected {
            let due_ms =
                if *stage == NeedleState::Written { now.trusted_ms } else { now.garbage_due_ms };
            Garbage::of_needles(vec![*fid]).enqueue(&mut txn.writes, due_ms)?;
        }
        let is_released = txn.commit().await?;
        let mut usage = self.usage.lock();
        usage.needs_examination |= !is_released;
        usage.rejected.retain(|entry| !rejected.contains(entry));
        Ok(())
    }
}
