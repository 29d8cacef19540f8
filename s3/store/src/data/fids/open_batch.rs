//! An open batch of fids, and the new needles that report their outcome to it.

use std::sync::Arc;

use dulse_shared::{clock::BootTime, id::Fid};
use parking_lot::Mutex;

use crate::{
    error::Result,
    metadata::{
        gc::{batches::BatchFence, garbage::Garbage},
        store::Store,
    },
};

/// The size class of a needle, which decides the batches that its fid comes from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SizeClass {
    /// Small needles all use one batch, so that they share the syncs of one volume.
    Small,
    /// Large needles rotate over several batches, so that they use many disks.
    Large,
}

pub(super) struct OpenBatch {
    pub(super) fence: BatchFence,
    pub(super) class: SizeClass,
    /// The number of bytes that the masters were told to expect. A batch for large needles is
    /// replaced once it has received this much.
    pub(super) total_bytes: u64,
    pub(super) opened_at: BootTime,
    pub(super) usage: Mutex<BatchUsage>,
}

#[derive(Default)]
pub(super) struct BatchUsage {
    pub(super) handed_out: u64,
    pub(super) bytes: u64,
    /// The needles of failed uploads that are yet to be queued for deletion, with at most one entry
    /// per fid.
    rejected: Vec<(Fid, NeedleState)>,
    pub(super) needs_examination: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NeedleState {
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
    pub(super) batch: Arc<OpenBatch>,
    pub(super) stage: NeedleState,
    /// Earlier writes of the same bytes, which failed but may each have left a needle. The commit
    /// that references this needle queues them for deletion, because a rebuild could otherwise
    /// bring the object back after it is deleted.
    pub(super) failed_attempts: Vec<NewNeedle>,
}

impl NewNeedle {
    pub(crate) fn mark_written(&mut self, failed_attempts: Vec<Self>) {
        self.stage = NeedleState::Written;
        self.failed_attempts = failed_attempts;
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = Arc<OpenBatch>> {
        self.failed_attempts.iter().chain([self]).map(|needle| needle.batch.clone())
    }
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

impl OpenBatch {
    /// Whether this batch for large needles has received all the bytes that it was opened for. It
    /// is then used only until another can be opened, so that uploads continue through an outage of
    /// the masters.
    pub(super) fn has_reached_its_size(&self) -> bool {
        self.class == SizeClass::Large && self.usage.lock().bytes >= self.total_bytes
    }

    /// Whether every needle that uploads have finished with is referenced or queued for deletion.
    pub(super) fn is_settled(&self) -> bool {
        let usage = self.usage.lock();
        usage.rejected.is_empty() && !usage.needs_examination
    }

    /// Queues this batch's rejected needles for deletion. The commit requires the batch to be open,
    /// because a rebuild may have restored the needles of a sealed one.
    pub(super) async fn release_rejected(&self, store: &Store) -> Result<()> {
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
