//! A replica becomes a stub and a full replica again, on the simulated disk.

use std::{
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use bytes::Bytes;
use dulse_shared::{
    clock::Clock,
    id::{ClusterId, Collection, Cookie, NeedleKey, ReplicaPlacement, Ttl},
    net::metrics::Metrics,
    wire::{
        Coding, CodingStage, Condition, DiskType, Epoch, Generation, Incarnation, LogReport,
        Member, VolumeConfig, VolumeState,
    },
};
use tokio::runtime::Runtime;

use super::{
    memory::{FIRST, Holder, encode_bytes, reader, serving},
    storage::open_dir,
};
use crate::{
    coding::verify::Verifier,
    disk::{VolumeName, simulated::SimulatedDisk},
    engine::{
        base::{base_of, read_base, stub_file},
        clock_trust::ClockTrust,
        compact::{CompactionError, Output, convert},
        lease::Lease,
        log::{Outbox, Write, WriteError, Written},
        metrics::EngineMetrics,
        open::Opener,
        retention::Retention,
        tombstones::TombstonePolicy,
        volume::{Shared, Volume},
    },
    erasure::{BaseReader, BaseRow, Descriptor, PAGE_BYTES, seal},
    format::{NeedleMeta, NewNeedle, OffsetWidth},
    io::reader::{Found, ReadError, read_needle},
    maintenance::{Routine, listing_pace::ListingPace},
};

const RUN: Incarnation = Incarnation(1);
pub(super) const COOKIE: Cookie = Cookie(0xc00c);

pub(super) struct Rig<'a> {
    pub(super) runtime: &'a Runtime,
    pub(super) disk: SimulatedDisk,
    pub(super) volume: Arc<Volume>,
}

fn opener(clock: Clock) -> Opener {
    let shared = Shared {
        clock: clock.clone(),
        run: RUN,
        clock_trust: ClockTrust::new(clock),
        volume_size_limit_bytes: AtomicU64::new(0),
        max_needle_bytes: 1 << 20,
        metrics: EngineMetrics::register(&Metrics::default()),
        outbox: Outbox::new().0,
        lease: Lease::default(),
        retention: Retention::default(),
        tombstones: TombstonePolicy::default(),
    };
    Opener { shared: Arc::new(shared), default_width: OffsetWidth::Four }
}

pub(super) fn key(number: u64) -> NeedleKey {
    NeedleKey::new(number).unwrap()
}

impl<'a> Rig<'a> {
    /// Needles 1 to 6 of 3,000 bytes with their number, of which 1 is deleted.
    pub(super) fn new(runtime: &'a Runtime, seed: u64) -> Self {
        let disk = SimulatedDisk::new(seed);
        let dir = open_dir(&disk);
        let config = VolumeConfig {
            id: FIRST().volume,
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
        };
        let rig = Self {
            runtime,
            disk,
            volume: opener(Clock::manual(1_795_305_600_000_000_000))
                .create(&dir, ClusterId::from(1), config)
                .unwrap(),
        };
        (1..=6).for_each(|number| assert!(rig.put(number, number as u8).is_ok()));
        rig.delete(1, COOKIE).unwrap();
        rig
    }

    fn put(&self, number: u64, byte: u8) -> Result<Written, WriteError> {
        let data = Bytes::from(vec![byte; 3_000]);
        let checksum = crc32c::crc32c(&data);
        let meta = NeedleMeta::default();
        let needle =
            NewNeedle { key: key(number), cookie: COOKIE, data: data.into(), checksum, meta };
        self.volume.commit(vec![Write::Put(needle)]).remove(0)
    }

    pub(super) fn delete(&self, number: u64, cookie: Cookie) -> Result<Written, WriteError> {
        self.volume.commit(vec![Write::Delete { key: key(number), cookie }]).remove(0)
    }

    /// The first byte of each live needle.
    fn live(&self) -> Vec<u8> {
        let read =
            |number| match self.runtime.block_on(read_needle(&self.volume, key(number), COOKIE)) {
                Ok(Found::Whole(needle)) => Some(needle.data[0]),
                Err(ReadError::NotFound) => None,
                other => panic!("{other:?}"),
            };
        (1..=9).filter_map(read).collect()
    }

    pub(super) fn enter(&self, stage: Option<CodingStage>) -> LogReport {
        let config = (*self.volume.config()).clone();
        let code = "2+1".parse().unwrap();
        let encoder = config.members[0];
        let generations = vec![Generation {
            id: FIRST().generation,
            code,
            encoder,
            holders: vec![encoder.server; 3],
        }];
        let coding = stage.map(|stage| Box::new(Coding { stage, generations }));
        let config = VolumeConfig { epoch: Epoch(config.epoch.0 + 1), coding, ..config };
        self.volume.accept_config(ClusterId::from(1), config).unwrap()
    }

    pub(super) fn encode(&self) -> (Descriptor, Vec<Vec<u8>>) {
        self.enter(Some(CodingStage::Encoding));
        let mut base = Vec::new();
        let mut rows = Vec::new();
        let mut sink = |bytes: &[u8], new: &[BaseRow]| {
            base.extend_from_slice(bytes);
            rows.extend(new.iter().flat_map(BaseRow::encode));
            Ok(())
        };
        let extent = read_base(&self.volume, &mut sink).unwrap();
        let (descriptor, shards) = encode_bytes("2+1", &[&base[..], &rows].concat());
        let descriptor = Descriptor {
            newest_stamp: extent.newest_stamp,
            records_end: extent.records_end,
            rows: rows.len() as u64 / 24,
            rows_crc32c: crc32c::crc32c(&rows),
            ..descriptor
        };
        (descriptor, shards)
    }

    /// Encodes the volume, and then deletes needle 2.
    fn committed_base(&self) -> BaseReader {
        let (descriptor, shards) = self.encode();
        self.delete(2, COOKIE).unwrap();
        self.enter(Some(CodingStage::Switching));
        let _inside = self.runtime.enter();
        reader(&descriptor, serving(&shards)).0
    }

    pub(super) fn convert(&self, output: Output<'_>) -> Result<(), CompactionError> {
        convert(&self.volume, output, &mut |_| true)
    }

    /// Cuts the power, and opens the volume again.
    pub(super) fn crash(self, base: Option<&BaseReader>) -> Self {
        let Self { runtime, disk, volume } = self;
        let name = VolumeName { collection: Collection::default(), id: FIRST().volume };
        let clock = volume.clock().clone();
        drop(volume);
        disk.crash();
        let volume = opener(clock).open(&open_dir(&disk), &name).unwrap();
        if let Some(stub) = stub_file(&volume).as_deref().and_then(|file| file.stub()) {
            stub.connect(&base.unwrap().access);
        }
        Self { runtime, disk, volume }
    }
}

#[test]
fn a_crash_at_any_operation_of_a_switch_or_a_decoding_changes_no_answer() {
    let runtime = Runtime::new().unwrap();
    let mut outcomes = [[0; 2]; 2];
    for (seed, after) in (0..4).flat_map(|seed| (0..48).map(move |after| (seed, after))) {
        let mut rig = Rig::new(&runtime, seed);
        let is_decoding = seed % 2 == 1;
        let base = rig.committed_base();
        if is_decoding {
            rig.convert(Output::Stub(&base)).unwrap();
            rig.enter(Some(CodingStage::Decoding));
        }
        rig.disk.stop_after(after);
        let converted =
            rig.convert(if is_decoding { Output::Decoded } else { Output::Stub(&base) });
        rig = rig.crash(Some(&base));
        let is_converted = base_of(&rig.volume).is_some() != is_decoding;
        assert!(
            is_converted || converted.is_err(),
            "a reported conversion is undone after {after}"
        );
        outcomes[usize::from(is_decoding)][usize::from(is_converted)] += 1;
        assert_eq!(rig.live(), [3, 4, 5, 6], "after {after} operations");
        rig.delete(3, COOKIE).unwrap();
        rig.disk.erase("/data/7.idx".as_ref());
        assert_eq!(rig.crash(Some(&base)).live(), [4, 5, 6], "after {after} operations");
    }
    assert!(outcomes.as_flattened().iter().all(|count| *count > 8), "{outcomes:?}");
}

#[test]
fn a_stub_deletes_without_its_shards_and_reports_them_as_unavailable_not_corrupt() {
    let runtime = Runtime::new().unwrap();
    let rig = Rig::new(&runtime, 1);
    let _inside = runtime.enter();
    let (descriptor, shards) = rig.encode();
    assert!(matches!(rig.put(7, 7), Err(WriteError::Refused(_))));
    let (base, memory) = reader(&descriptor, serving(&shards));
    assert!(rig.convert(Output::Stub(&base)).is_err(), "the generation is not committed");
    rig.enter(Some(CodingStage::Switching));
    rig.convert(Output::Stub(&base)).unwrap();
    assert!(rig.volume.compact(&mut |_| true).is_err(), "a vacuum must not decode");
    memory.holders.lock().fill(Holder::Dead);
    assert!(matches!(rig.delete(3, Cookie(1)), Err(WriteError::CookieMismatch)));
    rig.delete(3, COOKIE).unwrap();
    let read = runtime.block_on(read_needle(&rig.volume, key(4), COOKIE));
    assert!(matches!(read, Err(ReadError::Io { .. })), "{read:?}");

    assert_eq!(rig.enter(None).tip, None, "a stub without shards is no replica");
    assert_eq!(rig.volume.condition(), Condition::Sealed);
}

#[test]
fn a_replica_keeps_the_writes_that_the_base_lacks() {
    let runtime = Runtime::new().unwrap();
    for (number, live) in [(3, vec![99, 4, 5, 6]), (9, vec![3, 4, 5, 6, 99])] {
        let rig = Rig::new(&runtime, 1);
        let base = rig.committed_base();
        rig.enter(None);
        rig.put(number, 99).unwrap();
        rig.enter(Some(CodingStage::Coded));
        rig.convert(Output::Stub(&base)).unwrap();
        assert_eq!(rig.live(), live);
        rig.disk.erase("/data/7.idx".as_ref());
        assert_eq!(rig.crash(Some(&base)).live(), live);
    }
}

#[test]
fn verification_finds_valid_pages_with_wrong_content() {
    let runtime = Runtime::new().unwrap();
    let (descriptor, shards) = Rig::new(&runtime, 1).encode();
    let verify = |flipped: &[usize]| {
        let mut shards = shards.clone();
        for &number in flipped {
            shards[number][PAGE_BYTES + 9] ^= 1;
            seal(descriptor.shard_id(number), 0, &mut shards[number]);
        }
        runtime.block_on(async {
            let (base, _) = reader(&descriptor, serving(&shards));
            let blocks = (0..3).map(|number| base.fetch(number, 0..descriptor.shard_pages()));
            let mut verifier = Verifier::new(&descriptor)?;
            verifier.take_stripe(&futures_util::future::try_join_all(blocks).await?)?;
            verifier.finish()
        })
    };
    verify(&[]).unwrap();
    assert!(verify(&[2]).unwrap_err().to_string().contains("parity"));
    assert!(verify(&[0]).is_err());
}

#[test]
fn a_listing_on_an_idle_disk_pauses_only_if_it_reads_shards() {
    let runtime = Runtime::new().unwrap();
    let rig = Rig::new(&runtime, 1);
    let pace = ListingPace::new(Routine {
        scrub_interval: None,
        scrub_bytes_per_sec: None,
        quiet_after_start: Duration::ZERO,
        garbage_threshold: None,
    });
    let idle_pause = || {
        // The first call notices the earlier writes.
        pace.pause(&rig.volume, 0);
        rig.volume.clock().advance(Duration::from_secs(1));
        [(); 2].map(|()| pace.pause(&rig.volume, 20 << 20))[1]
    };
    assert_eq!(idle_pause(), Duration::ZERO);
    rig.convert(Output::Stub(&rig.committed_base())).unwrap();
    assert_eq!(idle_pause(), Duration::from_secs(1));
}
