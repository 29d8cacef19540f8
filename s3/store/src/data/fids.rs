//! Fids for new needles, and what becomes of each one.
//!
//! A needle ends in one of three ways. A commit references it; or its upload fails for certain, and it is
//! released; or nobody knows, and its batch is sealed and examined. A crash is the third case.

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
        batches::{self, Batch, Fence},
        garbage::Garbage,
        store::Store,
        transaction::Transaction,
    },
};

/// One row per thousand needles costs nothing, and a sealed batch is examined in a second.
const MAX_BATCH_FIDS: u64 = 1_000;
/// A batch for small needles has a few times as many fids as were used since the previous one, and at least these.
const MIN_BATCH_FIDS: u64 = 16;
/// Batches that large needles use in turn.
const LARGE_BATCHES: usize = 4;
/// Such a batch takes this fraction of what the gateway has stored, within these bounds. The masters balance the
/// disks batch by batch, so each must be small beside the total.
const LARGE_BATCH_DIVISOR: u64 = 64;
const MIN_LARGE_BATCH_BYTES: u64 = 16 << 20;
const MAX_LARGE_BATCH_BYTES: u64 = 256 << 20;
/// Small needles use one batch until it is spent. The next is opened when this fraction is left, so that
/// no upload but one waits for it.
const RESERVE_DIVISOR: u64 = 5;
/// The oldest batch is replaced once this many needles and this time have passed without a new one. Only then can
/// the masters choose a server that has joined.
const RENEWAL_NEEDLES: u64 = 8;
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// After a volume failed, the masters would prefer it again until they have noticed.
const LOCALITY_PAUSE: Duration = Duration::from_secs(3);
/// After a batch could not be opened, the open ones are used for this long without another attempt.
const OPENING_PAUSE: Duration = Duration::from_secs(5);
/// Retired batches that await a commit. Beyond this they are abandoned, as by a crash.
const MAX_RETIRED: usize = 1_000;
/// A batch is retired long before the collector presumes its owner dead.
const MAX_BATCH_AGE_SECS: u64 = 3_600;

/// Which batches a needle's fid comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SizeClass {
    /// One batch, so that small needles share the syncs of one volume.
    Small,
    /// Several, so that large needles use many disks.
    Large,
}

struct OpenBatch {
    fence: Fence,
    class: SizeClass,
    /// What the masters were told to expect. A batch for large needles is replaced when it has taken this much.
    total_bytes: u64,
    opened_at: BootTime,
    usage: Mutex<Usage>,
}

#[derive(Default)]
struct Usage {
    handed_out: u64,
    bytes: u64,
    /// Needles to release, at most one entry per fid.
    rejected: Vec<(Fid, Stage)>,
    needs_examination: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The write is unacknowledged, and may still arrive.
    Writing,
    Written,
    /// A commit that references it was sent, and its outcome is unknown.
    Committing,
    /// By an object, a part or a garbage entry.
    Referenced,
}

/// A needle that no row references yet. Dropping it reports its fate to its batch.
pub struct NewNeedle {
    pub fid: Fid,
    batch: Arc<OpenBatch>,
    stage: Stage,
    /// Earlier writes of the same bytes, which failed but may have left a needle. The commit that references
    /// this one releases them: otherwise a rebuild could bring the object back after its deletion.
    failed_attempts: Vec<NewNeedle>,
}

impl NewNeedle {
    pub(crate) fn mark_written(&mut self, failed_attempts: Vec<Self>) {
        self.stage = Stage::Written;
        self.failed_attempts = failed_attempts;
    }

    fn batches(&self) -> impl Iterator<Item = Arc<OpenBatch>> {
        self.failed_attempts.iter().chain([self]).map(|needle| needle.batch.clone())
    }
}

/// Deletes one needle of a complete upload, so that no rebuild can restore it, whatever becomes of the catalog.
pub(crate) async fn make_incomplete(
    store: &Store,
    needles: &dyn NeedleStore,
    upload: &mut [NewNeedle],
) -> Result<()> {
    if upload.first().is_none_or(|needle| needle.stage != Stage::Written) {
        return Ok(());
    }
    // A failed write may still arrive, and take the deleted needle's place.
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
    needle.stage = Stage::Referenced;
    needles.delete(needle.fid).await
}

impl Drop for NewNeedle {
    fn drop(&mut self) {
        if self.stage == Stage::Referenced {
            self.failed_attempts.iter_mut().for_each(|released| released.stage = Stage::Referenced);
        }
        match self.stage {
            Stage::Writing | Stage::Written => {
                self.batch.usage.lock().rejected.push((self.fid, self.stage))
            }
            Stage::Committing => self.batch.usage.lock().needs_examination = true,
            Stage::Referenced => {}
        }
    }
}

/// One gateway's batches.
pub struct Fids {
    pub gateway: String,
    /// Distinguishes this run from earlier ones of the same gateway.
    pub run: u64,
    pool: Mutex<Pool>,
    /// Lets one request open a batch. The others use what is left, or wait for it.
    opening: tokio::sync::Semaphore,
}

#[derive(Default)]
struct Pool {
    active: Vec<Arc<OpenBatch>>,
    retired: Vec<Arc<OpenBatch>>,
    turn: usize,
    locality_paused_until: BootTime,
    opening_paused_until: BootTime,
    /// By [`SizeClass`].
    last_openings: [Opening; 2],
    /// What all batches of this run have taken.
    large_bytes: u64,
}

#[derive(Clone, Copy, Default)]
struct Opening {
    at: BootTime,
    needles_since: u64,
}

impl Pool {
    fn is_renewal_due(&self, class: SizeClass, now: BootTime) -> bool {
        let Opening { at, needles_since } = self.last_openings[class as usize];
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
            self.retire(OpenBatch::is_overdrawn);
        }
        self.last_openings[class as usize] = Opening { at, needles_since: 0 };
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
                batches.iter().filter(|batch| !batch.is_overdrawn()).count() < LARGE_BATCHES
            }
            (SizeClass::Small, [only]) => {
                let count = only.fence.batch.count;
                count.saturating_sub(only.usage.lock().handed_out) <= count / RESERVE_DIVISOR
            }
            (SizeClass::Small, _) => batches.is_empty(),
        }
    }

    /// The request for a batch that a needle of `size` bytes opens.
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
            stage: Stage::Writing,
            failed_attempts: Vec::new(),
        })
    }
}

impl Fids {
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
        // Or each retry during a migration would leave a needle that nothing can release.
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
                // Boxed, or the future of every upload would be as large.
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

    /// Stops using all batches, because others may be on the same stalled disk, and each would cost an attempt. Of
    /// the uploads that leave that disk together, only the first does this.
    pub(crate) fn avoid_stalled_disk(&self, now: BootTime) {
        let mut pool = self.pool.lock();
        if now >= pool.locality_paused_until {
            pool.retire(|_| true);
        }
    }

    /// Takes the next fids from any volumes, because the local ones may all be failing.
    pub(crate) fn pause_locality(&self, now: BootTime) {
        self.pool.lock().locality_paused_until = now.plus(LOCALITY_PAUSE);
    }

    /// Commits a transaction that references new needles, fenced by their batches.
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
        needles.iter_mut().for_each(|needle| needle.stage = Stage::Committing);
        let outcome = txn.commit().await;
        let stage = match outcome {
            Ok(true) => Stage::Referenced,
            Err(Error::OutcomeUnknown(_)) => Stage::Committing,
            Ok(false) | Err(_) => Stage::Written,
        };
        needles.iter_mut().for_each(|needle| needle.stage = stage);
        if outcome == Ok(false) && self.retire_if_sealed(store, batches).await? {
            return Err(Error::BatchSealed);
        }
        outcome
    }

    /// If one batch was sealed the others probably were too, so all are retired.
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

    /// Closes all batches, once no upload is running.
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
    /// Such a batch is used only until another can be opened, so that uploads outlast an outage of the masters.
    fn is_overdrawn(&self) -> bool {
        self.class == SizeClass::Large && self.usage.lock().bytes >= self.total_bytes
    }

    /// Fenced, because a rebuild may have adopted the needles of a sealed batch.
    async fn release_rejected(&self, store: &Store) -> Result<()> {
        let rejected = self.usage.lock().rejected.clone();
        if rejected.is_empty() {
            return Ok(());
        }
        let now = store.now().await?;
        let mut txn = store.begin();
        self.fence.require(&mut txn);
        for (fid, stage) in &rejected {
            let due_ms = if *stage == Stage::Written { now.trusted_ms } else { now.garbage_due_ms };
            Garbage::of_needles(vec![*fid]).enqueue(&mut txn.writes, due_ms)?;
        }
        let is_released = txn.commit().await?;
        let mut usage = self.usage.lock();
        usage.needs_examination |= !is_released;
        usage.rejected.retain(|entry| !rejected.contains(entry));
        Ok(())
    }
}
