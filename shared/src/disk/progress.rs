//! Detects stalled and hung disks. All roles of a process count their writes and syncs on a file
//! system in one place.
//!
//! A disk *waits* while a write is running and no write finishes, or likewise for syncs. The two
//! are tracked separately: a frozen file system still syncs, and a dead device still accepts cached
//! writes. [Test writes](crate::disk::probe) check an idle disk, and distinguish one long operation
//! from a disk that finishes nothing. [`DiskStatus`] has the two stages of a long wait.
//!
//! A disk that makes progress can still be *slow*. A long sync may just have had much to write, so it
//! only causes test writes, and those decide.
//!
//! Time is counted in ticks, so a process that was paused does not blame its disk.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use parking_lot::Mutex;

use crate::clock::{BootTime, Clock};

/// How long a disk may wait before it counts as stalled. This tolerates a sync of two seconds, and
/// is short enough to send an upload elsewhere before its client gives up.
const STALL_LIMIT: Duration = Duration::from_secs(3);
/// How long a disk may finish nothing before it counts as hung. A disk that is merely busy finishes
/// something in this time.
const HANG_LIMIT: Duration = Duration::from_secs(10);
/// The duration from which a sync is slow. A busy hard disk needs about half of it.
pub const SLOW_SYNC: Duration = Duration::from_secs(1);
/// The number of consecutive slow test writes after which a disk counts as slow, so that one burst
/// of writes does not divert uploads.
const SLOW_TESTS: u32 = 3;
/// How long a disk may have operations running, with none finishing, before it gets a test write.
const TEST_AFTER: Duration = Duration::from_secs(1);
/// How long a disk may be idle before it gets a test write. Each test costs a sync.
const IDLE_LIMIT: Duration = Duration::from_secs(2);
/// The interval at which disks are evaluated. It equals the heartbeat interval, so that an idle
/// process does not wake more often.
pub(crate) const TICK: Duration = Duration::from_millis(500);

/// The disks that are in use, by device number.
static DISKS: Mutex<BTreeMap<u64, Weak<State>>> = Mutex::new(BTreeMap::new());

/// How responsive a disk is. Later variants are worse.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub enum DiskStatus {
    #[default]
    Working,
    /// The disk has made no progress for three seconds, so other disks are preferred. Only a test
    /// write that finishes in time ends a stall, because a very slow disk must not keep attracting
    /// uploads.
    Stalled,
    /// The disk has finished nothing for ten seconds, so replicated volumes continue without it.
    Hung,
}

/// Tracks the progress of the writes and syncs on one disk. Reading its status never touches the
/// disk. The default value belongs to no watched disk.
#[derive(Clone, Debug, Default)]
pub struct DiskProgress(Arc<State>);

#[derive(Debug, Default)]
struct State {
    writes: Operations,
    syncs: Operations,
    waited_ticks: AtomicU32,
    is_stalled: AtomicBool,
    /// Whether a sync was slow since the last test write began.
    has_slow_sync: AtomicBool,
    /// The number of consecutive test writes that were slow.
    slow_tests: AtomicU32,
    failed_tests: AtomicU64,
    judge: Mutex<TickState>,
}

/// The state that a disk's periodic evaluation keeps between ticks.
#[derive(Debug, Default)]
struct TickState {
    /// The number of the last tick. Several roles may watch one disk, and only the first to wake
    /// performs each tick.
    tick: u128,
    writes: ObservedOperations,
    syncs: ObservedOperations,
    logged: DiskStatus,
}

#[derive(Debug, Default)]
struct Operations {
    running: AtomicU64,
    finished: AtomicU64,
}

/// A guard that counts an operation as running until it is dropped, which also happens after a
/// panic.
struct RunningGuard<'a>(&'a Operations);

/// What the periodic evaluation has observed of one kind of operation, either writes or syncs.
#[derive(Debug, Default)]
struct ObservedOperations {
    finished: u64,
    was_running: bool,
    /// The number of ticks since an operation last finished.
    idle_ticks: u32,
    /// The number of ticks since an operation last finished during which one was running.
    waited_ticks: u32,
}

impl DiskProgress {
    /// Returns the tracker of the disk that holds the directory `dir`. Performs blocking I/O.
    pub fn of(dir: &Path) -> Self {
        fs::metadata(dir).map_or_else(|_| Self::default(), |found| Self::of_device(found.dev()))
    }

    pub fn of_device(device: u64) -> Self {
        let mut disks = DISKS.lock();
        if let Some(known) = disks.get(&device).and_then(Weak::upgrade) {
            return Self(known);
        }
        let progress = Self::default();
        disks.retain(|_, disk| disk.strong_count() > 0);
        disks.insert(device, Arc::downgrade(&progress.0));
        progress
    }

    /// Runs and tracks a blocking write. An error counts as progress, because the disk has
    /// responded.
    pub fn write<T>(&self, write: impl FnOnce() -> T) -> T {
        self.0.writes.run(write)
    }

    /// Runs and tracks a blocking sync, like [`Self::write`].
    pub fn sync<T>(&self, sync: impl FnOnce() -> T) -> T {
        let began = Clock::System.boot();
        let result = self.0.syncs.run(sync);
        if Clock::System.since(began) >= SLOW_SYNC {
            self.0.has_slow_sync.store(true, SeqCst);
        }
        result
    }

    /// Runs a blocking metadata change, such as creating or truncating a file. It counts as a
    /// waiting write while it runs, but finishing it does not count as progress of the disk.
    pub fn change_metadata<T>(&self, change: impl FnOnce() -> T) -> T {
        let _running = self.0.writes.begin();
        change()
    }

    pub fn status(&self) -> DiskStatus {
        if self.waited() >= HANG_LIMIT {
            DiskStatus::Hung
        } else if self.is_stalled() {
            DiskStatus::Stalled
        } else {
            DiskStatus::Working
        }
    }

    /// Whether the disk is stalled or hung.
    pub fn is_stalled(&self) -> bool {
        self.0.is_stalled.load(SeqCst)
    }

    /// Whether each of the last few test writes took over [`SLOW_SYNC`].
    pub fn is_slow(&self) -> bool {
        self.0.slow_tests.load(SeqCst) >= SLOW_TESTS
    }

    /// Whether only a test write can tell if the disk is slow, or still is.
    fn may_be_slow(&self) -> bool {
        self.0.has_slow_sync.load(SeqCst) || self.0.slow_tests.load(SeqCst) > 0
    }

    /// Whether the next test write must have data. Only that proves progress while other operations
    /// wait for the disk.
    pub(crate) fn needs_data(&self) -> bool {
        let is_busy = self.0.writes.is_running() || self.0.syncs.is_running();
        is_busy || self.is_stalled() || self.may_be_slow()
    }

    /// Runs and times a test write with data.
    pub(crate) fn time_test<T>(&self, test: impl FnOnce() -> T) -> T {
        let began = Clock::System.boot();
        self.0.has_slow_sync.store(false, SeqCst);
        let result = test();
        self.record_test(Clock::System.since(began));
        result
    }

    /// The number of test writes that have failed, in any directory.
    pub(crate) fn failed_tests(&self) -> u64 {
        self.0.failed_tests.load(SeqCst)
    }

    pub(crate) fn count_failed_test(&self) {
        self.0.failed_tests.fetch_add(1, SeqCst);
    }

    /// Records the duration of a test write with data.
    fn record_test(&self, took: Duration) {
        let slow_tests = self.0.slow_tests.load(SeqCst).saturating_add(1);
        self.0.slow_tests.store(if took >= SLOW_SYNC { slow_tests } else { 0 }, SeqCst);
        if took < STALL_LIMIT {
            self.0.is_stalled.store(false, SeqCst);
        }
    }

    /// Whether the disk has made no progress for the last three seconds despite running operations.
    /// Unlike a stall, this ends with any progress.
    pub fn is_blocked(&self) -> bool {
        self.waited() >= STALL_LIMIT
    }

    /// Resolves once the disk is stalled.
    pub async fn stalled(&self) {
        while !self.is_stalled() {
            tokio::time::sleep(TICK / 5).await;
        }
    }

    /// Returns the message that the status and `/readyz` show for the disk of `dir`, or `None` if
    /// the disk is working.
    pub fn describe(&self, dir: &Path) -> Option<String> {
        let dir = dir.display();
        match self.status() {
            DiskStatus::Working => None,
            DiskStatus::Stalled => Some(format!(
                "disk {dir} is slow, so uploads go to other disks or wait, and no data is at \
                 risk: reduce the load on it if this persists"
            )),
            DiskStatus::Hung => Some(format!(
                "disk {dir} has finished no write for {} s, so writes that need it wait, and \
                 replicated volumes go on without it: see the kernel log, unless another program \
                 keeps the disk busy",
                HANG_LIMIT.as_secs()
            )),
        }
    }

    /// Evaluates this disk, which holds `dir`, unless another role has done so in this tick. Returns
    /// whether the caller should test the disk.
    pub(crate) fn judge(&self, dir: &Path) -> bool {
        let uptime = Clock::System.since(BootTime::default());
        let tick = (uptime + TICK / 2).as_millis() / TICK.as_millis();
        let mut judge = self.0.judge.lock();
        if std::mem::replace(&mut judge.tick, tick) == tick {
            return false;
        }
        let is_test_due = self.tick(&mut judge);
        let status = self.status();
        if std::mem::replace(&mut judge.logged, status) != status {
            match self.describe(dir) {
                Some(trouble) => tracing::warn!("{trouble}"),
                None => tracing::info!("disk {} responds in time again", dir.display()),
            }
        }
        is_test_due
    }

    /// Updates the disk's wait time and stall flag for one tick. Returns whether a test write is
    /// due.
    fn tick(&self, TickState { writes, syncs, .. }: &mut TickState) -> bool {
        writes.tick(&self.0.writes);
        syncs.tick(&self.0.syncs);
        self.0.waited_ticks.store(writes.waited_ticks.max(syncs.waited_ticks), SeqCst);
        self.0.is_stalled.fetch_or(self.is_blocked(), SeqCst);
        let idle = TICK * writes.idle_ticks.max(syncs.idle_ticks);
        self.is_stalled() || self.may_be_slow() || self.waited() >= TEST_AFTER || idle >= IDLE_LIMIT
    }

    fn waited(&self) -> Duration {
        TICK * self.0.waited_ticks.load(SeqCst)
    }
}

impl Operations {
    fn begin(&self) -> RunningGuard<'_> {
        self.running.fetch_add(1, SeqCst);
        RunningGuard(self)
    }

    fn run<T>(&self, operation: impl FnOnce() -> T) -> T {
        let _running = self.begin();
        let result = operation();
        self.finished.fetch_add(1, SeqCst);
        result
    }

    fn is_running(&self) -> bool {
        self.running.load(SeqCst) > 0
    }
}

impl Drop for RunningGuard<'_> {
    fn drop(&mut self) {
        self.0.running.fetch_sub(1, SeqCst);
    }
}

impl ObservedOperations {
    fn tick(&mut self, operations: &Operations) {
        let finished = operations.finished.load(SeqCst);
        if finished != self.finished {
            *self = Self { finished, ..Self::default() };
        }
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        self.waited_ticks = self.waited_ticks.saturating_add(self.was_running.into());
        self.was_running = operations.is_running();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When a disk with one endless operation of `stuck` first has `status`, if it ever does.
    fn reaches(
        status: DiskStatus,
        stuck: fn(&State) -> &Operations,
        after_tick: impl Fn(&DiskProgress, u32),
    ) -> Option<Duration> {
        let progress = DiskProgress::default();
        let mut judge = TickState::default();
        let _endless = stuck(&progress.0).begin();
        let tick = (0..100).find(|tick| {
            progress.tick(&mut judge);
            after_tick(&progress, *tick);
            progress.status() == status
        });
        tick.map(|tick| TICK * tick)
    }

    #[test]
    fn cached_writes_do_not_excuse_a_sync_that_hangs() {
        let reached = |status| reaches(status, |disk| &disk.syncs, |disk, _| disk.write(|| ()));
        assert_eq!(reached(DiskStatus::Stalled), Some(STALL_LIMIT));
        assert_eq!(reached(DiskStatus::Hung), Some(HANG_LIMIT));
    }

    #[test]
    fn new_files_do_not_excuse_a_write_that_hangs() {
        let create = |disk: &DiskProgress, _| disk.change_metadata(|| ());
        assert_eq!(reaches(DiskStatus::Hung, |disk| &disk.writes, create), Some(HANG_LIMIT));
    }

    #[test]
    fn a_long_sync_is_judged_by_how_often_others_finish() {
        let reached = |status, period: u32| {
            let finish_one = |disk: &DiskProgress, tick: u32| {
                if tick.is_multiple_of(period) {
                    disk.sync(|| ());
                }
            };
            reaches(status, |disk| &disk.syncs, finish_one).is_some()
        };
        assert!(!reached(DiskStatus::Stalled, 4));
        assert!(reached(DiskStatus::Stalled, 16));
        assert!(!reached(DiskStatus::Hung, 16));
    }

    #[test]
    fn a_disk_is_slow_from_three_slow_tests_in_a_row_until_a_fast_one() {
        let progress = DiskProgress::default();
        let is_slow = [2, 2, 0, 2, 2, 2, 2, 0].map(|secs| {
            progress.record_test(Duration::from_secs(secs));
            assert_eq!(progress.may_be_slow(), secs > 0);
            progress.is_slow()
        });
        assert_eq!(is_slow, [false, false, false, false, false, true, true, false]);
    }

    #[test]
    fn the_directories_of_a_file_system_have_one_judge() {
        let scratch = tempfile::tempdir().unwrap();
        let master = scratch.path().join("master");
        fs::create_dir(&master).unwrap();
        let disk = DiskProgress::of(scratch.path());
        assert!(Arc::ptr_eq(&disk.0, &DiskProgress::of(&master).0));
        assert!(!Arc::ptr_eq(&disk.0, &DiskProgress::of_device(u64::MAX).0));
    }

    #[test]
    fn only_an_idle_disk_gets_test_writes() {
        let progress = DiskProgress::default();
        let mut judge = TickState::default();
        assert_eq!([(); 4].map(|()| progress.tick(&mut judge)), [false, false, false, true]);
        for _ in 0..10 {
            progress.write(|| ());
            progress.sync(|| ());
            assert!(!progress.tick(&mut judge));
        }
    }
}
