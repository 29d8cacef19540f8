//! Lets a master's databases survive a disk that is full, or takes no writes at all.
//!
//! redb refuses all work after one failed write, and Raft stops on any storage error. So a write
//! that lacks space does not fail: it waits beneath redb and is retried. To redb and Raft, a full
//! disk looks like a slow disk, and nothing is acknowledged before it is durable. Meanwhile
//! [`FullDisk::is_full`] takes the master out of elections.
//!
//! A write also waits if a test write fails like it. The master can then name the failed disk, and
//! the other roles of its process go on serving what the disk still reads.

use std::{
    io,
    ops::Bound,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use dulse_shared::disk::{
    DiskFailure,
    probe::{DiskProbe, blames_disk},
    progress::DiskProgress,
};
use parking_lot::Mutex;
use redb::{BackendError, StorageBackend};

/// The pause between retries of a write that lacks space. It can be short, because a failed write
/// costs one system call.
const RETRY_PAUSE: Duration = Duration::from_millis(if cfg!(test) { 5 } else { 250 });

/// Tracks and retries one master's writes that wait for disk space. Clones share the state.
#[derive(Clone, Debug, Default)]
pub(crate) struct FullDisk(Arc<State>);

#[derive(Debug, Default)]
struct State {
    may_wait: AtomicBool,
    waiting: AtomicUsize,
    progress: DiskProgress,
    probe: Option<DiskProbe>,
    /// Why the disk refused the last attempt of a waiting write, unless that was for lack of space.
    fault: Mutex<Option<String>>,
}

impl FullDisk {
    pub(crate) fn on(probe: DiskProbe) -> Self {
        let progress = probe.progress().clone();
        Self(Arc::new(State { progress, probe: Some(probe), ..State::default() }))
    }

    /// Why the disk has failed, if a waiting write or the probe shows that it has.
    pub(crate) fn failure(&self) -> Option<String> {
        self.0.fault.lock().clone().or_else(|| self.0.probe.as_ref()?.failure())
    }

    /// Tests the disk like [`DiskProbe::watch`].
    pub(crate) async fn watch(&self, on_change: impl Fn()) {
        if let Some(probe) = self.0.probe.clone() {
            probe.watch(on_change).await;
        }
    }

    /// Whether a write is waiting, for space or for a failed disk.
    pub(crate) fn is_full(&self) -> bool {
        self.0.waiting.load(Ordering::Acquire) > 0
    }

    /// The tracker that detects a stalled disk. Each retry counts as a separate operation, so a
    /// full disk does not appear stalled.
    pub(crate) fn progress(&self) -> &DiskProgress {
        &self.0.progress
    }

    /// Lets writes wait for space from now on. Until this is called they fail, because a master
    /// that is starting cannot report why it waits.
    pub(crate) fn allow_waiting(&self) {
        self.0.may_wait.store(true, Ordering::Release);
    }

    /// Fails the waiting writes, so that the master can stop.
    pub(crate) fn stop_waiting(&self) {
        self.0.may_wait.store(false, Ordering::Release);
    }

    /// Repeats `attempt` for as long as the disk is full or takes no writes, and waiting is allowed.
    /// This call blocks.
    pub(crate) fn retry<T>(&self, mut attempt: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let mut result = attempt();
        if !self.should_retry(&result) {
            return result;
        }
        self.0.waiting.fetch_add(1, Ordering::AcqRel);
        match self.failure() {
            Some(why) => tracing::error!("the master waits for its disk, which has failed: {why}"),
            None => {
                tracing::error!("the master's disk is full: it resumes as soon as space is freed")
            }
        }
        loop {
            thread::sleep(RETRY_PAUSE);
            result = attempt();
            if !self.should_retry(&result) {
                break;
            }
        }
        self.0.waiting.fetch_sub(1, Ordering::AcqRel);
        let fault = self.0.fault.lock().take();
        match (&result, fault) {
            (Ok(_), Some(_)) => tracing::info!("the master's disk works again"),
            (Ok(_), None) => tracing::info!("the master's disk has free space again"),
            (Err(_), _) => {}
        }
        result
    }

    /// Whether a write with this `result` should wait. If so, records whether that is for a fault.
    fn should_retry<T>(&self, result: &io::Result<T>) -> bool {
        let Err(error) = result else { return false };
        if !self.0.may_wait.load(Ordering::Acquire) {
            return false;
        }
        let lacks_space =
            DiskFailure::Full.caused(error) || error.kind() == io::ErrorKind::FileTooLarge;
        let fault = match &self.0.probe {
            Some(probe) if blames_disk(error) => probe.find_fault(),
            _ => None,
        };
        let should_wait = lacks_space || fault.is_some();
        if should_wait {
            *self.0.fault.lock() = fault;
        }
        should_wait
    }
}

/// A switch that enables the retries of one [`RetryingFile`] after its database has taken ownership
/// of it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Retries(Arc<OnceLock<FullDisk>>);

impl Retries {
    /// Makes the file's writes wait for space from now on. Call this only between transactions.
    pub(crate) fn enable(&self, full_disk: &FullDisk) {
        self.0.get_or_init(|| full_disk.clone());
    }
}

/// A redb back end whose writes wait for space.
#[derive(Debug)]
pub(crate) struct RetryingFile<B> {
    file: B,
    retries: Retries,
    /// The changes since the last sync. Some file systems report a full disk only then, and may have dropped
    /// the pages, so a sync is never retried without writing them again.
    unsynced: Mutex<Vec<Change>>,
}

#[derive(Debug)]
enum Change {
    Write { offset: u64, data: Vec<u8> },
    SetLen(u64),
}

impl<B: StorageBackend> RetryingFile<B> {
    pub(crate) fn new(file: B, retries: Retries) -> Self {
        Self { file, retries, unsynced: Mutex::default() }
    }

    fn apply(&self, change: &Change) -> io::Result<()> {
        match change {
            Change::Write { offset, data } => self.file.write(*offset, data)?,
            Change::SetLen(len) => self.file.set_len(*len)?,
        }
        Ok(())
    }

    fn apply_and_keep(&self, full_disk: &FullDisk, change: Change) -> Result<(), BackendError> {
        full_disk.retry(|| full_disk.progress().write(|| self.apply(&change)))?;
        self.unsynced.lock().push(change);
        Ok(())
    }
}

impl<B: StorageBackend> StorageBackend for RetryingFile<B> {
    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        match self.retries.0.get() {
            Some(full_disk) => self.apply_and_keep(full_disk, Change::SetLen(len)),
            None => self.file.set_len(len),
        }
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        match self.retries.0.get() {
            Some(full_disk) => {
                self.apply_and_keep(full_disk, Change::Write { offset, data: data.to_vec() })
            }
            None => self.file.write(offset, data),
        }
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let Some(full_disk) = self.retries.0.get() else {
            return self.file.sync_data();
        };
        let unsynced = std::mem::take(&mut *self.unsynced.lock());
        let mut is_retry = false;
        full_disk.retry(|| {
            if std::mem::replace(&mut is_retry, true) {
                unsynced.iter().try_for_each(|change| self.apply(change))?;
            }
            full_disk.progress().sync(|| self.file.sync_data().map_err(io::Error::from))
        })?;
        Ok(())
    }

    fn len(&self) -> Result<u64, BackendError> {
        self.file.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.file.read(offset, out)
    }

    fn close(&self) -> Result<(), BackendError> {
        self.file.close()
    }

    fn try_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.try_lock_range(start, end)
    }

    fn try_lock_shared_range(
        &self,
        start: Bound<u64>,
        end: Bound<u64>,
    ) -> Result<bool, BackendError> {
        self.file.try_lock_shared_range(start, end)
    }

    fn lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_range(start, end)
    }

    fn lock_shared_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.lock_shared_range(start, end)
    }

    fn unlock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<(), BackendError> {
        self.file.unlock_range(start, end)
    }

    fn query_lock_range(&self, start: Bound<u64>, end: Bound<u64>) -> Result<bool, BackendError> {
        self.file.query_lock_range(start, end)
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::SmallRng};
    use redb::{ReadableDatabase, ReadableTable, TableDefinition};

    use super::*;
    use crate::storage::simulated_file::{Handle, Operation, SimulatedFile};

    const ROWS: TableDefinition<u64, &[u8]> = TableDefinition::new("rows");

    /// Reports the simulated faults as a full disk. A sync that fails there loses its writes.
    #[derive(Debug)]
    struct Filling {
        file: Handle,
        failures: Arc<AtomicUsize>,
    }

    impl Filling {
        fn as_full(&self, result: Result<(), BackendError>) -> Result<(), BackendError> {
            self.failures.fetch_add(result.is_err().into(), Ordering::Relaxed);
            result.map_err(|_| io::Error::from(io::ErrorKind::StorageFull).into())
        }
    }

    impl StorageBackend for Filling {
        fn len(&self) -> Result<u64, BackendError> {
            self.file.len()
        }

        fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
            self.file.read(offset, out)
        }

        fn set_len(&self, len: u64) -> Result<(), BackendError> {
            self.as_full(self.file.set_len(len))
        }

        fn sync_data(&self) -> Result<(), BackendError> {
            self.as_full(self.file.sync_data())
        }

        fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
            self.as_full(self.file.write(offset, data))
        }
    }

    #[test]
    fn commits_that_met_a_full_disk_survive_a_power_cut() {
        let failures = Arc::new(AtomicUsize::new(0));
        for seed in 0..10 {
            let disk = SimulatedFile::new(seed);
            let mut random = SmallRng::seed_from_u64(seed);
            let full_disk = FullDisk::default();
            let retries = Retries::default();
            let file = Filling { file: disk.open(), failures: failures.clone() };
            let file = RetryingFile::new(file, retries.clone());
            let database = redb::Builder::new().create_with_backend(file).unwrap();
            retries.enable(&full_disk);
            full_disk.allow_waiting();
            for key in 0..8 {
                let operations = [Operation::Write, Operation::Sync, Operation::SetLen];
                disk.fail(operations[random.random_range(0..3)], 0);
                let write = database.begin_write().unwrap();
                write.open_table(ROWS).unwrap().insert(key, &[7; 5_000][..]).unwrap();
                write.commit().unwrap();
            }
            assert!(!full_disk.is_full());
            full_disk.stop_waiting();
            disk.power_cut();
            drop(database);

            let database = redb::Builder::new().create_with_backend(disk.open()).unwrap();
            let rows = database.begin_read().unwrap().open_table(ROWS).unwrap();
            for key in 0..8 {
                assert_eq!(rows.get(key).unwrap().unwrap().value(), [7; 5_000], "seed {seed}");
            }
        }
        assert!(failures.load(Ordering::Relaxed) > 30);
    }

    #[test]
    fn a_write_waits_for_a_disk_that_takes_no_test_write_either() {
        let is_dead = Arc::new(AtomicBool::new(false));
        let device = is_dead.clone();
        let probe = DiskProbe::new(DiskProgress::default(), "/data".as_ref(), move |_| {
            if device.load(Ordering::SeqCst) {
                return Err(io::ErrorKind::ReadOnlyFilesystem.into());
            }
            Ok(Box::new(tempfile::tempfile()?))
        });
        let full_disk = FullDisk::on(probe);
        full_disk.allow_waiting();
        let refusal = || Err::<(), _>(io::Error::from(rustix::io::Errno::IO));
        assert!(full_disk.retry(refusal).is_err(), "only this write has failed");
        is_dead.store(true, Ordering::SeqCst);
        let mut attempts = 0;
        let write = || {
            attempts += 1;
            if attempts < 3 {
                return refusal();
            }
            assert!(full_disk.is_full() && full_disk.failure().is_some());
            Ok(())
        };
        full_disk.retry(write).unwrap();
        assert_eq!((full_disk.is_full(), full_disk.failure()), (false, None));
    }

    #[test]
    fn on_a_working_disk_only_a_lack_of_space_waits_and_only_until_the_master_stops() {
        let full_disk = FullDisk::default();
        let fail = |kind: io::ErrorKind| full_disk.retry(|| Err::<(), _>(kind.into()));
        assert!(fail(io::ErrorKind::StorageFull).is_err(), "while it starts");
        full_disk.allow_waiting();
        assert!(fail(io::ErrorKind::PermissionDenied).is_err());
        thread::scope(|scope| {
            let write = scope.spawn(|| fail(io::ErrorKind::StorageFull));
            while !full_disk.is_full() {
                thread::yield_now();
            }
            full_disk.stop_waiting();
            assert!(write.join().unwrap().is_err());
        });
        assert!(!full_disk.is_full());
    }
}
