//! Deleted versions outlast every rewrite of their volume, on the simulated disk.

use std::{collections::BTreeMap, path::Path, time::Duration};

use bytes::Bytes;
use dulse_shared::{
    clock::Clock,
    id::Ts,
    wire::{CodingStage, FeatureLevel, undelete::Period},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::runtime::Runtime;

use super::{
    conversion::{COOKIE, Rig, key},
    memory::{reader, serving},
};
use crate::{
    disk::{OpenMode, read_exact_at},
    engine::{
        base::base_of,
        compact::{CompactionError, Output, Saving, rewrite},
        deleted::{EndedVersion, EndedVersions, SavedVersions},
        log::{PutCondition, Write, WriteError, Written, begin_period, close, enqueue_if},
        records::RecordReader,
        volume::Volume,
    },
    erasure::BaseReader,
    format::{CURRENT_VERSION, Needle, NeedleMeta, NewNeedle, record_len},
};

const HOUR: Duration = Duration::from_secs(3600);
const PERIOD: Duration = Duration::from_secs(72 * 3600);
const KEYS: std::ops::Range<u64> = 10..18;
const SEEDS: u64 = 120;

/// The data of each version, with the earliest stamp of its end.
type Versions = BTreeMap<Bytes, Ts>;

fn add(versions: &mut Versions, data: Bytes, ended: Ts) {
    versions.entry(data).and_modify(|known| *known = ended.min(*known)).or_insert(ended);
}

/// The period and the versions of the replica, and then of each saved file.
fn files(volume: &Volume) -> Vec<(Option<Period>, Versions)> {
    let read = |versions: &mut Versions, records: &RecordReader, version: EndedVersion| {
        let mut record = vec![0; record_len(version.size, CURRENT_VERSION) as usize];
        read_exact_at(&*records.dat, &mut record, version.offset).unwrap();
        let is_own = version.offset >= records.own_from;
        let needle = Needle::decode(record.into(), CURRENT_VERSION, is_own).unwrap();
        let ended = version.ended.unwrap();
        if ended > Ts(0) {
            add(versions, needle.data, ended);
        }
    };
    let mut replica = EndedVersions::of(volume).unwrap();
    let mut versions = Versions::new();
    while let Some(batch) = replica.next_batch(&|_| true).unwrap() {
        batch.into_iter().for_each(|version| read(&mut versions, &replica.records, version));
    }
    let mut files = vec![(
        replica.period_start.map(|after| Period { after, until: Period::PRESENT }),
        versions,
    )];
    for file in volume.dir().trash().saved_files().unwrap() {
        let file = volume.dir().files().open(&file.path, OpenMode::Read).unwrap();
        let mut saved = SavedVersions::open(file).unwrap();
        let mut versions = Versions::new();
        while let Some(version) = saved.next_version().unwrap() {
            read(&mut versions, &saved.records, version);
        }
        files.push((saved.period, versions));
    }
    files
}

/// The versions that the replica or a saved file has.
fn kept(volume: &Volume) -> Versions {
    let mut kept = Versions::new();
    let all = files(volume).into_iter().flat_map(|(_, versions)| versions);
    all.for_each(|(data, ended)| add(&mut kept, data, ended));
    kept
}

/// Stores a needle as an undelete does.
fn restore(rig: &Rig<'_>, number: u64, data: &Bytes) -> Result<Written, WriteError> {
    let checksum = crc32c::crc32c(data);
    let meta = NeedleMeta::default();
    let needle =
        NewNeedle { key: key(number), cookie: COOKIE, data: data.clone().into(), checksum, meta };
    let seen = rig.volume.locate(key(number)).map(|located| located.place());
    rig.runtime.block_on(enqueue_if(
        &rig.volume,
        Write::Put(needle),
        Some(PutCondition::Restore { seen }),
    ))
}

struct Model {
    rng: StdRng,
    /// The masters' time, which is right.
    now_ns: u64,
    live: BTreeMap<u64, Bytes>,
    /// When each version really ended, and the stamp with which that was first reported.
    ended: BTreeMap<Bytes, (u64, Option<Ts>)>,
    base: Option<BaseReader>,
    was_short_of_space: bool,
    level: FeatureLevel,
}

impl Model {
    fn write(&mut self, rig: &Rig<'_>) {
        let number = self.rng.random_range(KEYS);
        let previous = if self.rng.random_bool(0.5) {
            let marker = format!("<{:016x}>", self.rng.random::<u64>());
            let data = Bytes::from(marker.repeat([1, 50, 20_000][self.rng.random_range(0..3)]));
            restore(rig, number, &data).ok().and_then(|_| self.live.insert(number, data))
        } else {
            rig.delete(number, COOKIE).ok().and_then(|_| self.live.remove(&number))
        };
        self.ended.extend(previous.map(|data| (data, (self.now_ns, None))));
    }

    fn pass(&mut self, rig: &Rig<'_>, time: Duration) {
        rig.volume.clock().advance(time);
        self.now_ns += time.as_nanos() as u64;
        let shared = &rig.volume.shared;
        shared.retention.assume(PERIOD);
        shared.clock_trust.heard("the master", self.now_ns);
        shared.retention.follow_level(self.level);
        begin_period(&rig.volume);
    }

    /// Purges as a server does, with a clock that is right, ahead or behind.
    fn purge(&mut self, rig: &Rig<'_>) {
        let clock = rig.volume.clock();
        clock.jump_ahead(Duration::from_nanos(self.now_ns.saturating_sub(clock.wall_ns())));
        clock.jump_back(Duration::from_nanos(clock.wall_ns() - self.now_ns));
        match self.rng.random_range(0..5) {
            0 => clock.jump_back(PERIOD * 2),
            1 => clock.jump_ahead(PERIOD * 2),
            _ => {}
        }
        let now_secs = rig.volume.shared.clock_trust.secs_to_delete_by().unwrap_or(0);
        rig.volume.dir().space().purge_expired(now_secs * 1_000_000_000, PERIOD);
    }

    /// The next rewrite: a vacuum or a switch of a full replica, or the decoding of a stub.
    fn rewrite<'a>(&mut self, rig: Rig<'a>) -> Rig<'a> {
        let is_stub = base_of(&rig.volume).is_some();
        let switches = !is_stub && self.rng.random_bool(0.4);
        if switches {
            let (descriptor, shards) = rig.encode();
            self.write(&rig);
            let _inside = rig.runtime.enter();
            self.base = Some(reader(&descriptor, serving(&shards)).0);
            // A replica that was away switches after the others have taken restored needles.
            rig.enter(Some(CodingStage::Coded));
            (0..2).for_each(|_| self.write(&rig));
        } else if is_stub {
            rig.enter(Some(CodingStage::Decoding));
        }
        let base = self.base.clone();
        let output = match &base {
            Some(base) if switches => Output::Stub(base),
            _ if is_stub => Output::Decoded,
            _ => Output::Compacted,
        };
        let crashes = self.rng.random_bool(0.3);
        if crashes {
            close(&rig.volume);
        }
        let mut rig = if crashes { self.restart(rig) } else { rig };
        if crashes {
            rig.disk.stop_after(self.rng.random_range(0..90));
        }
        let mut pace = |_| {
            if !crashes {
                self.write(&rig);
            }
            true
        };
        drop(rewrite(&rig.volume, output, Saving::IfPossible, &mut pace));
        if crashes {
            rig = self.restart(rig);
        }
        rig.enter(base_of(&rig.volume).map(|_| CodingStage::Coded));
        rig
    }

    fn restart<'a>(&mut self, rig: Rig<'a>) -> Rig<'a> {
        let rig = rig.crash(self.base.as_ref());
        rig.volume.dir().trash().finish_moves().unwrap();
        self.pass(&rig, HOUR);
        rig
    }

    /// Limits the free space for one rewrite. A job then purges the trash for what it needs.
    fn rewrite_on_full_disk<'a>(&mut self, rig: Rig<'a>) -> Rig<'a> {
        self.was_short_of_space = true;
        if base_of(&rig.volume).is_none() {
            rig.disk.limit_free_bytes(self.rng.random_range(0..2_000_000));
            drop(rig.volume.compact(&mut |_| true));
            rig.disk.limit_free_bytes(1 << 40);
            rig.volume.dir().space().purge_listed(&[]);
        }
        rig
    }

    /// Returns the number of versions that were verified.
    fn verify(&mut self, rig: &Rig<'_>, seed: u64) -> usize {
        let kept = kept(&rig.volume);
        let lapses = rig.volume.dir().trash().lapses().unwrap();
        assert!(lapses.len() <= usize::from(self.was_short_of_space), "seed {seed}: {lapses:?}");
        let lost_until = lapses.first().map_or(0, |lapse| lapse.at.0);
        let oldest_ns = (self.now_ns - PERIOD.as_nanos() as u64).max(lost_until);
        let mut verified = 0;
        for (data, (ended_ns, reported)) in
            self.ended.iter_mut().filter(|(_, (ended_ns, _))| *ended_ns > oldest_ns)
        {
            let stamp = *kept
                .get(data)
                .unwrap_or_else(|| panic!("seed {seed}: {:?} is lost", data.slice(..18)));
            assert!(stamp.0 >= *ended_ns, "seed {seed}: a slow clock has aged a version");
            assert_eq!(
                *reported.get_or_insert(stamp),
                stamp,
                "seed {seed}: the time of a delete has changed"
            );
            verified += 1;
        }
        self.verify_periods(&rig.volume, seed);
        assert!(self.live.values().all(|data| !kept.contains_key(data)), "seed {seed}");
        let is_live = |number: &u64| rig.volume.locate(key(*number)).is_some();
        assert!(KEYS.filter(is_live).eq(self.live.keys().copied()), "seed {seed}");
        verified
    }

    /// Each file must have every version that ended in its period.
    fn verify_periods(&self, volume: &Volume, seed: u64) {
        let files = files(volume);
        assert_eq!(files[0].0.is_some(), self.level == FeatureLevel::PERIODS, "seed {seed}");
        for (Period { after, until }, versions) in
            files.iter().filter_map(|(period, it)| Some(((*period)?, it)))
        {
            for (data, (_, stamp)) in &self.ended {
                let is_inside = stamp.is_some_and(|stamp| after < stamp && stamp <= until);
                assert!(
                    !is_inside || versions.contains_key(data),
                    "seed {seed}: a period is false"
                );
            }
        }
    }

    fn erase(&self, rig: &Rig<'_>, seed: u64) {
        if base_of(&rig.volume).is_some() {
            rig.enter(Some(CodingStage::Decoding));
            rig.convert(Output::Decoded).unwrap();
            rig.enter(None);
        }
        rig.volume.compact(&mut |_| true).unwrap();
        let space = rig.volume.dir().space();
        let entries = space.trash().list().unwrap();
        space.purge_listed(&entries.into_iter().map(|entry| entry.path).collect::<Vec<_>>());
        for path in rig.disk.paths() {
            let text =
                String::from_utf8_lossy(&rig.disk.contents(&path).unwrap_or_default()).into_owned();
            let has = |data: &Bytes| text.contains(str::from_utf8(&data[..18]).unwrap());
            assert!(!self.ended.keys().any(has), "seed {seed}: {}", path.display());
        }
    }
}

#[test]
fn each_recent_version_is_kept_unless_a_lapse_says_otherwise() {
    let runtime = Runtime::new().unwrap();
    let mut verified = 0;
    for seed in 0..SEEDS {
        let mut rig = Rig::new(&runtime, seed);
        let mut model = Model {
            rng: StdRng::seed_from_u64(seed),
            now_ns: rig.volume.clock().wall_ns(),
            live: BTreeMap::new(),
            ended: BTreeMap::new(),
            base: None,
            was_short_of_space: false,
            level: if seed % 3 == 0 { FeatureLevel::LOWEST } else { FeatureLevel::PERIODS },
        };
        model.pass(&rig, HOUR);
        for _ in 0..14 {
            (0..3).for_each(|_| model.write(&rig));
            verified += model.verify(&rig, seed);
            match model.rng.random_range(0..8) {
                0..4 => rig = model.rewrite(rig),
                4 if seed % 2 == 0 => rig = model.rewrite_on_full_disk(rig),
                _ => model.purge(&rig),
            }
            let hours = model.rng.random_range(1..30);
            model.pass(&rig, HOUR * hours);
        }
        model.erase(&rig, seed);
        close(&rig.volume);
    }
    assert!(verified > 20 * SEEDS as usize, "{verified}");
}

#[test]
fn a_coded_volume_takes_a_restored_needle_only_between_conversions() {
    let runtime = Runtime::new().unwrap();
    let rig = Rig::new(&runtime, 1);
    let data = Bytes::from_static(b"back");
    for stage in [CodingStage::Encoding, CodingStage::Switching, CodingStage::Decoding] {
        rig.enter(Some(stage));
        assert!(matches!(restore(&rig, 1, &data), Err(WriteError::Refused(_))), "{stage:?}");
    }
    rig.enter(Some(CodingStage::Coded));
    restore(&rig, 1, &data).unwrap();
}

#[test]
fn a_vacuum_that_cannot_save_is_postponed_or_records_a_lapse() {
    let runtime = Runtime::new().unwrap();
    let rig = Rig::new(&runtime, 1);
    rig.volume.shared.retention.assume(PERIOD);
    restore(&rig, 7, &vec![7; 500_000].into()).unwrap();
    rig.delete(7, COOKIE).unwrap();
    rig.volume.checkpoint().unwrap();
    rig.disk.limit_free_bytes(400_000);
    let vacuum = |saving| rewrite(&rig.volume, Output::Compacted, saving, &mut |_| true);
    let trash = rig.volume.dir().trash();

    assert!(matches!(vacuum(Saving::Required), Err(CompactionError::Postponed(_))));
    assert_eq!((kept(&rig.volume).len(), trash.lapses().unwrap().len()), (2, 0));
    vacuum(Saving::IfPossible).unwrap();
    assert_eq!((kept(&rig.volume).len(), trash.lapses().unwrap().len()), (0, 1));
}

#[test]
fn an_automatic_vacuum_does_not_purge_saved_files_for_its_own_space() {
    let runtime = Runtime::new().unwrap();
    let rig = Rig::new(&runtime, 1);
    rig.volume.shared.retention.assume(PERIOD);
    let vacuum = |saving| rewrite(&rig.volume, Output::Compacted, saving, &mut |_| true);
    for key in [7, 8] {
        restore(&rig, key, &vec![7; 500_000].into()).unwrap();
    }
    rig.delete(7, COOKIE).unwrap();
    vacuum(Saving::Required).unwrap();
    rig.disk.limit_free_bytes(400_000);
    rig.volume.dir().measure(&Clock::System);

    assert!(matches!(vacuum(Saving::Required), Err(CompactionError::Postponed(_))));
    let trash = rig.volume.dir().trash();
    assert_eq!((trash.saved_files().unwrap().len(), trash.lapses().unwrap().len()), (1, 0));
}

/// Returns the path of the only saved file.
fn assert_is_fixture(rig: &Rig<'_>, name: &str) -> std::path::PathBuf {
    let path = rig.volume.dir().trash().saved_files().unwrap().remove(0).path;
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures").join(name);
    assert!(rig.disk.contents(&path).unwrap() == std::fs::read(fixture).unwrap());
    path
}

#[test]
fn a_saved_file_with_a_period_keeps_its_format_and_loses_its_period_to_damage() {
    let runtime = Runtime::new().unwrap();
    let rig = Rig::new(&runtime, 1);
    rig.volume.compact(&mut |_| true).unwrap();
    rig.volume.shared.retention.assume(PERIOD);
    rig.volume.shared.retention.follow_level(FeatureLevel::PERIODS);
    begin_period(&rig.volume);
    for data in ["draft", "final"] {
        restore(&rig, 7, &data.into()).unwrap();
    }
    rig.delete(7, COOKIE).unwrap();
    rig.volume.compact(&mut |_| true).unwrap();
    let path = assert_is_fixture(&rig, "saved-file-2.bin");
    let open = || {
        SavedVersions::open(rig.volume.dir().files().open(&path, OpenMode::Read).unwrap()).unwrap()
    };
    let mut saved = open();
    let [draft, last] = [(); 2].map(|()| saved.next_version().unwrap().unwrap());
    assert_eq!([draft.is_overwritten, last.is_overwritten], [true, false]);
    assert_eq!(saved.period.map(|period| period.until), last.ended);

    let intact = rig.disk.contents(&path).unwrap();
    let flipped = (8..48)
        .map(|at| Vec::from_iter(intact.iter().zip(0..).map(|(byte, n)| byte ^ u8::from(n == at))));
    for damaged in flipped.chain([intact[..last.offset as usize].to_vec()]) {
        rig.disk.put(&path, damaged);
        assert_eq!(open().period, None);
    }
}

#[test]
fn a_saved_file_keeps_its_format() {
    let runtime = Runtime::new().unwrap();
    let rig = Rig::new(&runtime, 1);
    rig.volume.shared.retention.assume(PERIOD);
    rig.volume.compact(&mut |_| true).unwrap();
    assert_is_fixture(&rig, "saved-file-1.bin");
    assert_eq!(kept(&rig.volume).into_keys().collect::<Vec<_>>(), [vec![1; 3_000]]);
}
