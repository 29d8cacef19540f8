//! What a replica on a worn disk sends to a backup.

use std::{
    io::Read,
    path::{Path, PathBuf},
    sync::atomic::AtomicU64,
};

use bytes::Bytes;
use dulse_shared::{
    clock::Clock,
    id::{ClusterId, Collection, Cookie, NeedleKey, ReplicaPlacement, Ttl, VolumeId},
    net::metrics::Metrics,
    wire::{DiskType, Epoch, Incarnation, Member, VolumeConfig, VolumeState},
};

use super::*;
use crate::{
    disk::{FileRange, simulated::SimulatedDisk, test_dir},
    engine::{
        clock_trust::ClockTrust,
        lease::Lease,
        log::{Outbox, Write},
        metrics::EngineMetrics,
        open::Opener,
        retention::Retention,
        tombstones::TombstonePolicy,
        volume::Shared,
        wear::verify_index,
    },
    format::{NeedleMeta, NewNeedle, OffsetWidth},
};

const SECTOR_BYTES: usize = 4096;
const ROW_BYTES: u64 = 16;
const STRICT: Tolerance = Tolerance { zeros: false, rows: false };
const TOLERANT: Tolerance = Tolerance { zeros: true, rows: true };

struct Source {
    disk: SimulatedDisk,
    volume: Arc<Volume>,
}

impl Source {
    /// A volume with the needles 1 to 10, of about 1 KB each.
    fn new() -> Self {
        let (disk, dir) = test_dir();
        let clock = Clock::manual(1_795_305_600_000_000_000);
        let run = Incarnation(1);
        let shared = Shared {
            clock: clock.clone(),
            run,
            clock_trust: ClockTrust::new(clock),
            volume_size_limit_bytes: AtomicU64::new(1 << 30),
            max_needle_bytes: 1 << 20,
            metrics: EngineMetrics::register(&Metrics::default()),
            outbox: Outbox::new().0,
            lease: Lease::default(),
            retention: Retention::default(),
            tombstones: TombstonePolicy::default(),
        };
        let config = VolumeConfig {
            id: VolumeId::new(1).unwrap(),
            collection: Collection::default(),
            placement: ReplicaPlacement::default(),
            ttl: Ttl::NONE,
            disk: DiskType::default(),
            closed: false,
            epoch: Epoch(1),
            members: vec![Member { server: dir.identity().server, run }],
            state: VolumeState::Writable,
            last_writable: None,
            coding: None,
        };
        dir.join(ClusterId::from(1)).unwrap();
        let opener = Opener { shared: Arc::new(shared), default_width: OffsetWidth::Four };
        let volume = opener.create(&Arc::new(dir), ClusterId::from(1), config).unwrap();
        let source = Self { disk, volume };
        source.put(1..11);
        source
    }

    fn put(&self, keys: Range<u64>) {
        for key in keys {
            let data = Bytes::from(vec![key as u8; 1000]);
            let needle = NewNeedle {
                key: NeedleKey::new(key).unwrap(),
                cookie: Cookie(1),
                checksum: crc32c::crc32c(&data),
                data: data.into(),
                meta: NeedleMeta::default(),
            };
            self.volume.commit(vec![Write::Put(needle)]).remove(0).unwrap();
        }
    }

    fn dat(&self) -> PathBuf {
        self.volume.name().dat(self.volume.dir().path())
    }

    fn idx(&self) -> PathBuf {
        self.dat().with_extension("idx")
    }

    fn end(&self) -> u64 {
        self.volume.published().end
    }

    /// The response to a backup that is at `cursor`, or that wants the whole volume.
    fn ask(&self, cursor: Option<TailCursor>, tolerance: Tolerance) -> Increment {
        let request = TailRequest {
            cluster: ClusterId::from(1),
            volume: self.volume.id(),
            copy: cursor.map(|cursor| KnownCopy { cursor, file: None }),
            whole: cursor.is_none(),
        };
        Committed::of(&self.volume).unwrap().increment(&request, tolerance).unwrap()
    }

    fn cursor(&self) -> TailCursor {
        match self.ask(None, STRICT).header {
            TailHeader::Whole { cursor, .. } => cursor,
            other => panic!("{other:?}"),
        }
    }
}

fn body_of(increment: &Increment) -> io::Result<Vec<u8>> {
    let mut body = Vec::new();
    for (file, range) in &increment.ranges {
        FileRange::new(&**file, range.clone()).read_to_end(&mut body)?;
    }
    Ok(body)
}

fn record_bytes(increment: &Increment) -> Option<u64> {
    match increment.header {
        TailHeader::Records { bytes, .. } => Some(bytes),
        _ => None,
    }
}

#[test]
fn a_bad_sector_is_sent_as_zeros_after_the_superblock_and_only_on_request() {
    let source = Source::new();
    let mut expected = body_of(&source.ask(None, STRICT)).unwrap();
    source.disk.add_bad_sector(&source.dat(), 0);
    assert!(is_bad_sector(&body_of(&source.ask(None, STRICT)).unwrap_err()));
    expected[8..SECTOR_BYTES].fill(0);
    assert!(body_of(&source.ask(None, TOLERANT)).unwrap() == expected);
}

#[test]
fn new_records_are_followed_by_their_rows_only_on_request() {
    let source = Source::new();
    let cursor = source.cursor();
    source.put(11..14);
    let strict = source.ask(Some(cursor), STRICT);
    let tolerant = source.ask(Some(cursor), TOLERANT);
    let rows = source.disk.contents(&source.idx()).unwrap().split_off(10 * ROW_BYTES as usize);
    assert!(body_of(&tolerant).unwrap() == [body_of(&strict).unwrap(), rows].concat());

    let plain = serde_json::to_string(&strict.header).unwrap();
    assert!(!plain.contains("rows"), "{plain}");
    let extended = serde_json::to_string(&tolerant.header).unwrap();
    assert!(extended.ends_with(r#","rows":{"bytes":48,"is_large":false}}"#), "{extended}");
}

#[test]
fn the_ending_of_a_corrupt_record_is_neither_compared_nor_sent() {
    let harms: [fn(&SimulatedDisk, &Path, Range<u64>); 3] =
        [SimulatedDisk::fill_with_zeros, SimulatedDisk::fill_with_garbage, |disk, path, range| {
            disk.add_bad_sector(path, range.start)
        }];
    for harm in harms {
        for has_later_records in [false, true] {
            let source = Source::new();
            let cursor = source.cursor();
            let end = source.end();
            source.put(11..if has_later_records { 20 } else { 11 });
            harm(&source.disk, &source.dat(), end - 8..end);
            assert_eq!(record_bytes(&source.ask(Some(cursor), TOLERANT)), Some(source.end() - end));
            assert_eq!(source.cursor().ending.is_some(), has_later_records);
        }
    }
}

#[test]
fn another_ending_of_an_intact_record_is_another_history() {
    let source = Source::new();
    let cursor = source.cursor();
    let other = TailCursor { ending: cursor.ending.map(|ending| !ending), ..cursor };
    assert_eq!(source.ask(Some(other), TOLERANT).header, TailHeader::Diverged);
}

#[test]
fn a_rotten_row_gives_no_offset_at_which_to_truncate_the_log() {
    for row in [4, 9] {
        let source = Source::new();
        let offset = || source.volume.log().offset_of(&source.volume, LogIndex(row));
        offset().unwrap();
        source.disk.flip(&source.idx(), (row * ROW_BYTES + 11) as usize * 8);
        offset().unwrap_err();
    }
}

#[test]
fn a_rotten_row_gives_no_wrong_range_and_no_divergence() {
    let first_new_row = 10 * ROW_BYTES;
    let harms: [&dyn Fn(&Source); 4] = [
        &|it| it.disk.flip(&it.idx(), (first_new_row as usize + 11) * 8),
        &|it| it.disk.fill_with_zeros(&it.idx(), first_new_row..first_new_row + ROW_BYTES),
        &|it| it.disk.fill_with_garbage(&it.idx(), first_new_row..first_new_row + ROW_BYTES),
        &|it| it.disk.add_bad_sector(&it.idx(), 0),
    ];
    for harm in harms {
        let source = Source::new();
        let cursor = source.cursor();
        let end = source.end();
        source.put(11..14);
        harm(&source);
        let doubtful = source.ask(Some(cursor), STRICT);
        assert_eq!((doubtful.header, doubtful.doubts_index), (TailHeader::Compacted, true));
        verify_index(&source.volume).unwrap();
        let rebuilt = source.ask(Some(cursor), STRICT);
        assert_eq!(
            (record_bytes(&rebuilt), rebuilt.doubts_index),
            (Some(source.end() - end), false)
        );
    }
}
