//! A whole-file transfer from a corrupt primary loses no record that the follower has intact.

use std::{ops::Range, path::PathBuf, sync::Arc};

use bytes::Bytes;
use dulse_shared::{
    clock::Clock,
    id::ClusterId,
    wire::{Epoch, LastWritable, Member, VolumeConfig, VolumeState},
};
use dulse_volume::{
    config::{DirConfig, DirLimits},
    disk::{
        Disk, OpenMode, VolumeFile, open_data_dirs, read_exact_at, simulated::SimulatedDisk,
        staged_path, write_all_at,
    },
    engine::{
        log::{
            Incoming, Job, Outbox, RecordBytes, SendQueue, Snapshot, Write, bad_record, close,
            repair_record,
        },
        open::Opener,
        volume::{Shared, Volume},
    },
    format::record_len,
    io::reader::ReadError,
    store::{Store, StoreError},
};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::harness::{
    COOKIE, NOW_NS, RUN, SIMULATED_DIR, key, name, needle, opener_at, read_of, volume_config,
};

fn cluster() -> ClusterId {
    ClusterId::from(1)
}

fn dat() -> PathBuf {
    name().dat(SIMULATED_DIR.as_ref())
}

fn read_range(file: &dyn VolumeFile, range: Range<u64>) -> Vec<u8> {
    let mut bytes = vec![0; (range.end - range.start) as usize];
    read_exact_at(file, &mut bytes, range.start).unwrap();
    bytes
}

fn copied(bytes: Vec<u8>) -> RecordBytes {
    let checksum = crc32c::crc32c(&bytes);
    RecordBytes::Copied { data: Bytes::from(bytes).into(), checksum }
}

/// Corruption of one record.
#[derive(Clone, Copy, Debug)]
enum Damage {
    Bit(u64),
    Zeroed,
}

struct Server {
    disk: SimulatedDisk,
    store: Store,
    jobs: UnboundedReceiver<Job>,
    queues: Vec<SendQueue>,
    wants_file: bool,
}

impl Server {
    fn start(disk: SimulatedDisk) -> Self {
        let files: Arc<dyn Disk> = Arc::new(disk.clone());
        let dirs = [DirConfig::at(SIMULATED_DIR).with_limits(DirLimits::NONE)];
        let Opener { shared, default_width } = opener_at(Clock::manual(NOW_NS));
        let (outbox, jobs) = Outbox::new();
        let shared = Arc::new(Shared { outbox, ..Arc::into_inner(shared).unwrap() });
        let dirs = open_data_dirs(&files, &dirs).unwrap();
        let store = Store::open(dirs, Opener { shared, default_width }).unwrap();
        store.join(cluster()).unwrap();
        store.shared().lease.extend(store.shared().clock.boot());
        Self { disk, store, jobs, queues: Vec::new(), wants_file: false }
    }

    fn restart(&mut self) {
        close(&self.volume());
        let disk = self.disk.clone();
        // Releases the lock on the directory.
        *self = Self::start(SimulatedDisk::new(0));
        *self = Self::start(disk);
    }

    fn volume(&self) -> Arc<Volume> {
        self.store.volume(name().id).unwrap()
    }

    fn member(&self) -> Member {
        Member { server: self.store.server(), run: RUN }
    }

    fn data(&self, key: u64) -> Result<Vec<u8>, ReadError> {
        read_of(&self.volume(), key).map(|needle| needle.data.to_vec())
    }

    /// Where the committed record of a needle is.
    fn record(&self, number: u64) -> Range<u64> {
        let found = self.volume().locate(key(number)).unwrap();
        found.offset..found.offset + record_len(found.body_len(), self.volume().version())
    }

    fn damage(&self, record: Range<u64>, damage: Damage) {
        match damage {
            Damage::Bit(bit) => self.disk.flip(&dat(), (record.start * 8 + bit) as usize),
            Damage::Zeroed => {
                let zeros = vec![0; (record.end - record.start) as usize];
                let file = self.disk.open(&dat(), OpenMode::Write).unwrap();
                write_all_at(&*file, &mut [std::io::IoSlice::new(&zeros)], record.start).unwrap();
                file.sync_data().unwrap();
            }
        }
    }

    /// The messages that it has sent since the last call.
    fn sent(&mut self) -> Vec<Incoming> {
        while let Ok(job) = self.jobs.try_recv() {
            match job {
                Job::Carry(queue) => self.queues.push(queue),
                Job::Copy { .. } => self.wants_file = true,
                Job::Mend { .. } => {}
            }
        }
        let from = self.store.server();
        let mut sent = Vec::new();
        for queue in &mut self.queues {
            while let Ok(outgoing) = queue.parcels.try_recv() {
                let records = outgoing.records.map(|r| copied(read_range(&*r.dat, r.range)));
                sent.push(Incoming { from, message: outgoing.message, records });
            }
        }
        sent
    }
}

struct Pair {
    primary: Server,
    follower: Server,
    config: VolumeConfig,
}

impl Pair {
    /// Both replicas have needles 1 and 2.
    fn new() -> Self {
        let [primary, follower] = [1, 2].map(|seed| Server::start(SimulatedDisk::new(seed)));
        let members = vec![primary.member(), follower.member()];
        let config = VolumeConfig {
            placement: "001".parse().unwrap(),
            members: members.clone(),
            last_writable: Some(LastWritable { epoch: Epoch(1), members }),
            ..volume_config(&primary.store.data_dirs()[0])
        };
        for server in [&primary, &follower] {
            server.store.create(cluster(), config.clone()).unwrap();
        }
        let mut pair = Self { primary, follower, config };
        pair.put(1, b"one");
        pair.put(2, b"two");
        pair
    }

    fn exchange(&mut self) {
        for _ in 0..3 {
            self.follower.volume().hear(self.primary.sent());
            self.primary.volume().hear(self.follower.sent());
        }
    }

    fn put(&mut self, key: u64, data: &[u8]) {
        let mut answers = self.primary.volume().begin(vec![Write::Put(needle(key, data))]);
        self.exchange();
        answers[0].try_recv().unwrap().unwrap();
    }

    /// A write that never reaches the follower; where its record is.
    fn put_unreplicated(&mut self, key: u64, data: &[u8]) -> Range<u64> {
        let end = |server: &Server| server.volume().snapshot().unwrap().0.dat_len;
        let start = end(&self.primary);
        drop(self.primary.volume().begin(vec![Write::Put(needle(key, data))]));
        drop(self.primary.sent());
        start..end(&self.primary)
    }

    /// The primary commits writes that the follower misses, and compacts them out of its log.
    fn write_and_vacuum_alone(&mut self, writes: Vec<Write>) {
        self.next_epoch(VolumeState::Writable, vec![self.primary.member()]);
        assert!(self.primary.volume().commit(writes).iter().all(Result::is_ok));
        self.primary.volume().compact(&mut |_| true).unwrap();
    }

    fn next_epoch(&mut self, state: VolumeState, members: Vec<Member>) {
        let epoch = Epoch(self.config.epoch.0 + 1);
        if state == VolumeState::Writable {
            self.config.last_writable = Some(LastWritable { epoch, members: members.clone() });
        }
        self.config = VolumeConfig { epoch, state, members, ..self.config.clone() };
        for server in [&self.primary, &self.follower] {
            server.store.configure_all(cluster(), std::slice::from_ref(&self.config));
        }
    }

    /// Resynchronizes the follower, which has to ask for the whole file, and reopens the volume.
    fn resynchronize(&mut self) -> Result<(), StoreError> {
        let target = self.follower.store.server();
        self.next_epoch(VolumeState::Repairing { target }, vec![self.primary.member()]);
        self.exchange();
        assert!(std::mem::take(&mut self.follower.wants_file));
        let (snapshot, files) = Snapshot::with_pending_rows(&self.primary.volume()).unwrap();
        let idx = name().idx(SIMULATED_DIR.as_ref());
        let paths = [(dat(), snapshot.dat_len), (idx, snapshot.idx_len)];
        for ((path, len), file) in paths.into_iter().zip(files) {
            self.follower.disk.put(&staged_path(&path), read_range(&*file, 0..len));
        }
        self.follower.store.replace_copy(&self.follower.volume(), self.config.epoch, snapshot)?;
        self.reopen();
        Ok(())
    }

    fn reopen(&mut self) {
        let members = vec![self.primary.member(), self.follower.member()];
        self.next_epoch(VolumeState::Writable, members);
    }
}

/// One flipped bit in each byte of a record with three bytes of data, and the loss of all of it.
fn damages() -> impl Iterator<Item = Damage> {
    let record = Pair::new().primary.record(1);
    let flips = (0..record.end - record.start).map(|byte| Damage::Bit(byte * 8 + byte % 8));
    flips.chain([Damage::Zeroed])
}

const IN_DATA: Damage = Damage::Bit(21 * 8);

#[test]
fn an_acknowledged_needle_survives_a_transfer_that_a_corrupt_unreplicated_record_causes() {
    for damage in damages() {
        let mut pair = Pair::new();
        let unreplicated = pair.put_unreplicated(3, b"new");
        pair.primary.damage(unreplicated, damage);
        pair.primary.damage(pair.primary.record(2), damage);
        pair.resynchronize().unwrap_or_else(|error| panic!("{damage:?}: {error}"));
        assert_eq!(pair.follower.data(1).ok(), Some(b"one".to_vec()), "{damage:?}");
        assert_eq!(pair.follower.data(2).ok(), Some(b"two".to_vec()), "{damage:?}");
        pair.put(4, b"writable again");
        let digests = [&pair.primary, &pair.follower].map(|s| s.volume().report().digest);
        assert_eq!(digests[0], digests[1], "{damage:?}");
    }
}

#[test]
fn a_needle_survives_a_transfer_from_a_primary_that_was_vacuumed() {
    for damage in damages() {
        let mut pair = Pair::new();
        pair.put(3, b"333");
        pair.write_and_vacuum_alone(vec![Write::Delete { key: key(1), cookie: COOKIE }]);
        pair.primary.damage(pair.primary.record(2), damage);
        pair.resynchronize().unwrap();
        assert_eq!(pair.follower.data(2).ok(), Some(b"two".to_vec()), "{damage:?}");
        assert!(matches!(pair.follower.data(1), Err(ReadError::NotFound)));
        assert!(!pair.follower.volume().report().has_bad_needles);
    }
}

#[test]
fn a_needle_survives_that_was_acknowledged_before_the_follower_learned_of_its_commit() {
    for damage in damages() {
        let mut pair = Pair::new();
        let mut answers = pair.primary.volume().begin(vec![Write::Put(needle(2, b"TWO"))]);
        pair.follower.volume().hear(pair.primary.sent());
        pair.primary.volume().hear(pair.follower.sent());
        answers[0].try_recv().unwrap().unwrap();
        let unreplicated = pair.put_unreplicated(3, b"new");
        assert!(pair.follower.volume().published().has_newer(key(2)));
        pair.primary.damage(unreplicated, IN_DATA);
        pair.primary.damage(pair.primary.record(2), damage);
        pair.resynchronize().unwrap();
        assert_eq!(pair.follower.data(2).ok(), Some(b"TWO".to_vec()), "{damage:?}");
    }
}

#[test]
fn a_large_needle_survives_a_transfer() {
    let data: Vec<u8> = (0..700_000_u32).map(|n| (n % 251) as u8).collect();
    let mut pair = Pair::new();
    pair.put(3, &data);
    pair.write_and_vacuum_alone(vec![Write::Put(needle(4, b"444"))]);
    let record = pair.primary.record(3);
    pair.primary.damage(record.clone(), Damage::Bit((record.end - record.start) * 8 - 80));
    pair.resynchronize().unwrap();
    assert!(pair.follower.data(3).is_ok_and(|found| found == data));
}

#[test]
fn an_older_version_never_takes_the_place_of_a_corrupt_one() {
    for (damage, is_vacuumed) in damages().flat_map(|damage| [(damage, false), (damage, true)]) {
        let mut pair = Pair::new();
        let newer = if is_vacuumed {
            let writes = [needle(1, b"ONE"), needle(3, b"333")].map(Write::Put);
            pair.write_and_vacuum_alone(writes.into());
            pair.primary.record(1)
        } else {
            pair.put_unreplicated(1, b"ONE")
        };
        pair.primary.damage(newer, damage);
        pair.resynchronize().unwrap();
        let read = pair.follower.data(1);
        assert!(matches!(read, Err(ReadError::Corrupt { .. })), "{damage:?}: {read:?}");
    }
}

#[test]
fn a_received_file_that_cannot_be_opened_replaces_nothing() {
    let mut pair = Pair::new();
    pair.write_and_vacuum_alone(vec![Write::Put(needle(3, b"333"))]);
    // The compaction revision in the superblock.
    pair.primary.damage(0..8, Damage::Bit(4 * 8));
    pair.resynchronize().unwrap_err();
    pair.next_epoch(VolumeState::Writable, vec![pair.follower.member()]);
    assert_eq!(pair.follower.data(1).unwrap(), b"one");
}

#[test]
fn a_replica_in_the_trash_repairs_its_successor() {
    for damage in damages() {
        let mut pair = Pair::new();
        // Also what a crash between removing the old files and installing the new ones leaves.
        pair.follower.store.discard_surplus(cluster(), &[(name().id, Epoch(1))]);
        assert!(pair.follower.store.volume(name().id).is_none());
        pair.primary.damage(pair.primary.record(1), damage);
        pair.resynchronize().unwrap();
        assert_eq!(pair.follower.data(1).ok(), Some(b"one".to_vec()), "{damage:?}");
    }
}

#[test]
fn a_new_replica_reports_inherited_corruption_across_restarts_until_it_is_repaired() {
    let mut pair = Pair::new();
    pair.write_and_vacuum_alone(vec![Write::Put(needle(3, b"333"))]);
    let record = pair.primary.record(3);
    let intact = read_range(&*pair.primary.volume().locate(key(3)).unwrap().dat, record.clone());
    pair.primary.damage(record, IN_DATA);
    pair.resynchronize().unwrap();
    pair.put(4, b"444");
    for _ in 0..2 {
        pair.follower.restart();
        assert!(pair.follower.volume().report().has_bad_needles);
        pair.reopen();
        assert_eq!(pair.follower.data(4).unwrap(), b"444");
    }
    let volume = pair.follower.volume();
    assert!(
        repair_record(&volume, &bad_record(&volume, key(3)).unwrap(), &copied(intact)).unwrap()
    );
    drop(volume);
    pair.follower.restart();
    assert!(!pair.follower.volume().report().has_bad_needles);
    pair.reopen();
    assert_eq!(pair.follower.data(3).unwrap(), b"333");
}

#[test]
fn more_corrupt_needles_than_are_tracked_are_reported_until_a_scrub_finds_none() {
    let mut pair = Pair::new();
    let keys = 3..10_010;
    pair.write_and_vacuum_alone(keys.clone().map(|n| Write::Put(needle(n, b"abc"))).collect());
    let server = &pair.primary;
    let volume = pair.primary.volume();
    let flip = |number| server.damage(server.record(number), IN_DATA);
    keys.for_each(flip);
    for are_some_left in [true, false] {
        drop(volume.scrub(&|_| true));
        let known = volume.scrubbed().bad_keys();
        known.iter().for_each(|key| flip(key.as_u64()));
        volume.scrub_needles(&known, &|_| true);
        assert!(!volume.scrubbed().has_bad_needles());
        assert_eq!(volume.report().has_bad_needles, are_some_left);
    }
}

#[test]
fn the_reported_size_includes_the_uncommitted_records_of_an_interrupted_repair() {
    let mut pair = Pair::new();
    let record = pair.put_unreplicated(3, b"new");
    let target = pair.follower.store.server();
    let members = vec![pair.primary.member()];
    pair.next_epoch(VolumeState::Repairing { target }, members.clone());
    pair.exchange();
    pair.next_epoch(VolumeState::Writable, members);
    let report = pair.follower.volume().report();
    assert_eq!((report.live_needles, report.size_bytes), (2, record.end));
}
