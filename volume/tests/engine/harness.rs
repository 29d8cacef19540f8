//! A data directory with one volume that can be closed, dropped and opened again.

use std::{
    io::{self, IoSlice},
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use bytes::Bytes;
use dulse_shared::{
    clock::Clock,
    id::{ClusterId, Collection, Cookie, NeedleKey, ReplicaPlacement, Ttl, VolumeId},
    net::metrics::Metrics,
    wire::{DiskType, Epoch, Incarnation, Member, VolumeConfig, VolumeState},
};
use dulse_volume::{
    config::{DirConfig, DirLimits},
    disk::{
        DataDir, Disk, OpenMode, RealDisk, VolumeName, open_data_dirs, read_small_file,
        simulated::SimulatedDisk, write_all_at,
    },
    engine::needle_data::{NeedleData, Spool},
    engine::{
        check::{Finding, check_files},
        clock_trust::ClockTrust,
        findings::Findings,
        lease::Lease,
        log::{Outbox, Write, WriteError, Written, close},
        metrics::EngineMetrics,
        open::{Files, OpenError, Opener, read_sidecar, stray_names},
        retention::Retention,
        tombstones::TombstonePolicy,
        volume::{Shared, Volume},
    },
    format::{Needle, NeedleMeta, NewNeedle, OffsetWidth, RowSize},
    io::reader::{Found, ReadError, read_needle},
};
use tempfile::TempDir;

pub struct Rig {
    _temp: Option<TempDir>,
    disk: Arc<dyn Disk>,
    path: PathBuf,
    pub dir: Arc<DataDir>,
    pub opener: Opener,
    pub volume: Arc<Volume>,
}

thread_local! {
    pub static RUNTIME: tokio::runtime::Runtime =
        tokio::runtime::Builder::new_current_thread().build().unwrap();
}

/// What the clock of a simulated machine says.
pub const NOW_NS: u64 = 1_795_305_600_000_000_000;
/// The run of a test's server. One that starts again is counted in at once.
pub const RUN: Incarnation = Incarnation(1);
/// Where volumes lie on a simulated disk.
pub const SIMULATED_DIR: &str = "/data";

pub fn name() -> VolumeName {
    VolumeName { collection: Collection::default(), id: VolumeId::new(7).unwrap() }
}

pub fn key(key: u64) -> NeedleKey {
    NeedleKey::new(key).unwrap()
}

pub const COOKIE: Cookie = Cookie(0xc00c_1e00);

pub fn needle(key: u64, data: &[u8]) -> NewNeedle<NeedleData> {
    NewNeedle {
        key: NeedleKey::new(key).unwrap(),
        cookie: COOKIE,
        data: Bytes::copy_from_slice(data).into(),
        checksum: crc32c::crc32c(data),
        meta: NeedleMeta {
            name: Some(Bytes::from_static(b"a name")),
            last_modified_secs: Some(1_700_000_000),
            ..NeedleMeta::default()
        },
    }
}

/// The same needle, its data in a spool file of this disk.
pub fn spooled(disk: &dyn Disk, key: u64, data: &[u8]) -> io::Result<NewNeedle<NeedleData>> {
    let file = disk.spool(Path::new(SIMULATED_DIR))?;
    write_all_at(&*file, &mut [IoSlice::new(data)], 0)?;
    let data_in_file = NeedleData::Spooled(Spool::new(file, data.len() as u64));
    Ok(NewNeedle { data: data_in_file, ..needle(key, data) })
}

pub fn volume_config(dir: &DataDir) -> VolumeConfig {
    VolumeConfig {
        id: name().id,
        collection: Collection::default(),
        placement: ReplicaPlacement::default(),
        ttl: Ttl::NONE,
        disk: DiskType::default(),
        closed: false,
        epoch: Epoch(1),
        members: vec![Member { server: dir.identity().server, run: RUN }],
        state: VolumeState::Writable,
        last_writable: None,
        coding: None,
    }
}

pub fn real_disk() -> Arc<dyn Disk> {
    Arc::new(RealDisk)
}

pub fn opener_at(clock: Clock) -> Opener {
    crate::complaints::install();
    let shared = Shared {
        clock: clock.clone(),
        run: RUN,
        clock_trust: ClockTrust::new(clock),
        volume_size_limit_bytes: AtomicU64::new(30 << 30),
        max_needle_bytes: 256 << 20,
        metrics: EngineMetrics::register(&Metrics::default()),
        outbox: Outbox::new().0,
        lease: Lease::default(),
        retention: Retention::default(),
        tombstones: TombstonePolicy::default(),
    };
    Opener { shared: Arc::new(shared), default_width: OffsetWidth::Four }
}

pub fn open_dir(disk: &Arc<dyn Disk>, path: &Path) -> Arc<DataDir> {
    let dirs = [DirConfig::at(path).with_limits(DirLimits::NONE)];
    Arc::new(open_data_dirs(disk, &dirs).unwrap().remove(0))
}

pub fn read_of(volume: &Arc<Volume>, key: u64) -> Result<Needle, ReadError> {
    let read = read_needle(volume, self::key(key), COOKIE);
    match RUNTIME.with(|runtime| runtime.block_on(read))? {
        Found::Whole(needle) => Ok(needle),
        Found::Large(_) => panic!("the needles here are small"),
    }
}

/// What is wrong with an open volume: with its files, as `dulse check` sees them, and with what readers
/// see, held against the records.
pub fn check(volume: &Volume) -> Findings<Finding> {
    look_at(volume).unwrap_or_else(|error| {
        let mut findings = Findings::default();
        findings.push(Finding::Unreadable(error.to_string()));
        findings
    })
}

fn look_at(volume: &Volume) -> Result<Findings<Finding>, OpenError> {
    let disk = volume.dir().files();
    let dir = volume.dir().path();
    let name = volume.name();
    let files = Files::open(disk, dir, name, OffsetWidth::default(), OpenMode::Read)?;
    let sidecar = read_sidecar(&**disk, dir, name)?;
    let facts = sidecar.as_ref().map(|sidecar| files.check_superblock(sidecar)).transpose()?;
    let checked = check_files(&files.subject(facts), &mut |_| {}).map_err(OpenError::at(dir))?;
    let mut findings = checked.findings;
    let entries = disk.list(dir).map_err(OpenError::at(dir))?;
    let is_there = |stray: &String| entries.iter().any(|entry| entry.name == *stray);
    stray_names(name).filter(is_there).for_each(|stray| findings.push(Finding::Stray(stray)));
    if findings.as_slice().iter().any(Finding::is_damage) {
        return Ok(findings);
    }
    for (key, entry) in checked.map.iter() {
        let seen = volume.locate(key).map(|located| (located.offset, located.size));
        let found = Some((entry.offset.as_bytes(), entry.size));
        if seen != found.filter(|(_, size)| *size != RowSize::Tombstone) {
            findings.push(Finding::Unreadable(format!("{key} is at {found:?}, not at {seen:?}")));
        }
    }
    let report = volume.report();
    let found = checked.counters;
    let next = facts.map_or(report.log_end, |facts| facts.log.index.after(checked.log_records));
    let seen = [report.size_bytes, report.log_end.0, report.live_needles, report.live_bytes];
    let expected = [checked.end, next.0, found.live_needles, found.live_bytes];
    if (seen, report.garbage_needles) != (expected, found.garbage_needles) {
        findings.push(Finding::Unreadable(format!("{report:?} does not fit {found:?}")));
    }
    Ok(findings)
}

/// Lets time pass on a manual clock, by which a master goes as well.
pub fn watch(clock: &Clock, trust: &ClockTrust, length: Duration) {
    clock.advance(length);
    trust.heard("the master", clock.wall_ns());
}

impl Rig {
    pub fn new() -> Self {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().to_owned();
        Self { _temp: Some(temp), ..Self::create(real_disk(), path, Clock::System, Ttl::NONE) }
    }

    pub fn on(disk: &SimulatedDisk) -> Self {
        Self::with_ttl(disk, "")
    }

    /// A volume whose needles live so long.
    pub fn with_ttl(disk: &SimulatedDisk, ttl: &str) -> Self {
        let clock = Clock::manual(NOW_NS);
        Self::create(Arc::new(disk.clone()), SIMULATED_DIR.into(), clock, ttl.parse().unwrap())
    }

    /// On a disk of a test's own making.
    pub fn over(disk: Arc<dyn Disk>) -> Self {
        Self::create(disk, SIMULATED_DIR.into(), Clock::manual(NOW_NS), Ttl::NONE)
    }

    pub fn create(disk: Arc<dyn Disk>, path: PathBuf, clock: Clock, ttl: Ttl) -> Self {
        Self::create_with(disk, path, clock, |config| VolumeConfig { ttl, ..config })
    }

    /// A volume with a configuration that differs from the ordinary one.
    pub fn create_with(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        clock: Clock,
        configure: impl FnOnce(VolumeConfig) -> VolumeConfig,
    ) -> Self {
        let dir = open_dir(&disk, &path);
        let cluster = ClusterId::from(1);
        dir.join(cluster).unwrap();
        let opener = opener_at(clock);
        let config = configure(volume_config(&dir));
        let volume = opener.create(&dir, cluster, config).unwrap();
        Self { _temp: None, disk, path, dir, opener, volume }
    }

    pub fn clock(&self) -> &Clock {
        &self.opener.shared.clock
    }

    /// Lets time pass, for a master as well.
    pub fn watch(&self, length: Duration) {
        watch(self.clock(), &self.opener.shared.clock_trust, length);
    }

    pub fn dat(&self) -> PathBuf {
        name().dat(self.dir.path())
    }

    pub fn idx(&self) -> PathBuf {
        name().idx(self.dir.path())
    }

    pub fn put(&self, key: u64, data: &[u8]) -> Result<Written, WriteError> {
        self.commit(vec![Write::Put(needle(key, data))]).remove(0)
    }

    pub fn delete(&self, key: u64) -> Result<Written, WriteError> {
        self.commit(vec![Write::Delete { key: self::key(key), cookie: COOKIE }]).remove(0)
    }

    pub fn commit(&self, writes: Vec<Write>) -> Vec<Result<Written, WriteError>> {
        self.volume.commit(writes)
    }

    pub fn read(&self, key: u64) -> Result<Needle, ReadError> {
        read_of(&self.volume, key)
    }

    pub fn data(&self, key: u64) -> Option<Vec<u8>> {
        match self.read(key) {
            Ok(needle) => Some(needle.data.to_vec()),
            Err(ReadError::NotFound) => None,
            Err(error) => panic!("needle {key}: {error}"),
        }
    }

    pub fn assert_sound(&self) {
        let findings = check(&self.volume);
        assert!(findings.is_empty(), "{:?}", findings.as_slice());
    }

    /// Opens the volume again, after a clean close or as if the process had been killed.
    pub fn reopen(&mut self, is_clean: bool) {
        if is_clean {
            close(&self.volume);
        }
        self.volume = self.opener.open(&self.dir, &name()).unwrap();
        assert!(!self.volume.is_foreign(), "it is ours");
    }

    /// A new process: it has seen no stamps, and its clock stands where the old one's stood.
    pub fn restart(&mut self) {
        let clock = self.opener.shared.clock.clone();
        self.opener = opener_at(clock);
    }

    /// Opens the volume again, and has it go on in the epoch after that of `config`.
    pub fn try_start(&mut self, config: &VolumeConfig) -> Result<(), OpenError> {
        let volume = self.opener.open(&self.dir, &name())?;
        let config = VolumeConfig { epoch: Epoch(config.epoch.0 + 1), ..config.clone() };
        let accepted = volume.accept_config(ClusterId::from(1), config);
        accepted.map_err(OpenError::at(&self.path))?;
        self.volume = volume;
        Ok(())
    }

    /// What lies in the trash.
    pub fn trash(&self) -> Vec<Vec<u8>> {
        let trash = self.path.join("trash");
        let Ok(entries) = self.disk.list(&trash) else {
            return Vec::new();
        };
        let read = |name| read_small_file(&*self.disk, &trash.join(name)).unwrap().unwrap();
        entries.into_iter().map(|entry| read(entry.name)).collect()
    }
}
