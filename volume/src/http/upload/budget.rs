//! The process-wide memory budgets for uploads in progress.
//!
//! A small upload is charged for the bytes received, so a sender that sends nothing holds nothing.
//! A large upload is charged for the buffers of a spool, whose disk space the spooler claims. The
//! two budgets are separate, so that small uploads never wait for large ones.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use axum::http::request::Parts;
use dulse_shared::{
    memory::Pool,
    net::{
        body_budget::{Account, BodyBudget, Charge, too_many_uploads},
        incoming::{PATIENCE, too_large},
        upload_link::UploadLink,
    },
    size::ByteSize,
    wire::{Code, Problem},
};
use tokio::sync::Semaphore;

use crate::{
    disk::DataDir,
    io::{
        collector::{Collector, SPOOLED_ABOVE_BYTES, large_above_bytes},
        spooler,
    },
};

/// The charge for a large upload that has arrived completely, and whose spool no longer needs
/// buffers.
const ARRIVED_BYTES: u64 = 16 << 10;
/// How long an upload waits for its budget.
const WAIT: Duration = Duration::from_secs(60);

/// The upload budgets of the whole process. It may run one volume server per disk, and they all
/// share its memory.
static OF_PROCESS: LazyLock<Arc<Pools>> =
    LazyLock::new(|| Arc::new(Pools::new(Pool::SmallUploads.bytes(), Pool::Spools.bytes(), WAIT)));

#[derive(Debug)]
struct Pools {
    small: BodyBudget,
    large: BodyBudget,
    /// Limits the bytes of the small budget that uploads hold while they wait for the large budget.
    /// They may hold half of it, so that small uploads keep the rest. A further upload is refused
    /// immediately.
    outgrown: Semaphore,
}

impl Pools {
    fn new(small_bytes: u64, large_bytes: u64, wait: Duration) -> Self {
        Self {
            small: BodyBudget::new(small_bytes, (small_bytes / 16).max(SPOOLED_ABOVE_BYTES), wait),
            // A charge on the large budget never grows, so that budget needs no reserve.
            large: BodyBudget::new(large_bytes, 0, wait),
            outgrown: Semaphore::new(small_bytes as usize / 2),
        }
    }
}

/// The maximum size of one upload's data.
#[derive(Clone, Copy, Debug)]
pub(super) enum SizeLimit {
    OfNeedle(u64),
    OfLink(u64),
    /// The size limit of a needle, under a link that permits more by tus.
    BeyondPut(u64),
}

impl SizeLimit {
    pub(super) fn bytes(self) -> u64 {
        let (Self::OfNeedle(bytes) | Self::OfLink(bytes) | Self::BeyondPut(bytes)) = self;
        bytes
    }

    pub(super) fn exceeded(self) -> Problem {
        match self {
            Self::OfNeedle(bytes) => too_large(bytes),
            Self::BeyondPut(bytes) => {
                let text = format!(
                    "the upload exceeds {}; nothing was stored: send it to the same link with a tus client",
                    ByteSize(bytes)
                );
                Problem::new(Code::TooLarge, text)
            }
            Self::OfLink(bytes) => {
                let text = format!(
                    "the upload exceeds this link's limit of {}; nothing was stored",
                    ByteSize(bytes)
                );
                Problem::new(Code::TooLarge, text)
            }
        }
    }
}

#[derive(Debug)]
pub(in crate::http) struct UploadBudget {
    pools: Arc<Pools>,
    /// The maximum size of a needle's data, in bytes.
    max_needle_bytes: u64,
    /// How far a sender may fall behind the minimum upload speed.
    pub(super) patience: Duration,
}

impl UploadBudget {
    pub(in crate::http) fn new(max_needle_bytes: u64) -> Self {
        Self { pools: OF_PROCESS.clone(), max_needle_bytes, patience: PATIENCE }
    }

    /// Creates a budget that is not shared with the process, with `pool_bytes` each for small and
    /// large uploads.
    #[cfg(test)]
    pub(super) fn apart(max_needle_bytes: u64, pool_bytes: u64, wait: Duration) -> Self {
        let pools = Arc::new(Pools::new(pool_bytes, pool_bytes, wait));
        Self { pools, ..Self::new(max_needle_bytes) }
    }

    pub(super) fn limit_for(&self, request: &Parts) -> SizeLimit {
        match request.extensions.get::<UploadLink>() {
            Some(UploadLink { max_bytes: Some(bytes), .. }) if *bytes > self.max_needle_bytes => {
                SizeLimit::BeyondPut(self.max_needle_bytes)
            }
            Some(link) => SizeLimit::OfLink(link.max_bytes.unwrap_or(self.max_needle_bytes)),
            None => SizeLimit::OfNeedle(self.max_needle_bytes),
        }
    }

    /// Starts accounting for a body of `len` bytes, or of unknown length. A large one is spooled in
    /// `dir`.
    pub(super) async fn admit<'a>(
        &'a self,
        len: Option<u64>,
        limit: SizeLimit,
        dir: &'a DataDir,
    ) -> Result<Reservation<'a>, Problem> {
        if let Some(len) = len.filter(|len| *len > SPOOLED_ABOVE_BYTES) {
            spooler::check_space(dir, len).await?;
        }
        let account = self.pools.small.account();
        Ok(Reservation { budget: self, dir, len, limit, account, is_large: false })
    }

    /// The free part of the budget for small uploads, in KiB.
    #[cfg(test)]
    pub(super) fn free_memory(&self) -> usize {
        (self.pools.small.free_bytes() >> 10) as usize
    }
}

/// One upload's share of the budget, which is returned on drop.
#[derive(Debug)]
pub(in crate::http) struct Reservation<'a> {
    budget: &'a UploadBudget,
    dir: &'a DataDir,
    /// The body's declared length, if it has one.
    len: Option<u64>,
    limit: SizeLimit,
    account: Account<'a>,
    /// Whether the upload is charged to the budget for large uploads.
    is_large: bool,
}

impl<'a> Reservation<'a> {
    /// Creates the collector for this upload's data.
    pub(super) fn collector(&self) -> Collector<'a> {
        Collector::for_upload(self.dir, self.len, &self.budget.pools.large)
    }

    /// Detaches the memory charge, so that it can stay with the data after the request has ended.
    pub(in crate::http) fn into_charge(self) -> Charge {
        self.account.into_charge()
    }

    /// Waits for the sender's next bytes. Fails instead if other uploads need the budget that this
    /// one holds.
    pub(super) fn wait<T>(
        &mut self,
        next: impl Future<Output = Result<T, Problem>>,
    ) -> impl Future<Output = Result<T, Problem>> {
        self.account.wait(next)
    }

    /// Grows the reservation to `bytes` in total, unless that exceeds the size limit. It is
    /// called before each chunk is kept.
    pub(super) async fn grow_to(&mut self, bytes: u64) -> Result<(), Problem> {
        let budget = self.budget;
        if bytes > self.limit.bytes() {
            return Err(self.limit.exceeded());
        }
        self.account.note_received(bytes);
        let small_bytes = large_above_bytes(self.len);
        if self.is_large {
            return Ok(());
        } else if bytes <= small_bytes {
            let max_bytes = self.len.unwrap_or(budget.max_needle_bytes).min(small_bytes);
            return self.account.grow_to(bytes, max_bytes).await;
        }
        let outgrown =
            budget.pools.outgrown.try_acquire_many(small_bytes.try_into().unwrap_or(u32::MAX));
        let _outgrown = outgrown.map_err(|_| too_many_uploads())?;
        let mut account = budget.pools.large.account();
        account.note_received(bytes);
        account.grow_to(spooler::memory_bytes(), spooler::memory_bytes()).await?;
        // Replacing the account releases the small budget, because the data is about to move to a
        // large buffer or a spool.
        (self.account, self.is_large) = (account, true);
        Ok(())
    }

    /// Releases the unused part of the reservation, once all data has arrived and is collected.
    pub(super) fn shrink_to(&mut self, bytes: u64) {
        self.account.shrink_to(if self.is_large { ARRIVED_BYTES } else { bytes });
    }
}

#[cfg(test)]
mod tests {
    use dulse_shared::wire::Code;
    use tokio::time::Instant;

    use super::*;
    use crate::disk::test_dir;

    const LARGE: u64 = SPOOLED_ABOVE_BYTES + 1;
    const LARGEST: u64 = 256 << 20;
    const POOL_BYTES: u64 = 16 << 20;
    /// A sender that lags by this much may be evicted.
    const SLOW: Duration = Duration::from_secs(1);

    fn budget(wait: Duration) -> UploadBudget {
        UploadBudget::apart(LARGEST, POOL_BYTES, wait)
    }

    /// A body that `bytes` have come of.
    async fn grown<'a>(
        budget: &'a UploadBudget,
        dir: &'a DataDir,
        len: Option<u64>,
        bytes: u64,
    ) -> Result<Reservation<'a>, Problem> {
        let mut growing =
            budget.admit(len, SizeLimit::OfNeedle(budget.max_needle_bytes), dir).await?;
        growing.grow_to(bytes).await?;
        Ok(growing)
    }

    /// Large uploads that take all of their budget.
    async fn most_large<'a>(budget: &'a UploadBudget, dir: &'a DataDir) -> Vec<Reservation<'a>> {
        let mut uploads = Vec::new();
        for _ in 0..POOL_BYTES / spooler::memory_bytes() {
            uploads.push(grown(budget, dir, None, LARGE).await.unwrap());
        }
        uploads
    }

    #[tokio::test]
    async fn an_upload_is_charged_for_received_bytes_and_not_its_declared_length() {
        let (_, dir) = test_dir();
        let budget = budget(Duration::ZERO);
        let all = budget.free_memory();
        let mut idle = Vec::new();
        for len in [SPOOLED_ABOVE_BYTES, LARGEST].repeat(1_000) {
            idle.push(grown(&budget, &dir, Some(len), 1).await.unwrap());
        }
        assert_eq!(budget.free_memory(), all - idle.len());
        assert!(grown(&budget, &dir, Some(LARGE), LARGE).await.is_ok());
    }

    #[tokio::test]
    async fn the_slowest_upload_is_evicted_when_memory_is_short() {
        let (_, dir) = test_dir();
        let budget = budget(WAIT);
        let silence = std::future::pending::<Result<(), Problem>>;
        let mut held = Vec::new();
        for _ in 0..POOL_BYTES / SPOOLED_ABOVE_BYTES {
            let full = SPOOLED_ABOVE_BYTES;
            held.push(grown(&budget, &dir, Some(full), full).await.unwrap());
        }
        let (first, others) = held.split_at_mut(1);
        let slowest = first[0].wait(silence());
        let quicker = async {
            tokio::time::sleep(SLOW / 2).await;
            others[0].wait(silence()).await
        };
        let newcomer = grown(&budget, &dir, None, 10);
        let begun = Instant::now();
        tokio::select! {
            biased;
            refused = slowest => assert_eq!(refused.unwrap_err().code, Code::Overloaded),
            _ = quicker => panic!("there was a slower one"),
            _ = newcomer => panic!("there was no room"),
        }
        assert!((SLOW..2 * SLOW).contains(&begun.elapsed()));
        held.remove(0);
        grown(&budget, &dir, None, 10).await.unwrap();
    }

    #[tokio::test]
    async fn a_large_upload_is_charged_for_its_buffers_whatever_its_length() {
        let (_, dir) = test_dir();
        let budget = budget(Duration::ZERO);
        let all = budget.free_memory();
        let mut uploads = most_large(&budget, &dir).await;
        assert_eq!(budget.free_memory(), all);
        for upload in &mut uploads {
            upload.grow_to(LARGEST).await.unwrap();
        }
        assert_eq!(grown(&budget, &dir, None, LARGE).await.unwrap_err().code, Code::Overloaded);
        uploads[0].shrink_to(LARGEST);
        let charge = uploads.remove(0).into_charge();
        drop(uploads);
        assert_eq!(budget.pools.large.free_bytes(), POOL_BYTES - ARRIVED_BYTES);
        drop(charge);
        let mut small = grown(&budget, &dir, None, 9 << 10).await.unwrap();
        small.shrink_to(3);
        assert_eq!(budget.free_memory(), all - 1);
    }

    #[tokio::test]
    async fn large_uploads_that_wait_leave_memory_to_small_ones() {
        let (_, dir) = test_dir();
        let budget = budget(WAIT);
        let full = SPOOLED_ABOVE_BYTES;
        let _all = most_large(&budget, &dir).await;
        let outgrow = async || grown(&budget, &dir, None, full).await?.grow_to(LARGE).await;
        let waiting = futures_util::future::join_all((0..POOL_BYTES / 2 / full).map(|_| outgrow()));
        let others = async {
            // Before anything else could end: one more is refused at once.
            assert_eq!(outgrow().await.unwrap_err().code, Code::Overloaded);
            for _ in 0..POOL_BYTES / 2 / full {
                std::mem::forget(grown(&budget, &dir, None, full).await.unwrap());
            }
        };
        tokio::select! {
            biased;
            _ = waiting => panic!("the large budget is used up"),
            () = others => {}
        }
    }

    #[test]
    fn the_volume_servers_of_a_process_share_their_memory() {
        assert!(Arc::ptr_eq(&UploadBudget::new(1).pools, &UploadBudget::new(2).pools));
    }
}
