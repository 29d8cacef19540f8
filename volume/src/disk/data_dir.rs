//! A data directory: its lock, its identity, its volume files and its disk's capacity.
//!
//! One process holds a directory at a time. The identity (`dulse.json`) names the server and the
//! cluster that own the files, whatever the server's current address.

mod probe;
mod reclaim;
mod stall;

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use dulse_shared::{
    capacity::Work,
    clock::{BootTime, Clock},
    disk::{DiskFailure, progress::DiskProgress},
    id::ClusterId,
    net::access::Protections,
    wire::{DiskType, FeatureLevel, Timeline, bounded_sentence},
};
use parking_lot::Mutex;

use super::{
    BadSectors, ReadQueue, SectorDisk, VolumeName,
    client_use::ClientUse,
    dirty::DirtyVolumes,
    file::{Disk, Lock, durable_replace, read_small_file},
    identity::{Identity, IdentityFile},
    space::DirSpace,
    trash::Trash,
};
use crate::config::{DirConfig, DirLimits};

pub const IDENTITY_FILE: &str = "dulse.json";
/// The newest directory format that this program supports. The format is the cluster's feature
/// level, so that a program too old to enforce that level's rules refuses the directory.
const FORMAT_VERSION: u32 = FeatureLevel::HIGHEST.0;
/// How long the checks of a directory's mount may keep failing before the directory has failed.
const ERROR_GRACE_PERIOD: Duration = Duration::from_millis(1500);

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// A file system operation failed.
    #[error("data directory {dir}: cannot {action}: {source}; {}", remedy(.source))]
    Io {
        action: &'static str,
        dir: PathBuf,
        #[source]
        source: io::Error,
    },
    /// Another process holds the directory's lock, or the directory is listed twice.
    #[error(
        "data directory {0} is listed twice or in use by another dulse process: stop that \
         process, or pass a different --dir"
    )]
    InUse(PathBuf),
    /// The directory's identity file cannot be parsed.
    #[error(
        "invalid identity file {0}: {1}; restore it, or move it away to let the directory join as \
         a new server"
    )]
    Identity(PathBuf, String),
    /// The directory's identity file has a bad sector, or its whole disk fails.
    #[error(
        "cannot read identity file {0}: {1}; check its disk and that disk's cable. If other files \
         there can be read, restore it, or move it away to let the directory join as a new server"
    )]
    UnreadableIdentity(PathBuf, io::Error),
    /// The directory has a format that only a newer dulse supports.
    #[error(
        "data directory {dir} has format {found}, but this version supports only format \
         {FORMAT_VERSION}: install a newer dulse"
    )]
    Newer { dir: PathBuf, found: u32 },
    /// Two directories belong to different servers or clusters.
    #[error(
        "data directories {first} and {second} belong to different servers or clusters: start one \
         `dulse volume` for each"
    )]
    Mixed { first: PathBuf, second: PathBuf },
    /// All configured directories were used at the last start, and none is usable now.
    #[error(
        "none of the data directories {0:?} is usable: see the preceding errors for the causes"
    )]
    NoneLeft(Vec<PathBuf>),
    /// The directory was used at the last start, but has no identity file now.
    #[error(
        "dulse.json is missing but existed at the last start: check that the disk is mounted. If \
         the disk is permanently lost, start once without this --dir; it can then be added as a \
         new directory"
    )]
    Missing,
}

fn remedy(error: &io::Error) -> &'static str {
    match DiskFailure::of(error) {
        DiskFailure::Full => "its disk is full, so free some space on it",
        DiskFailure::Unreadable => "check its disk and that disk's cable",
        DiskFailure::ReadOnly => "check its read-only file system, and mount it for writing",
        _ => "check --dir and the directory's permissions",
    }
}

/// A locked data directory.
#[derive(Debug)]
pub struct DataDir {
    files: Arc<dyn Disk>,
    pub(crate) bad_sectors: Arc<BadSectors>,
    pub(crate) clients: ClientUse,
    pub(crate) reads: Arc<ReadQueue>,
    path: PathBuf,
    disk: DiskType,
    /// The contents of the identity file. Heartbeats read them, so this lock is never held during
    /// disk I/O.
    identity: Mutex<IdentityFile>,
    /// Held while the identity file is written.
    storing_identity: Mutex<()>,
    limits: DirLimits,
    space: Arc<DirSpace>,
    /// When the checks of the mount began to fail. `None` if the last one succeeded.
    failing_since: Mutex<Option<BootTime>>,
    failure: OnceLock<String>,
    /// The moving average of the sync latency, in microseconds.
    mean_sync: AtomicU64,
    progress: DiskProgress,
    dirty: Arc<DirtyVolumes>,
    /// The lock that keeps other processes out of the directory. `None` if the directory could not
    /// be opened.
    lock: Mutex<Option<Box<dyn Lock>>>,
}

impl DataDir {
    /// Wraps a directory that has been identified and measured. If `lock` is `None`, nothing in the
    /// directory may be touched.
    pub(super) fn new(
        files: &Arc<dyn Disk>,
        config: &DirConfig,
        path: PathBuf,
        identity: IdentityFile,
        lock: Option<Box<dyn Lock>>,
        space: DirSpace,
    ) -> Self {
        let files = SectorDisk::new(files.clone(), Some(path.join(IDENTITY_FILE)));
        Self {
            bad_sectors: files.sectors().clone(),
            files: Arc::new(files),
            path,
            disk: config.disk.clone(),
            identity: Mutex::new(identity),
            storing_identity: Mutex::default(),
            limits: config.limits,
            progress: DiskProgress::of_device(space.device()),
            space: Arc::new(space),
            failing_since: Mutex::default(),
            failure: OnceLock::new(),
            clients: ClientUse::default(),
            reads: Arc::default(),
            mean_sync: AtomicU64::default(),
            dirty: Arc::default(),
            lock: Mutex::new(lock),
        }
    }

    /// Why the directory is unusable, if it has failed.
    pub fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    /// Takes the directory out of service until the server restarts, because only startup examines
    /// the disk's contents.
    pub(crate) fn fail(&self, reason: &str) {
        self.failure.get_or_init(|| bounded_sentence(reason));
        self.space.trash().abandon();
    }

    /// The file system that the directory is on.
    pub fn files(&self) -> &Arc<dyn Disk> {
        &self.files
    }

    pub fn trash(&self) -> Trash {
        Trash::of(self.files.clone(), &self.path)
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The configured disk type.
    pub fn disk(&self) -> &DiskType {
        &self.disk
    }

    /// The device number of the directory's file system; 0 if the directory could not be opened.
    pub fn device(&self) -> u64 {
        self.space.device()
    }

    /// The server and the cluster that own the directory.
    pub fn identity(&self) -> Identity {
        self.identity.lock().identity
    }

    /// Durably records the cluster that the server has joined. A failed directory is skipped, and
    /// adopts the others' identity when it is back.
    pub fn join(&self, cluster: ClusterId) -> Result<(), DataDirError> {
        self.update_identity(|file| file.identity.cluster = Some(cluster))
    }

    /// Durably records the cluster's feature level, unless a higher one is recorded. A failed
    /// directory is skipped.
    pub fn raise_level(&self, level: FeatureLevel) -> Result<(), DataDirError> {
        self.update_identity(|file| file.identity.version = file.identity.version.max(level.0))
    }

    /// The directory's identity, with the settings that are stored beside it.
    pub(crate) fn identity_file(&self) -> IdentityFile {
        self.identity.lock().clone()
    }

    /// Durably records the cluster's default of `--erasure-coding`, which never changes from true
    /// to false. A failed directory is skipped.
    pub(crate) fn store_coding_default(&self, codes_by_default: bool) -> Result<(), DataDirError> {
        self.update_identity(|file| {
            file.codes_by_default = file.codes_by_default.max(Some(codes_by_default));
        })
    }

    /// Durably records the masters' timeline, unless a higher one is recorded. A failed directory
    /// is skipped.
    pub(crate) fn store_timeline(&self, timeline: Timeline) -> Result<(), DataDirError> {
        self.update_identity(|file| file.timeline = file.timeline.max(timeline))
    }

    /// Durably records the protections that all masters have. A failed directory is skipped.
    pub(crate) fn store_protections(&self, protections: Protections) -> Result<(), DataDirError> {
        self.update_identity(|file| file.protections = protections)
    }

    fn update_identity(&self, update: impl FnOnce(&mut IdentityFile)) -> Result<(), DataDirError> {
        if self.failure().is_some() {
            return Ok(());
        }
        self.store_identity(update)
    }

    fn store_identity(&self, update: impl FnOnce(&mut IdentityFile)) -> Result<(), DataDirError> {
        let _storing = self.storing_identity.lock();
        let mut file = self.identity.lock().clone();
        update(&mut file);
        write_identity(&*self.files, &self.path, &file)?;
        *self.identity.lock() = file;
        Ok(())
    }

    /// Lists the volumes that have a `.dat` file in this directory, sorted by id.
    pub fn volume_names(&self) -> Result<Vec<VolumeName>, DataDirError> {
        let entries =
            self.files.list(&self.path).map_err(io_error("list the files", &self.path))?;
        let mut names = Vec::new();
        for entry in entries.iter().filter(|entry| entry.name.ends_with(".dat")) {
            match VolumeName::parse_dat(&entry.name) {
                Some(name) => names.push(name),
                None => {
                    let path = self.path.join(&entry.name);
                    tracing::warn!(
                        "ignoring {}: the name is not a valid volume file name",
                        path.display()
                    );
                }
            }
        }
        names.sort_by_key(|name| name.id);
        Ok(names)
    }

    /// Measures the free space, and checks that the file system is still mounted for writing.
    pub fn measure(&self, clock: &Clock) {
        if self.failure().is_some() || self.progress.is_blocked() {
            return;
        }
        let found = self.check_mount();
        if found.is_ok() {
            self.space.tick(clock.boot());
        }
        let mut since = self.failing_since.lock();
        let path = self.path.display();
        let Err(reason) = found else {
            *since = None;
            return;
        };
        if clock.since(*since.get_or_insert(clock.boot())) < ERROR_GRACE_PERIOD {
            return tracing::warn!("{path}: {reason}");
        }
        if self.restore_identity() {
            *since = None;
            return;
        }
        fail_while_serving(self, &reason);
    }

    /// Asks only the kernel, so it passes on a dead disk. Only the probe tests the disk.
    fn check_mount(&self) -> Result<(), String> {
        let capacity = self.space.measure();
        let capacity = capacity.map_err(|error| format!("cannot access the directory: {error}"))?;
        if capacity.device != self.device() {
            return Err(
                "the disk was unmounted: the path is now on a different file system".to_owned()
            );
        }
        if capacity.is_read_only {
            return Err("the disk is mounted read-only".to_owned());
        }
        self.files.stamp(&self.path).map_err(|error| error.to_string())?;
        match self.files.is_there(&self.path.join(IDENTITY_FILE)) {
            Ok(true) => Ok(()),
            Ok(false) => Err(format!("the identity file {IDENTITY_FILE} is missing")),
            Err(error) => Err(format!("cannot access the identity file {IDENTITY_FILE}: {error}")),
        }
    }

    /// Records the latency of a sync.
    pub fn note_sync(&self, took: Duration) {
        self.clients.note_use();
        let took = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let mean = self.mean_sync.load(Ordering::Relaxed);
        self.mean_sync.store(mean - mean / 8 + took / 8, Ordering::Relaxed);
    }

    /// The moving average of the sync latency.
    pub fn mean_sync(&self) -> Duration {
        Duration::from_micros(self.mean_sync.load(Ordering::Relaxed))
    }

    /// The number of free inodes.
    pub fn free_files(&self) -> u64 {
        self.space.counts().measured.free_files
    }

    /// Size of the file system in bytes, as last measured.
    pub fn total_bytes(&self) -> u64 {
        self.space.counts().measured.total_bytes
    }

    /// A lower bound on the free bytes.
    pub fn free_bytes(&self) -> u64 {
        self.space.counts().free_bytes()
    }

    /// The configured maximum number of volumes in this directory, if any.
    pub fn max_volumes(&self) -> Option<u32> {
        self.limits.max_volumes
    }

    /// The directory's space accounting, which admits and counts writes.
    pub(crate) fn space(&self) -> &Arc<DirSpace> {
        &self.space
    }

    pub(crate) fn dirty(&self) -> &Arc<DirtyVolumes> {
        &self.dirty
    }

    /// The size of the reserve: the free space that new volumes and fid assignments must leave.
    pub fn min_free_bytes(&self) -> u64 {
        self.space.reserve_bytes()
    }

    /// Whether less than the reserve is available, or the directory has failed. No volume is then
    /// created here, and no fid is assigned.
    pub fn is_low(&self) -> bool {
        !self.space.admits(Work::Placement, 0)
            || self.space.has_unknown_size()
            || self.space.refuses_writes()
            || self.failure().is_some()
    }

    /// Whether less than twice the reserve is available. Vacuums then run more eagerly.
    pub fn is_short(&self) -> bool {
        !self.space.admits(Work::Placement, self.min_free_bytes())
    }

    /// Whether an upload of `bytes` would be admitted.
    pub fn has_room_for(&self, bytes: u64) -> bool {
        self.space.admits(Work::Upload, bytes)
    }

    /// Whether free space is so low that all uploads are refused, to leave space for vacuums,
    /// deletes and sidecars.
    pub fn is_exhausted(&self) -> bool {
        !self.has_room_for(0)
    }

    /// Accounts for `bytes` that are about to be written, however little space remains. May purge
    /// trash.
    pub fn take_room(&self, bytes: u64) {
        self.space.take(bytes);
    }

    /// Accounts for an upload of `bytes`, or returns `false` if there is not enough space for it.
    /// May purge trash.
    pub fn try_take_room(&self, bytes: u64) -> bool {
        self.space.try_take(Work::Upload, bytes).is_ok()
    }
}

fn fail_while_serving(dir: &DataDir, reason: &str) {
    if dir.failure().is_some() {
        return;
    }
    dir.fail(reason);
    tracing::error!(
        "data directory {} failed: {reason}; its volumes are read-only until the server restarts",
        dir.path.display()
    );
}

/// Locks a directory against other processes, until the result is dropped.
pub(super) fn lock_dir(files: &dyn Disk, path: &Path) -> Result<Box<dyn Lock>, DataDirError> {
    files.lock(path).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => DataDirError::InUse(path.to_owned()),
        _ => io_error("acquire the lock", path)(error),
    })
}

/// Reads the identity file, if there is one.
pub(super) fn read_identity(
    files: &dyn Disk,
    dir: &Path,
) -> Result<Option<IdentityFile>, DataDirError> {
    let path = dir.join(IDENTITY_FILE);
    let bytes = read_small_file(files, &path).map_err(|error| match DiskFailure::of(&error) {
        DiskFailure::Unreadable => DataDirError::UnreadableIdentity(path.clone(), error),
        _ => io_error("read dulse.json", dir)(error),
    })?;
    let Some(bytes) = bytes else {
        return Ok(None);
    };
    let file: IdentityFile = serde_json::from_slice(&bytes)
        .map_err(|error| DataDirError::Identity(path, error.to_string()))?;
    if file.identity.version > FORMAT_VERSION {
        return Err(DataDirError::Newer { dir: dir.to_owned(), found: file.identity.version });
    }
    Ok(Some(file))
}

/// Durably replaces the identity file.
pub(super) fn write_identity(
    files: &dyn Disk,
    dir: &Path,
    file: &IdentityFile,
) -> Result<(), DataDirError> {
    let text = serde_json::to_vec_pretty(file).map_err(io::Error::from);
    text.and_then(|text| durable_replace(files, &dir.join(IDENTITY_FILE), &text))
        .map_err(io_error("write dulse.json", dir))
}

/// Returns a function that wraps an I/O error as a failure of `action` on `dir`.
pub(super) fn io_error(action: &'static str, dir: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    let dir = dir.to_owned();
    move |source| DataDirError::Io { action, dir, source }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::disk::{RealDisk, open_data_dirs, share_a_server};

    #[test]
    fn directories_share_a_server_under_any_spelling_although_one_is_empty_now() {
        let temp = tempfile::tempdir().unwrap();
        let [first, second, new] = ["a", "b", "c"].map(|name| temp.path().join(name));
        drop(open(&[&first, &second]).unwrap());
        std::fs::remove_dir_all(&second).unwrap();
        std::fs::create_dir(&second).unwrap();
        assert!(share_a_server(&[first.clone(), first.join("../b")]));
        assert!(!share_a_server(&[first, new]));
    }

    fn open(paths: &[&Path]) -> Result<Vec<DataDir>, DataDirError> {
        let configs: Vec<_> = paths.iter().map(|path| DirConfig::at(*path)).collect();
        open_data_dirs(&(Arc::new(RealDisk) as Arc<dyn Disk>), &configs)
    }

    #[test]
    fn a_directory_is_locked_by_one_process_and_keeps_its_identity() {
        let temp = tempfile::tempdir().unwrap();
        let first = open(&[temp.path()]).unwrap();
        let cluster = ClusterId::random();
        first[0].join(cluster).unwrap();
        // Whatever is removed from it, but for what says whose it is.
        let files = fs::read_dir(temp.path()).unwrap().map(|file| file.unwrap());
        for file in files.filter(|file| file.file_name() != IDENTITY_FILE) {
            fs::remove_file(file.path()).unwrap();
        }
        let error = open(&[temp.path()]).unwrap_err();
        assert!(matches!(error, DataDirError::InUse(_)), "{error}");
        let identity = first[0].identity();
        drop(first);
        let again = open(&[temp.path()]).unwrap();
        assert_eq!(again[0].identity(), identity);
        assert_eq!(identity.cluster, Some(cluster));
    }

    #[test]
    fn a_new_directory_joins_the_others_and_a_mixture_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let [a, b, c] = ["a", "b", "c"].map(|name| temp.path().join(name));
        let server = open(&[&a]).unwrap()[0].identity().server;
        assert_eq!(open(&[&a, &b]).unwrap()[1].identity().server, server);
        open(&[&c]).unwrap();
        assert!(matches!(open(&[&a, &c]), Err(DataDirError::Mixed { .. })));
        assert!(matches!(open(&[&a, &a]), Err(DataDirError::InUse(_))));
    }

    #[test]
    fn an_unreadable_identity_is_named_and_left_alone() {
        let temp = tempfile::tempdir().unwrap();
        fs::write(temp.path().join(IDENTITY_FILE), "{").unwrap();
        let error = open(&[temp.path()]).unwrap_err().to_string();
        assert!(error.contains("dulse.json"), "{error}");
        assert_eq!(fs::read(temp.path().join(IDENTITY_FILE)).unwrap(), b"{");
        let newer = r#"{"version":99,"server":"00000000000000000000000000000007","cluster":null}"#;
        fs::write(temp.path().join(IDENTITY_FILE), newer).unwrap();
        assert!(matches!(open(&[temp.path()]), Err(DataDirError::Newer { found: 99, .. })));
    }

    #[test]
    fn directories_take_the_highest_feature_level_among_them() {
        let temp = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let stored = [
            r#"{"version":1,"server":"00000000000000000000000000000007","cluster":null}"#,
            r#"{"version":2,"server":"00000000000000000000000000000007","cluster":null,"dirs":[]}"#,
        ];
        for (dir, identity) in temp.iter().zip(stored) {
            fs::write(dir.path().join(IDENTITY_FILE), identity).unwrap();
        }
        let dirs = open(&[temp[0].path(), temp[1].path()]).unwrap();
        dirs[0].raise_level(FeatureLevel::INITIAL).unwrap();
        drop(dirs);
        assert_eq!(open(&[temp[0].path()]).unwrap()[0].identity().version, 2);
    }

    #[test]
    fn the_settings_of_format_3_are_read_and_reach_a_new_directory() {
        let temp = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let stored = include_str!("../../../tests/fixtures/identity-format-3.json");
        fs::write(temp[0].path().join(IDENTITY_FILE), stored).unwrap();
        let dirs = open(&[temp[0].path(), temp[1].path()]).unwrap();
        dirs[1].store_coding_default(false).unwrap();
        dirs[1].store_timeline(Timeline::default()).unwrap();
        drop(dirs);
        let dir = open(&[temp[1].path()]).unwrap().remove(0);
        assert_eq!((dir.identity().version, dir.identity_file().codes_by_default), (3, Some(true)));
        assert_eq!(dir.identity_file().timeline.to_string(), "1885650346967040");
    }

    #[test]
    fn the_protections_of_format_10_are_read_and_reach_a_new_directory() {
        let temp = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let stored = include_str!("../../../tests/fixtures/identity-format-10.json");
        fs::write(temp[0].path().join(IDENTITY_FILE), stored).unwrap();
        drop(open(&[temp[0].path(), temp[1].path()]).unwrap());
        let dir = open(&[temp[1].path()]).unwrap().remove(0);
        let expected = Protections {
            read_key: true,
            write_key: false,
            s3_only: false,
            trusted_uploads_only: true,
        };
        assert_eq!(dir.identity_file().protections, expected);
    }

    #[test]
    fn a_path_through_a_file_says_which_directory() {
        let temp = tempfile::tempdir().unwrap();
        let file = temp.path().join("file");
        fs::write(&file, "").unwrap();
        let error = open(&[&file.join("data")]).unwrap_err().to_string();
        assert!(error.contains("file/data") && error.contains("--dir"), "{error}");
    }
}
