//! The bounds on what uploads under way take: memory, and room on disks for large ones.
//!
//! What counts is what came, not what was announced: who sends nothing holds nothing. An upload that
//! outgrows memory takes at once all the room on the disk that it may ever need, so that no two wait for
//! each other. Where room is short, the sender that was waited for the longest loses its own. The two are
//! counted apart, so that small uploads never wait for large ones.

use std::{collections::BTreeMap, pin::pin, sync::Arc, task::Poll, time::Duration};

use dulse_shared::{
    net::incoming::{PATIENCE, max_body_bytes, too_large},
    wire::{Code, Problem},
};
use futures_util::poll;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};

use crate::disk::DataDir;

/// An upload up to this is always kept in memory: about as much as a spooled one holds there anyway. A
/// larger one is counted as spooled, even if `large_buffer` finds memory for it.
pub(super) const SPOOLED_ABOVE_BYTES: u64 = 1 << 20;
/// Bytes of small uploads in memory at a time: hundreds of the longest, many thousands of usual
/// ones.
const MEMORY_BYTES: u64 = 256 << 20;
/// Bytes of large uploads in spool files at a time, unless a single needle may be larger: eight of
/// the largest by default, and so many of unknown length. They lie in the page cache, which has to
/// hold their copies as well.
const SPOOL_BYTES: u64 = 2 << 30;
/// A large upload counts as this much at least: spooling holds up to two megabytes of memory however
/// short the upload is, so 64 at a time are 128 MiB.
const MIN_SPOOL_BYTES: u64 = 32 << 20;
/// Uploads that outgrew memory and wait for room on a disk with their first megabyte still in it:
/// half of the memory, so that small uploads keep the rest. One more is refused at once.
const MAX_OUTGROWN: usize = 128;
/// How long an upload waits for room.
const WAIT: Duration = Duration::from_secs(60);
/// How often meanwhile somebody slow is made to leave, and who counts as slow.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
const SLOW: Duration = Duration::from_secs(1);
/// Bytes are counted in units of this, so that the semaphore's numbers suffice.
const UNIT_BYTES: u64 = 1 << 10;
/// Who holds less has nothing worth taking.
const WORTH_TAKING: u32 = 8;
/// What a unit that came makes up for of the time waited before: 64 KiB a second are never slow.
const EARNED: Duration = Duration::from_millis(16);

#[derive(Debug)]
pub(in crate::http) struct UploadBudget {
    memory: Pool,
    spool: Pool,
    outgrown: Semaphore,
    /// The largest needle, in bytes of data.
    pub(super) max_needle_bytes: u64,
    /// How far a sender may fall behind the lowest speed.
    pub(super) patience: Duration,
}

/// Room that uploads share.
#[derive(Debug)]
struct Pool {
    room: Arc<Semaphore>,
    /// Senders with room that are waited for: those that took longest first.
    awaited: Mutex<BTreeMap<(Instant, u64), Arc<Notify>>>,
    wait: Duration,
}

impl UploadBudget {
    /// Bounds that admit at least one needle of the largest size.
    pub(in crate::http) fn new(max_needle_bytes: u64) -> Self {
        let largest = max_body_bytes(max_needle_bytes);
        Self {
            memory: Pool::new(MEMORY_BYTES),
            spool: Pool::new(SPOOL_BYTES.max(largest)),
            outgrown: Semaphore::new(MAX_OUTGROWN),
            max_needle_bytes,
            patience: PATIENCE,
        }
    }

    /// Begins to count a body: of `len` bytes, or of a length that shows later. A large one will lie in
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
        let (pool, waited) = (&self.memory, Duration::ZERO);
        Ok(Reservation { budget: self, dir, len, pool, room: Room(None), came: 0, waited })
    }

    #[cfg(test)]
    pub(super) fn free_memory(&self) -> usize {
        self.memory.room.available_permits()
    }
}

impl Pool {
    fn new(bytes: u64) -> Self {
        let units = usize::try_from(bytes / UNIT_BYTES).unwrap_or(usize::MAX);
        let room = Arc::new(Semaphore::new(units.min(Semaphore::MAX_PERMITS)));
        Self { room, awaited: Mutex::default(), wait: WAIT }
    }

    async fn acquire(&self, units: u32) -> Result<OwnedSemaphorePermit, Problem> {
        if let Ok(permit) = self.room.clone().try_acquire_many_owned(units) {
            return Ok(permit);
        }
        let mut permit = pin!(self.room.clone().acquire_many_owned(units));
        let begun = Instant::now();
        while begun.elapsed() < self.wait {
            self.take_from_slowest();
            if let Ok(Ok(permit)) = timeout(LOOK_PAUSE, permit.as_mut()).await {
                return Ok(permit);
            }
        }
        Err(too_many())
    }

    fn take_from_slowest(&self) {
        let mut awaited = self.awaited.lock();
        let slowest = awaited.first_entry().filter(|entry| entry.key().0.elapsed() >= SLOW);
        if let Some(slowest) = slowest {
            slowest.remove().notify_one();
        }
    }
}

fn too_many() -> Problem {
    let text = "too many concurrent uploads on this server; nothing was stored: retry later";
    Problem::new(Code::Overloaded, text)
}

fn too_slow() -> Problem {
    let text =
        "the upload stalled and was aborted to free memory for others; nothing was stored: retry";
    Problem::new(Code::Overloaded, text)
}

fn units(bytes: u64) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX)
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

/// Room in memory or in spool files, whose bytes are somewhere else now; given back when dropped.
#[derive(Debug)]
pub(in crate::http) struct Room(Option<OwnedSemaphorePermit>);

impl Room {
    fn units(&self) -> u32 {
        self.0.as_ref().map_or(0, |permit| u32::try_from(permit.num_permits()).unwrap_or(u32::MAX))
    }
}

/// Room taken by one upload, given back when dropped.
#[derive(Debug)]
pub(in crate::http) struct Reservation<'a> {
    budget: &'a UploadBudget,
    dir: &'a DataDir,
    /// What the sender said of it.
    len: Option<u64>,
    /// Where its room is from.
    pool: &'a Pool,
    room: Room,
    /// The units that came of it.
    came: u32,
    /// How long the sender was waited for, less what came since makes up for.
    waited: Duration,
}

impl Reservation<'_> {
    /// The room alone, for whoever holds the bytes on.
    pub(in crate::http) fn into_room(self) -> Room {
        self.room
    }

    /// Waits for what the sender has to bring, unless others need the room that it holds.
    pub(super) async fn wait<T>(
        &mut self,
        next: impl Future<Output = Result<T, Problem>>,
    ) -> Result<T, Problem> {
        let mut next = pin!(next);
        if let Poll::Ready(here) = poll!(next.as_mut()) {
            return here;
        }
        if self.room.units() < WORTH_TAKING {
            return next.await;
        }
        let (begun, lost) = (Instant::now(), Arc::new(Notify::new()));
        let place = (begun.checked_sub(self.waited).unwrap_or(begun), rand::random());
        self.pool.awaited.lock().insert(place, lost.clone());
        let _gone = Gone(self.pool, place);
        let came = tokio::select! {
            came = next => came,
            () = lost.notified() => Err(too_slow()),
        };
        self.waited += begun.elapsed();
        came
    }

    /// Makes it room for `bytes` of data in all, if a needle may have so many. It is asked before
    /// each chunk is kept.
    pub(super) async fn grow_to(&mut self, bytes: u64) -> Result<(), Problem> {
        let (budget, at_most) = (self.budget, self.budget.max_needle_bytes);
        if bytes > at_most {
            return Err(too_large(budget.max_needle_bytes));
        }
        if bytes > SPOOLED_ABOVE_BYTES && self.len.is_none() {
            // What is in the spool file has its room; the volume's copy will need as much again.
            check_disk(self.dir, bytes)?;
        }
        let new = units(bytes).saturating_sub(self.came);
        self.came += new;
        self.waited = self.waited.saturating_sub(EARNED.saturating_mul(new));
        if std::ptr::eq(self.pool, &budget.spool) {
            return Ok(());
        }
        if bytes > SPOOLED_ABOVE_BYTES {
            let Ok(_outgrown) = budget.outgrown.try_acquire() else {
                return Err(too_many());
            };
            let whole =
                self.len.unwrap_or(at_most).clamp(MIN_SPOOL_BYTES, at_most.max(MIN_SPOOL_BYTES));
            // The room in memory is given back, which its bytes are about to leave.
            self.room = Room(Some(budget.spool.acquire(units(whole)).await?));
            self.pool = &budget.spool;
            return Ok(());
        }
        let missing = units(bytes).saturating_sub(self.room.units());
        if missing > 0 {
            // Who waits here holds room too, and is as slow as a sender to those who need it.
            let more = self.wait(budget.memory.acquire(missing)).await?;
            match &mut self.room.0 {
                Some(room) => room.merge(more),
                none => *none = Some(more),
            }
        }
        Ok(())
    }

    /// Gives back what is not needed: the whole of the data is here.
    pub(super) fn shrink_to(&mut self, bytes: u64) {
        let least = if std::ptr::eq(self.pool, &self.budget.spool) { MIN_SPOOL_BYTES } else { 0 };
        let surplus = self.room.units().saturating_sub(units(bytes.max(least)));
        drop(self.room.0.as_mut().and_then(|room| room.split(surplus as usize)));
    }
}

/// Nobody waits for that sender any more.
struct Gone<'a>(&'a Pool, (Instant, u64));

impl Drop for Gone<'_> {
    fn drop(&mut self) {
        self.0.awaited.lock().remove(&self.1);
    }
}

#[cfg(test)]
mod tests {
    use super::{super::test_dir::test_dir, *};

    const LARGE: u64 = SPOOLED_ABOVE_BYTES + 1;

    fn impatient(max_needle_bytes: u64) -> UploadBudget {
        let mut budget = UploadBudget::new(max_needle_bytes);
        budget.memory.wait = LOOK_PAUSE;
        budget.spool.wait = LOOK_PAUSE;
        budget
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
    async fn an_upload_that_outgrew_memory_gives_it_back_and_takes_all_it_may_need() {
        let (_, dir) = test_dir();
        let largest = SPOOL_BYTES / 8;
        let budget = impatient(largest);
        let all = budget.free_memory();
        let mut eight = Vec::new();
        for _ in 0..8 {
            eight.push(grown(&budget, &dir, None, LARGE).await.unwrap());
        }
        assert_eq!(budget.free_memory(), all);
        let ninth = grown(&budget, &dir, None, LARGE).await.unwrap_err();
        assert_eq!(ninth.code, Code::Overloaded);
        for upload in &mut eight {
            upload.grow_to(largest).await.unwrap();
        }
        eight[0].shrink_to(LARGE);
        grown(&budget, &dir, Some(largest - MIN_SPOOL_BYTES), LARGE).await.unwrap();
        let room = eight.remove(0).into_room();
        drop(eight);
        assert!(grown(&budget, &dir, None, LARGE).await.is_ok());
        drop(room);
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
