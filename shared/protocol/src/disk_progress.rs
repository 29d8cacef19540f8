//! Judges a disk by its progress, in the same way for every role.
//!
//! A disk is *stalled* once a write has waited for [`STALL_LIMIT`] while no other finished, or likewise a sync.
//! The two are judged apart: a frozen file system still syncs, and a dead device still takes cached writes.
//! Test writes cover an idle disk, and tell one long operation from a disk that hangs.
//!
//! Time is counted in ticks, so a process that was paused does not blame its disk.

use std::{
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering::SeqCst},
        mpsc::{SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

use dulse_shared::{clock::Clock, platform};

/// Above a sync of two seconds, and short enough to send an upload elsewhere before its client gives up.
pub const STALL_LIMIT: Duration = Duration::from_secs(3);
/// A disk that has made no progress for this long may be about to stall.
pub const SLOW_LIMIT: Duration = Duration::from_secs(1);
/// An idle disk gets a test write after this time. Each costs a sync.
const IDLE_LIMIT: Duration = Duration::from_secs(2);
/// In between, the tests of an idle disk wear nothing: they write no bytes, and read the last ones from the device.
const DATA_INTERVAL: Duration = Duration::from_secs(60);
/// That of heartbeats, so that an idle process does not wake more often.
const TICK: Duration = Duration::from_millis(500);

/// One role's writes and syncs on one disk. Clones share them. Reading it never touches the disk.
#[derive(Clone, Debug, Default)]
pub struct DiskProgress(Arc<State>);

#[derive(Debug, Default)]
struct State {
    writes: Operations,
    syncs: Operations,
    waited_ticks: AtomicU32,
    is_stalled: AtomicBool,
}

#[derive(Debug, Default)]
struct Operations {
    begun: AtomicU64,
    finished: AtomicU64,
}

/// Counts an operation as finished when it is dropped, so also after a panic.
struct Running<'a>(&'a Operations);

/// What the ticks have seen of one kind of operation.
#[derive(Default)]
struct Observed {
    finished: u64,
    was_running: bool,
    /// Since one last finished.
    idle_ticks: u32,
    /// Those of them during which one was running.
    waited_ticks: u32,
}

impl DiskProgress {
    /// Runs a blocking write. An error counts as progress: the disk has responded.
    pub fn write<T>(&self, write: impl FnOnce() -> T) -> T {
        let _running = self.0.writes.begin();
        write()
    }

    /// The same for a sync.
    pub fn sync<T>(&self, sync: impl FnOnce() -> T) -> T {
        let _running = self.0.syncs.begin();
        sync()
    }

    /// How long the oldest unfinished write or sync has waited since the disk last finished another.
    pub fn waited(&self) -> Duration {
        TICK * self.0.waited_ticks.load(SeqCst)
    }

    /// Only a test write in time ends a stall, so a disk that crawls does not keep returning.
    pub fn is_stalled(&self) -> bool {
        self.0.is_stalled.load(SeqCst)
    }

    /// Judges the disk of `dir` until the future is dropped. Calls `on_change` when a stall begins or ends.
    pub async fn watch(self, dir: PathBuf, on_change: impl Fn()) {
        let path = dir.display();
        let tests = self.spawn_tester(dir.clone()).inspect_err(|error| {
            tracing::error!("cannot start the thread that tests the disk of {path}: {error}");
        });
        let Ok(tests) = tests else { return };
        let (mut observed, mut was_stalled) = (Default::default(), false);
        loop {
            tokio::time::sleep(Clock::System.until_tick(TICK)).await;
            if self.tick(&mut observed) {
                // It fails while the previous test is running.
                let _ = tests.try_send(());
            }
            if was_stalled != self.is_stalled() {
                was_stalled = !was_stalled;
                match was_stalled {
                    true => tracing::warn!("disk {path} has not responded for {STALL_LIMIT:?}"),
                    false => tracing::info!("disk {path} responds again"),
                }
                on_change();
            }
        }
    }

    fn is_busy(&self) -> bool {
        [&self.0.writes, &self.0.syncs]
            .iter()
            .any(|it| it.begun.load(SeqCst) > it.finished.load(SeqCst))
    }

    /// Returns whether a test write is due.
    fn tick(&self, [writes, syncs]: &mut [Observed; 2]) -> bool {
        writes.tick(&self.0.writes);
        syncs.tick(&self.0.syncs);
        self.0.waited_ticks.store(writes.waited_ticks.max(syncs.waited_ticks), SeqCst);
        self.0.is_stalled.fetch_or(self.waited() >= STALL_LIMIT, SeqCst);
        let idle = TICK * writes.idle_ticks.max(syncs.idle_ticks);
        self.is_stalled() || self.waited() >= SLOW_LIMIT || idle >= IDLE_LIMIT
    }

    /// A thread of its own, because even closing the file can hang. It ends with the sender.
    fn spawn_tester(&self, dir: PathBuf) -> io::Result<SyncSender<()>> {
        let (progress, (sender, requests)) = (self.clone(), sync_channel(0));
        thread::Builder::new().name("disk-test".to_owned()).spawn(move || {
            let (mut file, mut data_due_at) = (None, Clock::System.boot());
            for () in requests {
                let began = Clock::System.boot();
                // Only data shows the progress of a disk that other operations wait for.
                let has_data = began >= data_due_at || progress.is_stalled() || progress.is_busy();
                if has_data {
                    data_due_at = began.plus(DATA_INTERVAL);
                }
                let data: &[u8] = if has_data { b"dulse\n" } else { b"" };
                // The role's own writes report a disk that is full or has failed.
                if let Err(error) = progress.test(&dir, &mut file, data) {
                    tracing::debug!("a test write to {} failed: {error}", dir.display());
                }
                if has_data && Clock::System.since(began) < STALL_LIMIT {
                    progress.0.is_stalled.store(false, SeqCst);
                }
            }
        })?;
        Ok(sender)
    }

    /// Overwrites an unnamed file, which changes no directory and needs no further space.
    fn test(&self, dir: &Path, file: &mut Option<File>, data: &[u8]) -> io::Result<()> {
        let file = match file {
            Some(file) => file,
            None => file.insert(self.write(|| tempfile::tempfile_in(dir))?),
        };
        self.write(|| file.write_at(data, 0))?;
        self.sync(|| {
            file.sync_data()?;
            // Without data, a sync reaches neither a device that has no cache nor a file server.
            if data.is_empty() {
                platform::evict(file, 0, None)?;
                file.read_at(&mut [0], 0)?;
            }
            Ok(())
        })
    }
}

/// What the status and `/readyz` say about a stalled disk.
pub fn describe_stall(dir: &Path) -> String {
    format!(
        "disk {} does not respond: see the kernel log, and replace the disk if this recurs",
        dir.display()
    )
}

impl Operations {
    fn begin(&self) -> Running<'_> {
        self.begun.fetch_add(1, SeqCst);
        Running(self)
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.finished.fetch_add(1, SeqCst);
    }
}

impl Observed {
    fn tick(&mut self, operations: &Operations) {
        let finished = operations.finished.load(SeqCst);
        if finished != self.finished {
            *self = Self { finished, ..Self::default() };
        }
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        self.waited_ticks = self.waited_ticks.saturating_add(self.was_running.into());
        self.was_running = operations.begun.load(SeqCst) > finished;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tick at which a disk with one endless sync stalls, if it does.
    fn stalls_at(after_tick: impl Fn(&DiskProgress, u32)) -> Option<u32> {
        let (progress, mut observed) = (DiskProgress::default(), Default::default());
        let _endless = progress.0.syncs.begin();
        (0..100).find(|tick| {
            progress.tick(&mut observed);
            after_tick(&progress, *tick);
            progress.is_stalled()
        })
    }

    #[test]
    fn cached_writes_do_not_excuse_a_sync_that_hangs() {
        let tick = stalls_at(|progress, _| progress.write(|| ()));
        assert_eq!(TICK * tick.unwrap(), STALL_LIMIT);
    }

    #[test]
    fn a_long_sync_is_no_stall_while_another_finishes_every_two_seconds() {
        let finish_one = |progress: &DiskProgress, tick: u32| {
            if tick.is_multiple_of(4) {
                progress.sync(|| ());
            }
        };
        assert_eq!(stalls_at(finish_one), None);
    }

    #[test]
    fn a_test_without_data_reads_the_file() {
        let (progress, dir) = (DiskProgress::default(), tempfile::tempdir().unwrap());
        let mut write_only = File::create(dir.path().join("file")).ok();
        progress.test(dir.path(), &mut write_only, b"data").unwrap();
        progress.test(dir.path(), &mut write_only, b"").unwrap_err();
    }

    #[test]
    fn only_an_idle_disk_gets_test_writes() {
        let (progress, mut observed) = (DiskProgress::default(), Default::default());
        assert_eq!([(); 4].map(|()| progress.tick(&mut observed)), [false, false, false, true]);
        for _ in 0..10 {
            progress.write(|| ());
            progress.sync(|| ());
            assert!(!progress.tick(&mut observed));
        }
    }
}
