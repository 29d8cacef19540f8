//! The bounds on what uploads in progress occupy: memory, and spool files for large ones.
//!
//! An upload is charged for the bytes received, so a sender that sends nothing holds nothing. The two budgets
//! are separate, so that small uploads never wait for large ones.

use std::time::Duration;

use dulse_shared::{
    net::{
        body_budget::{Account, BodyBudget, Charge, too_many_uploads},
        incoming::{PATIENCE, max_body_bytes, too_large},
    },
    wire::{Code, Problem},
};
use tokio::sync::Semaphore;

use crate::{disk::DataDir, io::collector::SPOOLED_ABOVE_BYTES};

/// Bytes of small uploads in memory at a time: hundreds of the longest, many thousands of usual
/// ones.
const MEMORY_BYTES: u64 = 256 << 20;
const MEMORY_RESERVE_BYTES: u64 = 16 * SPOOLED_ABOVE_BYTES;
/// Bytes of large uploads in spool files at a time, unless a single needle may be larger. They
/// occupy the page cache, as do their copies in the volume files.
const SPOOL_BYTES: u64 = 2 << 30;
/// Two of the largest needles, by default.
const SPOOL_RESERVE_BYTES: u64 = 512 << 20;
/// The minimum charge for a large upload. Spooling holds about a megabyte of memory whatever the
/// length, so 256 of them hold as much as all small uploads.
const MIN_SPOOL_BYTES: u64 = 8 << 20;
/// Uploads that outgrew memory and wait for the spool budget, each still holding its first
/// megabyte. They may take half of the memory, so that small uploads keep the rest. One more is
/// refused at once.
const MAX_OUTGROWN: usize = 128;
/// How long an upload waits for its budget.
const WAIT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(in crate::http) struct UploadBudget {
    memory: BodyBudget,
    spool: BodyBudget,
    outgrown: Semaphore,
    /// The largest needle, in bytes of data.
    pub(super) max_needle_bytes: u64,
    /// How far a sender may fall behind the lowest speed.
    pub(super) patience: Duration,
}

impl UploadBudget {
    /// Bounds that admit at least one needle of the largest size.
    pub(in crate::http) fn new(max_needle_bytes: u64) -> Self {
        Self::with_wait(max_needle_bytes, WAIT)
    }

    fn with_wait(max_needle_bytes: u64, wait: Duration) -> Self {
        let reserve_bytes = SPOOL_RESERVE_BYTES.max(max_body_bytes(max_needle_bytes));
        Self {
            memory: BodyBudget::new(MEMORY_BYTES, MEMORY_RESERVE_BYTES, wait),
            spool: BodyBudget::new(SPOOL_BYTES.max(reserve_bytes), reserve_bytes, wait),
            outgrown: Semaphore::new(MAX_OUTGROWN),
            max_needle_bytes,
            patience: PATIENCE,
        }
    }

    /// Starts accounting for a body of `len` bytes, or of unknown length. A large one is spooled in
    /// `dir`.
    pub(super) fn admit<'a>(
        &'a self,
        len: Option<u64>,
        dir: &'a DataDir,
    ) -> Result<Reservation<'a>, Problem> {
        if let Some(len) = len.filter(|len| *len > SPOOLED_ABOVE_BYTES) {
            // It is on the disk twice until it is stored.
            check_disk(dir, len.saturating_mul(2))?;
        }
        Ok(Reservation { budget: self, dir, len, account: self.memory.account(), is_large: false })
    }

    /// In KiB.
    #[cfg(test)]
    pub(super) fn free_memory(&self) -> usize {
        (self.memory.free_bytes() >> 10) as usize
    }
}

fn check_disk(dir: &DataDir, bytes: u64) -> Result<(), Problem> {
    if dir.has_room_for(bytes) {
        return Ok(());
    }
    let text = format!(
        "not enough free space in {} for this upload; nothing was stored: free space or assign a \
         new fid",
        dir.path().display()
    );
    Err(Problem::new(Code::VolumeFull, text))
}

/// One upload's share of the budget, which is returned on drop.
#[derive(Debug)]
pub(in crate::http) struct Reservation<'a> {
    budget: &'a UploadBudget,
    dir: &'a DataDir,
    /// The declared length.
    len: Option<u64>,
    account: Account<'a>,
    /// Whether the account is with the spool budget.
    is_large: bool,
}

impl Reservation<'_> {
    /// Detaches the charge, for a holder of the bytes that outlives the request.
    pub(in crate::http) fn into_charge(self) -> Charge {
        self.account.into_charge()
    }

    /// Waits for the sender's next bytes, unless other uploads need the budget that it holds.
    pub(super) fn wait<T>(
        &mut self,
        next: impl Future<Output = Result<T, Problem>>,
    ) -> impl Future<Output = Result<T, Problem>> {
        self.account.wait(next)
    }

    /// Grows the reservation to `bytes` in total, unless that exceeds the needle size limit. It is
    /// called before each chunk is kept.
    pub(super) async fn grow_to(&mut self, bytes: u64) -> Result<(), Problem> {
        let budget = self.budget;
        if bytes > budget.max_needle_bytes {
            return Err(too_large(budget.max_needle_bytes));
        }
        let max_bytes = self.len.unwrap_or(u64::MAX).min(budget.max_needle_bytes);
        self.account.note_received(bytes);
        if !self.is_large && bytes <= SPOOLED_ABOVE_BYTES {
            return self.account.grow_to(bytes, max_bytes.min(SPOOLED_ABOVE_BYTES)).await;
        }
        if self.len.is_none() {
            // The spool file has its space already. The copy in the volume needs as much again.
            check_disk(self.dir, bytes)?;
        }
        let charged = bytes.max(MIN_SPOOL_BYTES);
        if self.is_large {
            return self.account.grow_to(charged, max_bytes).await;
        }
        let _outgrown = budget.outgrown.try_acquire().map_err(|_| too_many_uploads())?;
        let mut account = budget.spool.account();
        account.note_received(bytes);
        account.grow_to(charged, max_bytes).await?;
        // Returns the memory budget, since the bytes are about to move to a spool file.
        (self.account, self.is_large) = (account, true);
        Ok(())
    }

    /// Returns the unused part, once all data has arrived.
    pub(super) fn shrink_to(&mut self, bytes: u64) {
        self.account.shrink_to(if self.is_large { bytes.max(MIN_SPOOL_BYTES) } else { bytes });
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::disk::test_dir;

    const LARGE: u64 = SPOOLED_ABOVE_BYTES + 1;
    const LARGEST: u64 = 256 << 20;
    /// A sender that lags by this much may be evicted.
    const SLOW: Duration = Duration::from_secs(1);

    fn impatient(max_needle_bytes: u64) -> UploadBudget {
        UploadBudget::with_wait(max_needle_bytes, Duration::ZERO)
    }

    /// A body that `bytes` have come of.
    async fn grown<'a>(
        budget: &'a UploadBudget,
        dir: &'a DataDir,
        len: Option<u64>,
        bytes: u64,
    ) -> Result<Reservation<'a>, Problem> {
        let mut growing = budget.admit(len, dir)?;
        growing.grow_to(bytes).await?;
        Ok(growing)
    }

    #[tokio::test]
    async fn who_announces_much_and_sends_little_holds_little() {
        let (_, dir) = test_dir();
        let budget = impatient(SPOOL_BYTES);
        let (all, mut idle) = (budget.free_memory(), Vec::new());
        for len in [SPOOLED_ABOVE_BYTES, SPOOL_BYTES].repeat(1_000) {
            idle.push(grown(&budget, &dir, Some(len), 1).await.unwrap());
        }
        assert_eq!(budget.free_memory(), all - idle.len());
        assert!(grown(&budget, &dir, Some(LARGE), LARGE).await.is_ok());
    }

    #[tokio::test]
    async fn where_room_is_short_the_slowest_sender_loses_its_own() {
        let (_, dir) = test_dir();
        let budget = UploadBudget::new(SPOOL_BYTES);
        let silence = std::future::pending::<Result<(), Problem>>;
        let mut held = Vec::new();
        for _ in 0..MEMORY_BYTES / SPOOLED_ABOVE_BYTES {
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
    async fn an_upload_that_outgrew_memory_gives_it_back_and_is_charged_for_its_bytes() {
        let (_, dir) = test_dir();
        let budget = impatient(LARGEST);
        let (all, mut slow) = (budget.free_memory(), Vec::new());
        for len in [None, Some(LARGEST)].repeat(90) {
            slow.push(grown(&budget, &dir, len, LARGE).await.unwrap());
        }
        assert_eq!(budget.free_memory(), all);
        assert_eq!(budget.spool.free_bytes(), SPOOL_BYTES - 180 * MIN_SPOOL_BYTES);
        for upload in &mut slow[..2] {
            upload.grow_to(LARGEST).await.unwrap();
        }
        assert_eq!(slow[2].grow_to(LARGEST).await.unwrap_err().code, Code::Overloaded);
        slow[0].shrink_to(LARGE);
        slow[2].grow_to(LARGEST).await.unwrap();
        let charge = slow.remove(0).into_charge();
        drop(slow);
        assert_eq!(budget.spool.free_bytes(), SPOOL_BYTES - MIN_SPOOL_BYTES);
        drop(charge);
        let mut small = grown(&budget, &dir, None, 9 << 10).await.unwrap();
        small.shrink_to(3);
        assert_eq!(budget.free_memory(), all - 1);
    }

    #[tokio::test]
    async fn uploads_that_wait_for_a_disk_leave_memory_to_small_ones() {
        let (_, dir) = test_dir();
        let budget = UploadBudget::new(SPOOL_BYTES);
        let _all = grown(&budget, &dir, None, LARGE).await.unwrap();
        let waiting = (0..MAX_OUTGROWN).map(|_| grown(&budget, &dir, None, LARGE));
        let waiting = futures_util::future::join_all(waiting);
        let others = async {
            // Before anything else could end: one more is refused at once.
            let refused = grown(&budget, &dir, None, LARGE).await.unwrap_err();
            assert_eq!(refused.code, Code::Overloaded);
            let full = SPOOLED_ABOVE_BYTES;
            for _ in 0..MEMORY_BYTES / full {
                std::mem::forget(grown(&budget, &dir, None, full).await.unwrap());
            }
        };
        tokio::select! {
            biased;
            _ = waiting => panic!("there is no room on the disk"),
            () = others => {}
        }
    }

    #[tokio::test]
    async fn a_large_upload_needs_room_for_two_copies_above_three_quarters_of_the_reserve() {
        let (disk, dir) = test_dir();
        let budget = UploadBudget::new(SPOOL_BYTES);
        // The reserve is 4 MiB.
        disk.limit_free_bytes(11 << 20);
        dir.measure(&dulse_shared::clock::Clock::System);
        assert!(budget.admit(Some(4 << 20), &dir).is_ok());
        let refused = budget.admit(Some((4 << 20) + 1), &dir).unwrap_err();
        assert_eq!(refused.code, Code::VolumeFull);
        let mut growing = budget.admit(None, &dir).unwrap();
        growing.grow_to(8 << 20).await.unwrap();
        assert_eq!(growing.grow_to((8 << 20) + 1).await.unwrap_err().code, Code::VolumeFull);
    }
}
