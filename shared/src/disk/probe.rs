//! The test writes of one directory, by which every role notices a disk that has failed.
//!
//! Nothing else shows that on an idle disk: the kernel serves reads from its cache, and ext4 stops
//! all writes after an error without setting the read-only flag. A directory has *failed* while its
//! test writes keep failing, for a reason that [blames the disk](blames_disk). Directories are
//! judged apart, because one mount of a file system can be read-only while another is not.

use std::{
    collections::VecDeque,
    fmt,
    fs::File,
    io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        mpsc::{Receiver, SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

use crate::{
    clock::{BootTime, Clock},
    disk::DiskFailure,
    platform,
};
use parking_lot::Mutex;

use crate::disk::progress::{DiskProgress, DiskStatus, TICK};

/// How long test writes must keep failing before the directory has failed. A reset of the disk's
/// link is shorter.
const FAILURE_LIMIT: Duration = Duration::from_secs(10);
/// The number of consecutive test writes that must fail too, because the process may have been
/// paused between two of them.
const FAILED_TESTS: u32 = 3;
/// How often a test writes actual data, even if the disk is busy: its other writes may all be
/// failing. The tests in between cause no wear: they write no bytes, and read the previous ones back
/// from the device.
const DATA_INTERVAL: Duration = Duration::from_secs(20);
/// The number of test files that stay open after they have failed, so that the next one gets another
/// sector.
const KEPT_FILES: usize = 8;
const DATA: &[u8] = b"dulse\n";

/// An unnamed file for test writes. It changes no directory, and needs space only once.
pub trait TestFile: Send {
    /// Overwrites the start of the file.
    fn write(&self, data: &[u8]) -> io::Result<()>;

    fn sync(&self) -> io::Result<()>;

    /// Reads the start of the file from the disk, and not from the page cache.
    fn read_from_disk(&self) -> io::Result<()>;
}

impl TestFile for File {
    fn write(&self, data: &[u8]) -> io::Result<()> {
        self.write_at(data, 0).map(drop)
    }

    fn sync(&self) -> io::Result<()> {
        self.sync_data()
    }

    fn read_from_disk(&self) -> io::Result<()> {
        platform::evict(self, 0, None)?;
        self.read_at(&mut [0], 0).map(drop)
    }
}

type CreateFile = dyn Fn(&Path) -> io::Result<Box<dyn TestFile>> + Send + Sync;

/// Tests the disk of one directory. Clones share the verdict.
#[derive(Clone)]
pub struct DiskProbe {
    progress: DiskProgress,
    dir: PathBuf,
    create_file: Arc<CreateFile>,
    failure: Arc<Mutex<Option<String>>>,
}

impl fmt::Debug for DiskProbe {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("DiskProbe").field("dir", &self.dir).finish_non_exhaustive()
    }
}

/// Whether a failed write says something about the disk. A shortage does not, and a full disk still
/// serves reads and deletes. Nor does a missing directory, which its role handles itself.
pub fn blames_disk(error: &io::Error) -> bool {
    match DiskFailure::of(error) {
        DiskFailure::Unreadable | DiskFailure::ReadOnly => true,
        DiskFailure::Full | DiskFailure::TooManyOpenFiles | DiskFailure::OutOfMemory => false,
        DiskFailure::Other => {
            !matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::FileTooLarge)
        }
    }
}

fn describe(error: &io::Error) -> String {
    format!("cannot write to it: {error}")
}

impl DiskProbe {
    /// The probe of a directory of the operating system. Performs blocking I/O.
    pub fn of(dir: &Path) -> Self {
        Self::new(DiskProgress::of(dir), dir, |dir| Ok(Box::new(tempfile::tempfile_in(dir)?)))
    }

    /// The probe of a directory on the disk of `progress`, whose test files `create_file` makes.
    pub fn new(
        progress: DiskProgress,
        dir: &Path,
        create_file: impl Fn(&Path) -> io::Result<Box<dyn TestFile>> + Send + Sync + 'static,
    ) -> Self {
        let create_file = Arc::new(create_file);
        Self { progress, dir: dir.to_owned(), create_file, failure: Arc::default() }
    }

    pub fn progress(&self) -> &DiskProgress {
        &self.progress
    }

    /// Why the directory has failed, if [`Self::watch`] finds that it has. That ends with the first
    /// test write that succeeds.
    pub fn failure(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    /// Writes a test file and reads it back, and after an error does so with one other. Blocks.
    pub fn test(&self) -> io::Result<()> {
        let mut tester = Tester::new(self.clone());
        let mut attempt = || tester.write(DATA).and_then(|()| tester.write(&[]));
        attempt().or_else(|_| attempt())
    }

    /// Why the disk takes no writes at this moment, if [`Self::test`] shows that. It is for a caller
    /// that has another reason to suspect the disk, and so need not wait for [`Self::failure`].
    pub fn find_fault(&self) -> Option<String> {
        self.test().err().filter(blames_disk).as_ref().map(describe)
    }

    /// Periodically evaluates the disk and tests the directory, until the future is dropped. Calls
    /// `on_change` whenever the disk's status or the directory's failure changes.
    pub async fn watch(self, on_change: impl Fn()) {
        let mut tester = None;
        let mut seen = (DiskStatus::Working, false);
        let mut schedule = Schedule { data_due_at: Clock::System.boot(), failed_tests: 0 };
        loop {
            tokio::time::sleep(Clock::System.until_tick(TICK)).await;
            let is_disk_due = self.progress.judge(&self.dir);
            let now = Clock::System.boot();
            let failed_tests = self.progress.failed_tests();
            // After a failed test, all directories on that disk are tested.
            let needs_data = now >= schedule.data_due_at || failed_tests != schedule.failed_tests;
            match &tester {
                None => tester = self.spawn_tester(),
                // The send fails while the previous test is running.
                Some(tester) if is_disk_due || needs_data => {
                    if tester.try_send(needs_data).is_ok() && needs_data {
                        schedule = Schedule { data_due_at: now.plus(DATA_INTERVAL), failed_tests };
                    }
                }
                Some(_) => {}
            }
            let found = (self.progress.status(), self.failure.lock().is_some());
            if std::mem::replace(&mut seen, found) != found {
                on_change();
            }
        }
    }

    /// Starts the thread that performs test writes, and returns the channel that asks it for one,
    /// and says whether that must have data. Tests need their own thread, because even closing the
    /// test file can hang. The thread ends with the channel.
    fn spawn_tester(&self) -> Option<SyncSender<bool>> {
        let tester = Tester::new(self.clone());
        let (sender, requests) = sync_channel(0);
        let builder = thread::Builder::new().name("disk-test".to_owned());
        if let Err(error) = builder.spawn(move || tester.run(requests)) {
            let dir = self.dir.display();
            tracing::error!("cannot start the thread that tests disk {dir}: {error}");
            return None;
        }
        Some(sender)
    }
}

/// When a directory next needs a test write with data.
struct Schedule {
    data_due_at: BootTime,
    /// The number of the disk's failed tests when the last such write was asked for.
    failed_tests: u64,
}

/// Performs the test writes of a directory. All its methods block.
struct Tester {
    probe: DiskProbe,
    file: Option<Box<dyn TestFile>>,
    has_data: bool,
    failed_files: VecDeque<Box<dyn TestFile>>,
    /// When the current series of failed tests began, and their number.
    failures: Option<(BootTime, u32)>,
}

impl Tester {
    fn new(probe: DiskProbe) -> Self {
        Self { probe, file: None, has_data: false, failed_files: VecDeque::new(), failures: None }
    }

    fn run(mut self, requests: Receiver<bool>) {
        for needs_data in requests {
            self.test(needs_data, &Clock::System);
        }
    }

    fn test(&mut self, needs_data: bool, clock: &Clock) {
        let progress = self.probe.progress.clone();
        let written = if needs_data || !self.has_data || progress.needs_data() {
            progress.time_test(|| self.write(DATA))
        } else {
            self.write(&[])
        };
        if let Err(error) = &written {
            tracing::debug!("a test write to {} failed: {error}", self.probe.dir.display());
        }
        self.judge(written.err().filter(blames_disk), clock.boot());
    }

    fn judge(&mut self, fault: Option<io::Error>, now: BootTime) {
        let dir = self.probe.dir.display();
        let Some(error) = fault else {
            self.failed_files.clear();
            self.failures = None;
            *self.probe.failure.lock() = None;
            return;
        };
        self.probe.progress.count_failed_test();
        let (since, count) = self.failures.get_or_insert_with(|| {
            tracing::warn!("a test write to {dir} failed, and is repeated: {error}");
            (now, 0)
        });
        *count = count.saturating_add(1);
        if *count >= FAILED_TESTS && now.since(*since) >= FAILURE_LIMIT {
            *self.probe.failure.lock() = Some(describe(&error));
        }
    }

    /// Overwrites and syncs the test file. After a fault the next test gets a new file, because only
    /// this file's sector may be bad.
    fn write(&mut self, data: &[u8]) -> io::Result<()> {
        let DiskProbe { progress, dir, create_file, .. } = &self.probe;
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(progress.write(|| create_file(dir))?),
        };
        let written = progress.write(|| file.write(data)).and_then(|()| {
            progress.sync(|| {
                file.sync()?;
                // A sync without new data reaches neither a cacheless device nor a file server, so
                // read from the device instead.
                if data.is_empty() { file.read_from_disk() } else { Ok(()) }
            })
        });
        self.has_data = written.is_ok();
        if written.as_ref().is_err_and(blames_disk) {
            if self.failed_files.len() == KEPT_FILES {
                self.failed_files.pop_front();
            }
            self.failed_files.extend(self.file.take());
        }
        written
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const EIO: i32 = 5;
    const ENOMEM: i32 = 12;
    const EMFILE: i32 = 24;
    const ENOSPC: i32 = 28;
    const EROFS: i32 = 30;

    /// A disk that gives each new file its lowest free sector.
    #[derive(Default)]
    struct Device {
        /// The error number of every request.
        error: Option<i32>,
        /// A sector that can be neither read nor written.
        bad_sector: Option<usize>,
        used: BTreeSet<usize>,
    }

    struct Sector(Arc<Mutex<Device>>, usize);

    impl Sector {
        fn access(&self) -> io::Result<()> {
            let device = self.0.lock();
            let error = device.error.or((device.bad_sector == Some(self.1)).then_some(EIO));
            error.map_or(Ok(()), |number| Err(io::Error::from_raw_os_error(number)))
        }
    }

    impl TestFile for Sector {
        fn write(&self, data: &[u8]) -> io::Result<()> {
            if data.is_empty() { Ok(()) } else { self.access() }
        }

        fn sync(&self) -> io::Result<()> {
            Ok(())
        }

        fn read_from_disk(&self) -> io::Result<()> {
            self.access()
        }
    }

    impl Drop for Sector {
        fn drop(&mut self) {
            self.0.lock().used.remove(&self.1);
        }
    }

    struct Rig {
        device: Arc<Mutex<Device>>,
        tester: Tester,
        clock: Clock,
    }

    impl Rig {
        /// A directory whose first test has succeeded.
        fn new() -> Self {
            let device = Arc::new(Mutex::new(Device::default()));
            let shared = device.clone();
            let probe = DiskProbe::new(DiskProgress::default(), Path::new("/data"), move |_| {
                let mut device = shared.lock();
                let sector = (0..).find(|sector| device.used.insert(*sector)).unwrap();
                Ok(Box::new(Sector(shared.clone(), sector)))
            });
            let mut rig = Self { device, tester: Tester::new(probe), clock: Clock::manual(0) };
            assert!(!rig.fails_within(TICK, None));
            rig
        }

        /// Whether the directory fails while all requests have this `error` for `time`.
        fn fails_within(&mut self, time: Duration, error: Option<i32>) -> bool {
            self.device.lock().error = error;
            (0..time.as_millis() / TICK.as_millis()).any(|_| {
                self.clock.advance(TICK);
                self.tester.test(false, &self.clock);
                self.tester.probe.failure().is_some()
            })
        }
    }

    #[test]
    fn a_directory_has_failed_while_its_test_writes_keep_failing() {
        for error in [EIO, EROFS] {
            let mut rig = Rig::new();
            assert!(!rig.fails_within(FAILURE_LIMIT, Some(error)));
            assert!(rig.fails_within(TICK, Some(error)));
            assert!(rig.tester.probe.find_fault().is_some());
            assert!(rig.device.lock().used.len() <= KEPT_FILES);
            assert!(!rig.fails_within(TICK, None), "the disk works again");
        }
    }

    #[test]
    fn short_outages_do_not_add_up() {
        let mut rig = Rig::new();
        for _ in 0..10 {
            assert!(!rig.fails_within(FAILURE_LIMIT / 2, Some(EIO)));
            assert!(!rig.fails_within(TICK, None));
        }
    }

    #[test]
    fn a_pause_of_the_process_is_no_series_of_failures() {
        let mut rig = Rig::new();
        assert!(!rig.fails_within(TICK, Some(EIO)));
        rig.clock.advance(FAILURE_LIMIT * 10);
        assert!(!rig.fails_within(TICK, Some(EIO)));
    }

    #[test]
    fn a_shortage_fails_no_directory() {
        for error in [ENOSPC, EMFILE, ENOMEM] {
            let mut rig = Rig::new();
            assert!(!rig.fails_within(FAILURE_LIMIT * 10, Some(error)), "{error}");
            assert_eq!(rig.tester.probe.find_fault(), None);
        }
    }

    #[test]
    fn a_bad_sector_under_the_test_file_fails_no_directory() {
        let mut rig = Rig::new();
        rig.device.lock().bad_sector = Some(0);
        assert!(!rig.fails_within(FAILURE_LIMIT * 10, None));
        assert_eq!(rig.tester.probe.find_fault(), None);
    }

    #[test]
    fn a_test_needs_its_directory_and_leaves_nothing_there() {
        let dir = tempfile::tempdir().unwrap();
        DiskProbe::of(dir.path()).test().unwrap();
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
        let missing = DiskProbe::of(&dir.path().join("missing"));
        assert!(missing.test().is_err() && missing.find_fault().is_none());
    }
}
