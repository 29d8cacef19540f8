//! Every kind of change reaches a master with the next heartbeat. The clock never gets to the full
//! pass, which would hide a change that made no volume dirty.

use std::{
    collections::BTreeMap,
    fs,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
use dulse_shared::{
    clock::Clock,
    id::{ClusterId, Collection, Cookie, LogIndex, NeedleKey, ReplicaPlacement, Ttl, VolumeId},
    net::metrics::Metrics,
    wire::{
        Condition, DiskType, Epoch, Incarnation, LogTip, Member, VolumeConfig, VolumeReport,
        VolumeState,
        marks::{Mark, Position, VolumeMark},
    },
};

use super::DeltaTracker;
use crate::{
    config::DirConfig,
    disk::{DataDir, Disk, RealDisk, open_data_dirs, simulated::SimulatedDisk, test_dir},
    engine::{
        clock_trust::ClockTrust,
        lease::Lease,
        log::{Outbox, Write},
        marks::{learn_mark, stale_in},
        metrics::EngineMetrics,
        open::Opener,
        retention::Retention,
        tombstones::TombstonePolicy,
        volume::{Shared, Volume},
    },
    format::{NeedleMeta, NewNeedle, OffsetWidth},
    store::{ReportTable, Store, has_displaced_files, restore_files},
};

const RUN: Incarnation = Incarnation(1);
const COOKIE: Cookie = Cookie(0xc00c);

/// A server with volumes 1 and 2, and what its master knows.
struct Rig {
    store: Store,
    tracker: DeltaTracker,
    known: BTreeMap<VolumeId, VolumeReport>,
    max_key: u64,
    keys_below: u64,
}

fn id(number: u32) -> VolumeId {
    VolumeId::new(number).unwrap()
}

fn cluster() -> ClusterId {
    ClusterId::from(1)
}

fn open_store(dir: DataDir) -> Store {
    let clock = Clock::manual(1_795_305_600_000_000_000);
    let shared = Shared {
        clock: clock.clone(),
        run: RUN,
        clock_trust: ClockTrust::new(clock),
        volume_size_limit_bytes: AtomicU64::new(1 << 30),
        max_needle_bytes: 1 << 20,
        metrics: EngineMetrics::register(&Metrics::default()),
        outbox: Outbox::new().0,
        lease: Lease::default(),
        retention: Retention::default(),
        tombstones: TombstonePolicy::default(),
    };
    let opener = Opener { shared: Arc::new(shared), default_width: OffsetWidth::Four };
    let store = Store::open(vec![dir], opener).unwrap();
    store.join(cluster()).unwrap();
    store
}

fn open_dir(disk: impl Disk + 'static, path: &Path) -> DataDir {
    open_data_dirs(&(Arc::new(disk) as Arc<dyn Disk>), &[DirConfig::at(path)]).unwrap().remove(0)
}

impl Rig {
    fn simulated() -> (SimulatedDisk, Self) {
        let (disk, dir) = test_dir();
        (disk, Self::with_volumes(dir, 2))
    }

    fn with_volumes(dir: DataDir, count: u32) -> Self {
        let store = open_store(dir);
        let tracker = DeltaTracker::new(store.clone());
        let mut rig =
            Self { store, tracker, known: BTreeMap::new(), max_key: 0, keys_below: u64::MAX };
        for number in 1..=count {
            rig.store.create(cluster(), rig.config(number)).unwrap();
        }
        rig.beat();
        rig
    }

    fn config(&self, number: u32) -> VolumeConfig {
        VolumeConfig {
            id: id(number),
            collection: Collection::default(),
            placement: ReplicaPlacement::default(),
            ttl: Ttl::NONE,
            disk: DiskType::default(),
            closed: false,
            epoch: Epoch(1),
            members: vec![Member { server: self.store.server(), run: RUN }],
            state: VolumeState::Writable,
            last_writable: None,
            coding: None,
        }
    }

    fn volume(&self, number: u32) -> Arc<Volume> {
        self.store.volume(id(number)).unwrap()
    }

    fn put(&self, number: u32, key: u64) {
        let data = Bytes::from(vec![7; 3_000]);
        let needle = NewNeedle {
            key: NeedleKey::new(key).unwrap(),
            cookie: COOKIE,
            checksum: crc32c::crc32c(&data),
            data: data.into(),
            meta: NeedleMeta::default(),
        };
        self.volume(number).commit(vec![Write::Put(needle)]).remove(0).unwrap();
    }

    fn advance(&self, length: Duration) {
        let Shared { clock, clock_trust, .. } = self.store.shared();
        clock.advance(length);
        clock_trust.heard("the master", clock.wall_ns());
    }

    /// Sends a heartbeat, checks that the master then knows the truth, and returns the volumes that
    /// the heartbeat named.
    fn beat(&mut self) -> Vec<u32> {
        let delta = self.tracker.collect(self.keys_below);
        self.tracker.acknowledge(1);
        let named = delta.volumes.iter().map(|report| report.id).chain(delta.gone.iter().copied());
        let named = named.map(VolumeId::as_u32).collect();
        self.known.retain(|id, _| delta.since != 0 && !delta.gone.contains(id));
        self.known.extend(delta.volumes.into_iter().map(|report| (report.id, report)));
        self.max_key = delta.max_key;
        let reports = self.store.reports();
        assert_eq!(self.known.values().cloned().collect::<Vec<_>>(), reports);
        let size_bytes: u64 = reports.iter().map(|report| report.size_bytes).sum();
        assert_eq!(ReportTable::of(&self.store).size_bytes(), size_bytes);
        named
    }

    /// Asserts that the next heartbeat names exactly these volumes, which have `condition`.
    #[track_caller]
    fn assert_reported(&mut self, numbers: &[u32], condition: Condition) {
        assert_eq!(self.beat(), numbers);
        assert!(
            numbers.iter().all(|n| self.known[&id(*n)].condition == condition),
            "{:?}",
            self.known
        );
        assert!(self.beat().is_empty());
    }
}

#[test]
fn writes_vacuums_and_transfers_are_reported_for_their_volume_alone() {
    let (_, mut rig) = Rig::simulated();
    let digest = ReportTable::of(&rig.store).log_digest();
    rig.put(1, 5);
    rig.assert_reported(&[1], Condition::Writable);
    assert_ne!(ReportTable::of(&rig.store).log_digest(), digest);
    let delete = Write::Delete { key: NeedleKey::new(5).unwrap(), cookie: COOKIE };
    rig.volume(1).commit(vec![delete]).remove(0).unwrap();
    rig.assert_reported(&[1], Condition::Writable);
    rig.volume(1).compact(&mut |_| true).unwrap();
    rig.assert_reported(&[1], Condition::Writable);
    rig.volume(2).note_arrived(1 << 20);
    rig.assert_reported(&[2], Condition::Writable);
}

#[test]
fn epochs_and_stale_or_stuck_replicas_are_reported() {
    let (_, mut rig) = Rig::simulated();
    rig.volume(1).note_stuck();
    rig.assert_reported(&[1], Condition::Stuck);
    rig.store.accept_config(cluster(), VolumeConfig { epoch: Epoch(2), ..rig.config(1) }).unwrap();
    rig.assert_reported(&[1], Condition::Writable);
    let position = Position { tip: LogTip { epoch: Epoch(1), end: LogIndex(9) }, writer: None };
    let mark =
        VolumeMark { volume: id(2), epoch: Epoch(1), mark: Mark { position, ..Mark::default() } };
    learn_mark(&rig.volume(2), mark).unwrap();
    rig.assert_reported(&[2], Condition::Starting);
    let troubled = ReportTable::troubled_volumes(&rig.store);
    let stale: Vec<_> = troubled.iter().map(|volume| (volume.id(), stale_in(volume))).collect();
    assert_eq!(stale, [(id(2), Some(Epoch(1)))]);
}

#[test]
fn a_corrupt_needle_and_its_recovery_are_reported() {
    let (disk, mut rig) = Rig::simulated();
    rig.put(1, 5);
    rig.volume(1).rest().unwrap();
    rig.beat();
    for condition in [Condition::Corrupt, Condition::Writable] {
        disk.flip(Path::new("/data/1.dat"), 8_000);
        rig.volume(1).scrub(&|_| true);
        rig.assert_reported(&[1], condition);
    }
}

#[test]
fn a_change_of_the_size_limit_or_of_the_directory_is_reported_for_all_its_volumes() {
    let (disk, mut rig) = Rig::simulated();
    for (limit, condition) in [(1, Condition::Full), (1 << 30, Condition::Writable)] {
        rig.store.shared().volume_size_limit_bytes.store(limit, Ordering::Relaxed);
        rig.assert_reported(&[1, 2], condition);
    }
    // The reserve is 4 MiB, and uploads may use a quarter of it.
    let steps = [(7, Condition::LowSpace), (4, Condition::NoRoom), (100, Condition::Writable)];
    for (half_mibs, condition) in steps {
        disk.limit_free_bytes(half_mibs << 19);
        rig.store.measure();
        rig.assert_reported(&[1, 2], condition);
        let troubled = ReportTable::troubled_volumes(&rig.store).len();
        assert_eq!(troubled, if condition == Condition::NoRoom { 2 } else { 0 });
    }
    disk.limit_free_bytes(7 << 19);
    rig.store.measure();
    rig.beat();
    rig.store.data_dirs()[0].fail("it is broken");
    rig.assert_reported(&[1, 2], Condition::Failed);
}

#[test]
fn created_deleted_and_imported_volumes_are_reported_with_their_slots() {
    let (disk, mut rig) = Rig::simulated();
    rig.store.create(cluster(), rig.config(3)).unwrap();
    rig.assert_reported(&[3], Condition::Writable);
    assert_eq!(rig.store.dirs()[0].volumes, 3);
    rig.store.discard(cluster(), &[id(2)]);
    assert_eq!(rig.beat(), [2]);
    assert_eq!(rig.store.dirs()[0].volumes, 2);

    rig.store.close();
    drop(rig);
    disk.erase(Path::new("/data/3.dulse"));
    let mut rig = Rig::with_volumes(open_dir(disk, Path::new("/data")), 0);
    assert_eq!((rig.known.len(), rig.store.dirs()[0].volumes), (1, 2));
    rig.store.accept_config(cluster(), rig.config(3)).unwrap();
    assert_eq!(rig.beat(), [3]);
}

#[test]
fn a_removed_file_is_reported_at_once_among_many_and_a_truncated_one_within_a_minute() {
    let temp = tempfile::tempdir().unwrap();
    let mut rig = Rig::with_volumes(open_dir(RealDisk, temp.path()), 40);
    let turn = |rig: &Rig| {
        rig.advance(Duration::from_millis(500));
        rig.store.measure();
    };
    rig.put(39, 5);
    (0..7).for_each(|_| turn(&rig));
    rig.beat();
    fs::remove_file(temp.path().join("40.dat")).unwrap();
    turn(&rig);
    rig.assert_reported(&[40], Condition::Damaged);
    assert!(has_displaced_files(&rig.store));
    rig.advance(Duration::from_secs(1));
    restore_files(&rig.store);
    rig.assert_reported(&[40], Condition::Writable);
    assert!(!has_displaced_files(&rig.store));

    (0..7).for_each(|_| turn(&rig));
    fs::File::options().write(true).open(temp.path().join("39.dat")).unwrap().set_len(8).unwrap();
    (0..10).for_each(|_| turn(&rig));
    rig.assert_reported(&[39], Condition::Damaged);
}

#[test]
fn a_volume_that_stays_unused_expires_although_nothing_changes() {
    let (_, mut rig) = Rig::simulated();
    rig.put(1, 5);
    rig.beat();
    rig.advance(Duration::from_secs(24 * 3600));
    rig.store.expire_volumes();
    rig.assert_reported(&[2], Condition::Expired);
}

#[test]
fn a_change_is_repeated_until_each_master_has_acknowledged_it() {
    let (_, mut rig) = Rig::simulated();
    let mut other = DeltaTracker::new(rig.store.clone());
    other.collect(u64::MAX);
    other.acknowledge(1);
    rig.put(1, 5);
    assert_eq!(rig.tracker.collect(u64::MAX).volumes.len(), 1, "this heartbeat is lost");
    rig.store.discard(cluster(), &[id(2)]);
    assert_eq!(rig.beat(), [1, 2]);
    let delta = other.collect(u64::MAX);
    assert_eq!((delta.since, delta.volumes.len(), delta.gone), (1, 1, vec![id(2)]));
    other.reset();
    let delta = other.collect(u64::MAX);
    assert_eq!((delta.since, delta.volumes.len(), delta.gone), (0, 1, vec![]));
}

#[test]
fn the_highest_key_follows_writes_and_the_bound() {
    let (_, mut rig) = Rig::simulated();
    rig.keys_below = 100;
    rig.put(1, 50);
    rig.put(1, 500);
    rig.beat();
    rig.put(2, 20);
    rig.beat();
    assert_eq!(rig.max_key, 50);
    rig.put(2, 60);
    rig.beat();
    assert_eq!(rig.max_key, 60);
    rig.keys_below = 1_000;
    rig.beat();
    assert_eq!(rig.max_key, 500);
}
