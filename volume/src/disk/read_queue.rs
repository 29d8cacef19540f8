//! Limits the clients' reads that one disk has in flight. Further reads wait without a thread.
//!
//! A read with `RWF_NOWAIT` starts the disk's read if it misses the page cache, and blocks if the
//! device's queue is full. So a connection's thread may try one only while there is a permit for the
//! miss. Once the permits are taken, a few spare ones remain for records that were read lately, which
//! are probably cached. `cachestat(2)` could tell for certain, but systemd's `@system-service` filter
//! kills a process that calls it.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    io,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use dulse_shared::clock::{BootTime, Clock};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::file::VolumeFile;

/// The bytes that one permit covers.
const PERMIT_BYTES: u64 = 256 << 10;
/// The permits of each lane. Together they stay within the request queue of a SATA disk.
const PERMITS: u32 = 32;
const SPARE_PERMITS: usize = 8;
/// The longest range that is prefetched at once. A hard disk then spends most of its time on transfers.
pub(crate) const MAX_WINDOW_BYTES: u64 = PERMITS as u64 * PERMIT_BYTES;
/// The size above which a window is read alone. It takes several requests, between which the disk
/// would seek to those of another.
const LONE_WINDOW_BYTES: u64 = 1 << 20;
/// The number of recently read windows that are remembered, at four bytes each.
const RECENT_SLOTS: usize = 1 << 16;
/// What a fast disk takes at most for a read, and for each of its MiB. A hard disk takes several times
/// as long.
const FAST_READ: Duration = Duration::from_millis(2);
const FAST_MIB: Duration = Duration::from_millis(2);
/// The most lag that is remembered, so that the verdict follows a change of the load.
const MAX_LAG: Duration = Duration::from_millis(200);
/// The lag from which a disk counts as slow.
const SLOW_LAG: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub struct ReadQueue {
    /// Prefetches have a lane of their own, so that a small read does not wait for all of them.
    reads: Lane,
    prefetches: Lane,
    /// The number of reads that wait or run.
    pending: AtomicUsize,
    /// A hash table of [`QueuedRead::window`], in which a collision replaces the older entry.
    recent: Box<[AtomicU32]>,
    speed: Mutex<Speed>,
}

#[derive(Debug)]
struct Lane {
    permits: Arc<Semaphore>,
    spare: Arc<Semaphore>,
}

/// What the queue knows about a read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QueuedRead {
    /// A hash of the file, the record, and the part of the record.
    window: u32,
    bytes: u64,
    is_prefetch: bool,
}

/// How far the disk is behind a fast one.
#[derive(Debug, Default)]
struct Speed {
    running: u32,
    changed_at: BootTime,
    lag: Duration,
}

impl QueuedRead {
    /// A read of `bytes`, which begin `position` bytes into the record at the offset `record`.
    pub(crate) fn new(file: &Arc<dyn VolumeFile>, record: u64, position: u64, bytes: u64) -> Self {
        let key = (Arc::as_ptr(file).addr(), record, position / MAX_WINDOW_BYTES);
        let window = BuildHasherDefault::<DefaultHasher>::default().hash_one(key) as u32;
        Self { window, bytes, is_prefetch: false }
    }

    /// Makes it a prefetch of `bytes`.
    pub(crate) fn prefetching(self, bytes: u64) -> Self {
        Self { bytes, is_prefetch: true, ..self }
    }

    fn permits(self) -> u32 {
        if self.is_prefetch && self.bytes > LONE_WINDOW_BYTES {
            return PERMITS;
        }
        self.bytes.div_ceil(PERMIT_BYTES).clamp(1, PERMITS.into()) as u32
    }
}

impl Default for ReadQueue {
    fn default() -> Self {
        let lane = || Lane {
            permits: Arc::new(Semaphore::new(PERMITS as usize)),
            spare: Arc::new(Semaphore::new(SPARE_PERMITS)),
        };
        Self {
            reads: lane(),
            prefetches: lane(),
            pending: AtomicUsize::new(0),
            recent: std::iter::repeat_with(AtomicU32::default).take(RECENT_SLOTS).collect(),
            speed: Mutex::default(),
        }
    }
}

impl ReadQueue {
    /// The number of reads that wait for the disk.
    pub(crate) fn pending(&self) -> usize {
        self.pending.load(Relaxed)
    }

    /// Whether the disk is slow enough for prefetches. On a fast one they would triple the CPU time of
    /// a read, because the kernel then caches single pages.
    pub(crate) fn is_slow(&self) -> bool {
        self.speed.lock().lag >= SLOW_LAG
    }

    /// Whether the caller may try `read` on its own thread.
    pub(crate) fn may_try_inline(&self, read: QueuedRead) -> bool {
        let lane = self.lane(read);
        lane.permits.available_permits() >= read.permits() as usize
            || (self.is_recent(read) && lane.spare.available_permits() > 0)
    }

    /// Records that `read` is in the page cache.
    pub(crate) fn note_cached(&self, read: QueuedRead) {
        // A load spares the other cores' caches.
        if !self.is_recent(read) {
            self.slot(read).store(read.window, Relaxed);
        }
    }

    /// Waits for the turn of `read`, and performs it on the blocking pool.
    pub(crate) async fn run<T: Send + 'static>(
        self: Arc<Self>,
        read: QueuedRead,
        perform: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        self.wait_for_turn(read).await?.run(perform).await
    }

    pub(crate) async fn wait_for_turn(self: Arc<Self>, read: QueuedRead) -> io::Result<Turn> {
        let pending = PendingRead::new(self.clone());
        let lane = self.lane(read);
        let permit = lane.permits.clone().try_acquire_many_owned(read.permits()).ok();
        let spare = || lane.spare.clone().try_acquire_owned().ok().filter(|_| self.is_recent(read));
        let permit = match permit.or_else(spare) {
            Some(permit) => Ok(permit),
            None => lane.permits.clone().acquire_many_owned(read.permits()).await,
        };
        Ok(Turn { read, pending, _permit: permit.map_err(io::Error::other)? })
    }

    fn lane(&self, read: QueuedRead) -> &Lane {
        if read.is_prefetch { &self.prefetches } else { &self.reads }
    }

    fn slot(&self, read: QueuedRead) -> &AtomicU32 {
        &self.recent[read.window as usize % RECENT_SLOTS]
    }

    fn is_recent(&self, read: QueuedRead) -> bool {
        self.slot(read).load(Relaxed) == read.window
    }
}

/// The right to perform one read.
pub(crate) struct Turn {
    read: QueuedRead,
    pending: PendingRead,
    _permit: OwnedSemaphorePermit,
}

impl Turn {
    /// Performs the read on the blocking pool.
    pub(crate) async fn run<T: Send + 'static>(
        self,
        perform: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        tokio::task::spawn_blocking(|| self.time(perform)).await.map_err(io::Error::other)?
    }

    fn time<T>(self, perform: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let queue = &self.pending.0;
        queue.speed.lock().begin(Clock::System.boot());
        let result = perform();
        queue.speed.lock().end(Clock::System.boot(), self.read.bytes);
        result.inspect(|_| queue.note_cached(self.read))
    }
}

/// Counts a read as pending until it is dropped.
struct PendingRead(Arc<ReadQueue>);

impl PendingRead {
    fn new(queue: Arc<ReadQueue>) -> Self {
        queue.pending.fetch_add(1, Relaxed);
        Self(queue)
    }
}

impl Drop for PendingRead {
    fn drop(&mut self) {
        self.0.pending.fetch_sub(1, Relaxed);
    }
}

impl Speed {
    fn begin(&mut self, now: BootTime) {
        self.advance(now);
        self.running += 1;
    }

    fn end(&mut self, now: BootTime, bytes: u64) {
        self.advance(now);
        self.running -= 1;
        let allowed = FAST_READ + FAST_MIB.mul_f64(bytes as f64 / f64::from(1 << 20));
        self.lag = self.lag.saturating_sub(allowed).min(MAX_LAG);
    }

    fn advance(&mut self, now: BootTime) {
        if self.running > 0 {
            self.lag += now.since(self.changed_at);
        }
        self.changed_at = now;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures_util::FutureExt;

    use super::*;
    use crate::disk::NoFile;

    #[tokio::test]
    async fn a_saturated_disk_admits_inline_only_what_was_read_lately() {
        let queue = Arc::new(ReadQueue::default());
        let file: Arc<dyn VolumeFile> = Arc::new(NoFile);
        let read = |record| QueuedRead::new(&file, record, 0, 1_000);
        let hot = read(0);
        queue.clone().run(hot, || Ok(())).await.unwrap();

        let started = Arc::new(AtomicUsize::new(0));
        let mut crowd: Vec<_> = (1..=100)
            .map(|record| {
                let (release, released) = mpsc::channel::<()>();
                let started = started.clone();
                let perform = move || {
                    started.fetch_add(1, Relaxed);
                    // The sender releases the read by being dropped too.
                    let _ = released.recv();
                    Ok(())
                };
                (release, Box::pin(queue.clone().run(read(record), perform)))
            })
            .collect();
        assert!(crowd.iter_mut().all(|(_, read)| read.now_or_never().is_none()));
        assert_eq!(queue.pending(), 100);
        assert!(!queue.may_try_inline(read(101)));
        assert!(queue.may_try_inline(hot));
        assert!(queue.may_try_inline(read(101).prefetching(1 << 20)));
        queue.clone().run(hot, || Ok(())).await.unwrap();

        crowd.truncate(PERMITS as usize);
        for (release, read) in crowd {
            drop(release);
            read.await.unwrap();
        }
        assert_eq!(started.load(Relaxed), PERMITS as usize, "a cancelled read has no thread");
        assert!(queue.pending() == 0 && queue.may_try_inline(read(101)));
    }

    #[test]
    fn a_hard_disk_is_slow_and_a_busy_ssd_is_not() {
        for (bytes, micros, is_slow) in [
            (4 << 10, 6_000, true),
            (8 << 20, 40_000, true),
            (4 << 10, 500, false),
            (8 << 20, 16_000, false),
        ] {
            let mut speed = Speed::default();
            let mut now = BootTime::default();
            (0..16).for_each(|_| speed.begin(now));
            for _ in 0..16 {
                now = now.plus(Duration::from_micros(micros));
                speed.end(now, bytes);
            }
            assert_eq!(speed.lag >= SLOW_LAG, is_slow, "{bytes} bytes in {micros} µs");
        }
    }
}
