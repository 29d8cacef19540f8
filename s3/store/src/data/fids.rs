//! Allocates fids for new needles in batches, and tracks what becomes of each needle.
//!
//! There are three outcomes. A commit references the needle. Or its upload definitely fails, and it
//! is queued for deletion. Or the outcome is unknown, as after a crash, and its batch is sealed and
//! examined for unreferenced needles.

mod open_batch;
mod pool;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use dulse_shared::{
    clock::BootTime,
    wire::{Code, Problem},
};
use parking_lot::Mutex;

pub use self::open_batch::{NewNeedle, SizeClass};
use self::{
    open_batch::{NeedleState, OpenBatch},
    pool::Pool,
};
use super::needles::NeedleStore;
use crate::{
    error::{Error, Result},
    metadata::{
        gc::{
            batches::{self, Batch, BatchFence},
            garbage::Garbage,
        },
        store::Store,
        transaction::Transaction,
    },
};

/// How long the gateway stops asking for local volumes after a write failed. The masters would
/// otherwise choose the failed volume again until they notice.
const LOCAL_PREFERENCE_PAUSE: Duration = Duration::from_secs(3);
/// How long the open batches are used without another attempt, after opening a new one failed.
const OPENING_PAUSE: Duration = Duration::from_secs(5);
/// The maximum number of batches that the commit which opens another closes.
const MAX_CLOSED_PER_OPENING: usize = 32;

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
        if store.clock.boot() < self.pool.lock().prefers_local_from {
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
        let spent: Vec<Arc<OpenBatch>> = {
            let pool = self.pool.lock();
            let closable = pool.idle().filter(|batch| batch.is_settled());
            closable.take(MAX_CLOSED_PER_OPENING).cloned().collect()
        };
        let fences: Vec<&BatchFence> = spent.iter().map(|batch| &batch.fence).collect();
        let fence = batches::open(store, &batch, &fences).await?;
        let total_bytes = request.total_bytes;
        let batch = OpenBatch { fence, class, total_bytes, opened_at, usage: Mutex::default() };
        let mut pool = self.pool.lock();
        spent.iter().for_each(|batch| pool.forget(batch));
        pool.add(batch);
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
        if now >= pool.prefers_local_from {
            pool.retire(|_| true);
        }
    }

    /// Stops preferring local volumes for a while, because they may all be failing.
    pub(crate) fn suspend_local_preference(&self, now: BootTime) {
        self.pool.lock().prefers_local_from = now.plus(LOCAL_PREFERENCE_PAUSE);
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
            pool.idle().cloned().collect()
        };
        self.release_rejected(store).await?;
        for batch in idle {
            let needs_examination = batch.usage.lock().needs_examination;
            if needs_examination {
                batches::seal(store, &batch.fence.batch).await?;
            } else {
                batches::close(store, &batch.fence).await?;
            }
            self.pool.lock().forget(&batch);
        }
        Ok(())
    }
}
