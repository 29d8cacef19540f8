//! Scrubs: what the disk has is read although the page cache has better, a sound volume has no
//! findings whatever is written to it meanwhile, and garbage is not looked at.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicU64, Ordering},
};

use dulse_shared::{
    id::Cookie,
    wire::{Condition, ScrubFinding},
};
use dulse_volume::{
    disk::simulated::{EIO, Fault, Operation, SimulatedDisk},
    engine::{
        log::{Write, WriteError},
        scrub::{ScrubEnd, ScrubFindings},
    },
    format::{CURRENT_VERSION, record_len},
    io::reader::ReadError,
};
use proptest::prelude::*;

use crate::{
    complaints,
    harness::{COOKIE, Rig, key, needle, read_of},
    troubled_disk::TroubledDisk,
};

fn scrub(rig: &Rig) -> ScrubFindings {
    match rig.volume.scrub(&|_| true) {
        ScrubEnd::Complete(findings) => findings,
        end => panic!("{end:?}"),
    }
}

/// The keys that are named; 0 where a scrub gave up.
fn keys(findings: &ScrubFindings) -> Vec<u64> {
    let key = |finding: &ScrubFinding| finding.key.map_or(0, |key| key.as_u64());
    findings.as_slice().iter().map(key).collect()
}

fn three_needles() -> (SimulatedDisk, Rig) {
    let disk = SimulatedDisk::new(1);
    let rig = Rig::on(&disk);
    for key in 1..=3 {
        rig.put(key, format!("data of needle {key}").as_bytes()).unwrap();
    }
    (disk, rig)
}

fn end(rig: &Rig) -> usize {
    usize::try_from(rig.volume.report().size_bytes).unwrap()
}

#[test]
fn every_flipped_bit_is_found_beneath_a_cache_that_has_good_bytes() {
    let (disk, rig) = three_needles();
    let record_bits = (end(&rig) - 8) / 3 * 8;
    assert!(scrub(&rig).is_empty());
    for bit in 64..end(&rig) * 8 {
        let bad = 1 + (bit - 64) as u64 / record_bits as u64;
        disk.flip_beneath_cache(&rig.dat(), bit);
        assert_eq!(rig.data(bad).unwrap(), format!("data of needle {bad}").as_bytes());
        assert_eq!(keys(&scrub(&rig)), [bad], "bit {bit}");
        assert_eq!(rig.volume.report().condition, Condition::Corrupt, "bit {bit}");
        // Good again in the cache alone: it is known that the disk has other bytes.
        disk.flip(&rig.dat(), bit);
        disk.flip_beneath_cache(&rig.dat(), bit);
        for key in 1..=3 {
            match rig.read(key) {
                Ok(_) => assert_ne!(key, bad, "bit {bit}"),
                Err(ReadError::Corrupt { .. }) => assert_eq!(key, bad, "bit {bit}"),
                Err(error) => panic!("bit {bit}: {error}"),
            }
        }
        disk.flip_beneath_cache(&rig.dat(), bit);
        assert!(scrub(&rig).is_empty(), "bit {bit}");
        assert_eq!(rig.volume.report().condition, Condition::Writable, "bit {bit}");
        assert!(rig.read(bad).is_ok(), "bit {bit}");
    }
}

#[test]
fn large_needles_are_read_once_and_their_data_and_tails_are_verified() {
    let disk = SimulatedDisk::new(1);
    let rig = Rig::on(&disk);
    let mut ends = Vec::new();
    for (key, len) in [(1, 8 << 20), (2, 100), (3, 3 << 20), (4, 1 << 20), (5, 5 << 20)] {
        rig.put(key, &vec![key as u8; len]).unwrap();
        ends.push(end(&rig));
    }
    let read_bytes = AtomicU64::new(0);
    let count = |bytes| {
        read_bytes.fetch_add(bytes, Ordering::Relaxed);
        true
    };
    assert!(matches!(rig.volume.scrub(&count), ScrubEnd::Complete(found) if found.is_empty()));
    assert_eq!(read_bytes.into_inner(), end(&rig) as u64);
    disk.flip_beneath_cache(&rig.dat(), (ends[0] - 1) * 8);
    disk.flip_beneath_cache(&rig.dat(), (ends[4] - (1 << 20)) * 8);
    assert_eq!(keys(&scrub(&rig)), [1, 5]);
}

#[test]
fn a_needle_is_named_by_its_fid_unless_its_header_is_what_is_bad() {
    let (disk, rig) = three_needles();
    let record = (end(&rig) - 8) / 3;
    let fid = |byte: usize| {
        disk.flip_beneath_cache(&rig.dat(), byte * 8);
        let finding = scrub(&rig).as_slice()[0].clone();
        disk.flip_beneath_cache(&rig.dat(), byte * 8);
        assert_eq!(finding.offset, 8 + record as u64);
        finding.fid
    };
    // Header: cookie, key, size; then the data's length, then the data.
    assert_eq!(fid(8 + record + 22), Some(format!("7,02{COOKIE}")));
    assert_eq!(fid(8 + record + 6), None);
}

/// A write that went to the wrong place leaves a record there that verifies.
#[test]
fn a_whole_record_of_another_needle_in_the_place_of_one_is_a_bad_needle() {
    let (disk, rig) = three_needles();
    let record = (end(&rig) - 8) / 3;
    let dat = disk.contents(&rig.dat()).unwrap();
    let first = 8..8 + record;
    let second = 8 + record..8 + 2 * record;
    for bit in second.start * 8..second.end * 8 {
        let is_set = |byte: usize| dat[byte] >> (bit % 8) & 1;
        if is_set(bit / 8) != is_set(bit / 8 - second.start + first.start) {
            disk.flip_beneath_cache(&rig.dat(), bit);
        }
    }
    assert_eq!(keys(&scrub(&rig)), [2]);
    assert_eq!(rig.volume.report().condition, Condition::Corrupt);
    assert!(matches!(rig.read(2), Err(ReadError::Corrupt { .. })));
    assert!(rig.read(1).is_ok() && rig.read(3).is_ok());
}

#[test]
fn corrupt_garbage_is_not_reported() {
    let (disk, rig) = three_needles();
    rig.put(2, b"written over").unwrap();
    let record = (end(&rig) - 8) / 4;
    disk.flip_beneath_cache(&rig.dat(), (8 + record + 22) * 8);
    assert!(scrub(&rig).is_empty());
    assert_eq!(rig.volume.report().condition, Condition::Writable);
}

#[test]
fn an_overwrite_or_a_delete_clears_a_corrupt_needle() {
    let (disk, rig) = three_needles();
    let record = (end(&rig) - 8) / 3;
    for byte in [22, record + 22] {
        disk.flip_beneath_cache(&rig.dat(), (8 + byte) * 8);
    }
    assert_eq!(keys(&scrub(&rig)), [1, 2]);
    rig.put(1, b"restored").unwrap();
    assert_eq!(rig.volume.report().condition, Condition::Corrupt);
    rig.delete(2).unwrap();
    assert_eq!(rig.volume.report().condition, Condition::Writable);
    assert_eq!(rig.data(1).unwrap(), b"restored");
    assert!(scrub(&rig).is_empty());
}

#[test]
fn a_needle_with_any_flipped_bit_can_be_overwritten_or_deleted() {
    for bit in 0..8 * ((end(&three_needles().1) - 8) / 3) {
        let (disk, rig) = three_needles();
        disk.flip(&rig.dat(), 64 + bit);
        if bit % 2 == 0 {
            rig.put(1, b"put back").unwrap_or_else(|error| panic!("bit {bit}: {error}"));
            assert_eq!(rig.data(1).unwrap(), b"put back");
        } else {
            rig.delete(1).unwrap_or_else(|error| panic!("bit {bit}: {error}"));
            assert_eq!(rig.data(1), None);
        }
        assert!(rig.read(2).is_ok() && rig.read(3).is_ok());
    }
}

/// What is left of a damaged record still guards its needle.
#[test]
fn a_corrupt_needle_still_refuses_a_wrong_cookie() {
    let (disk, rig) = three_needles();
    let record = (end(&rig) - 8) / 3;
    let stranger = Write::Delete { key: key(1), cookie: Cookie(1) };
    // All but the data and its sum, which are not looked at.
    for bit in (0..8 * 20).chain(8 * (record - 12)..8 * record) {
        disk.flip(&rig.dat(), 64 + bit);
        let answer = rig.commit(vec![stranger.clone()]).remove(0);
        assert!(matches!(answer, Err(WriteError::CookieMismatch)), "bit {bit}: {answer:?}");
        disk.flip(&rig.dat(), 64 + bit);
    }
}

#[test]
fn an_unreadable_needle_can_be_overwritten_once_a_scrub_has_found_it() {
    let (disk, rig) = three_needles();
    // No file of the disk reads, so the errors are not those of a bad sector.
    (0..100).for_each(|_| disk.plan(Operation::Read, None, 0, Fault::Fails(EIO)));
    assert!(matches!(rig.put(1, b"again"), Err(WriteError::Unreadable(_))));
    assert_eq!(keys(&scrub(&rig)), [1, 2, 3]);
    rig.put(1, b"again").unwrap();
    disk.forgive();
    assert_eq!(keys(&scrub(&rig)), [0; 0]);
    assert_eq!(rig.data(1).unwrap(), b"again");
    assert_eq!(rig.volume.report().condition, Condition::Writable);
}

#[test]
fn a_scrub_reports_an_unreadable_sector_and_continues() {
    let (disk, rig) = many_needles(3, 100);
    let record = (end(&rig) as u64 - 8) / 3;
    *disk.silent.lock().unwrap() = 8 + record..8 + record + 1;
    let findings = scrub(&rig);
    assert_eq!(keys(&findings), [2]);
    *disk.silent.lock().unwrap() = 0..0;
    assert!(findings.as_slice()[0].reason.contains("disk read failed"), "{findings:?}");
    assert_eq!(rig.volume.report().condition, Condition::Corrupt);
    for key in 1..=3 {
        assert!(rig.read(key).is_ok(), "the disk gives it now, and it verifies");
    }
    assert!(scrub(&rig).is_empty());
    assert_eq!(rig.volume.report().condition, Condition::Writable);
}

/// A volume with so many needles of the same length.
fn many_needles(count: u64, len: usize) -> (TroubledDisk, Rig) {
    let disk = TroubledDisk::new();
    let rig = Rig::over(Arc::new(disk.clone()));
    for key in 1..=count {
        rig.put(key, &vec![7; len]).unwrap();
    }
    (disk, rig)
}

#[test]
fn a_scrub_aborts_when_the_whole_disk_is_unreadable() {
    let (disk, rig) = many_needles(400, 40 << 10);
    *disk.silent.lock().unwrap() = 0..u64::MAX;
    let findings = scrub(&rig);
    let last = findings.as_slice().last().unwrap();
    assert!(last.key.is_none() && last.reason.contains("scrub aborted"), "{findings:?}");
    let bad = keys(&findings);
    assert_eq!(bad[..100], (1..=100).collect::<Vec<_>>(), "those that were tried");
    assert_eq!(bad.len(), 101);
    assert_eq!(rig.volume.scrubbed().summary().completed, 1, "else it would begin again at once");
    assert_eq!(rig.volume.report().condition, Condition::Corrupt);
    *disk.silent.lock().unwrap() = 0..0;
    assert!(scrub(&rig).is_empty());
}

/// A volume whose `count` needles are all corrupt on disk.
fn corrupt_rig(count: u64) -> Rig {
    let disk = SimulatedDisk::new(1);
    let rig = Rig::on(&disk);
    for key in 1..=count {
        rig.put(key, b"data").unwrap();
        let offset = rig.volume.locate(self::key(key)).unwrap().offset;
        disk.flip_beneath_cache(&rig.dat(), (offset as usize + 22) * 8);
    }
    rig
}

#[test]
fn hundreds_of_bad_needles_are_few_lines_in_the_log() {
    for (bad, lines) in [(20, 20), (400, 21)] {
        let rig = corrupt_rig(bad);
        // Another thread reaches the same call sites first, as the other tests can.
        std::thread::spawn(|| scrub(&corrupt_rig(1))).join().unwrap();
        let before = complaints::count();
        let findings = scrub(&rig);
        assert_eq!((findings.len(), complaints::count() - before), (bad, lines));
    }
}

#[test]
fn a_scrub_can_be_stopped_and_reports_progress_for_every_byte() {
    let disk = SimulatedDisk::new(1);
    let rig = Rig::on(&disk);
    for key in 1..=7 {
        rig.put(key, &[7; 900 << 10]).unwrap();
    }
    let done = AtomicU64::new(0);
    let count = |bytes| done.fetch_add(bytes, Ordering::Relaxed) + bytes;
    let stopped = rig.volume.scrub(&|bytes| count(bytes) <= 4 << 20);
    assert_eq!(stopped, ScrubEnd::Stopped);
    assert_eq!(done.swap(0, Ordering::Relaxed), 6 << 20, "it stopped before the third block");
    assert_eq!(rig.volume.scrubbed().summary().completed, 0);
    rig.volume.scrub(&|bytes| count(bytes) > 0);
    assert_eq!(done.load(Ordering::Relaxed), rig.volume.report().size_bytes);
    assert_eq!(rig.volume.scrubbed().summary().completed, 1);
}

/// What is done to the volume each time the scrub is about to read.
#[derive(Clone, Debug)]
enum Meanwhile {
    Put(u64, usize),
    Delete(u64),
    Checkpoint,
    Rest,
}

fn meanwhile() -> impl Strategy<Value = Meanwhile> {
    prop_oneof![
        6 => (1..24_u64, 0..500_000_usize).prop_map(|(key, len)| Meanwhile::Put(key, len)),
        2 => (1..24_u64).prop_map(Meanwhile::Delete),
        1 => Just(Meanwhile::Checkpoint),
        1 => Just(Meanwhile::Rest),
    ]
}

fn act(rig: &Rig, meanwhile: &Meanwhile) {
    match meanwhile {
        Meanwhile::Put(key, len) => drop(rig.put(*key, &vec![*len as u8; *len])),
        Meanwhile::Delete(key) => drop(rig.delete(*key)),
        Meanwhile::Checkpoint => rig.volume.checkpoint().unwrap(),
        Meanwhile::Rest => rig.volume.rest().unwrap(),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    #[ignore = "exhaustive"]
    fn exhaustive_concurrent_writes_neither_cause_nor_hide_a_scrub_finding(
        before in prop::collection::vec((1..24_u64, 0..500_000_usize), 12..24),
        steps in prop::collection::vec(meanwhile(), 0..24),
        flipped in prop::option::of((0.0..1.0_f64, 0..8_usize)),
    ) {
        let disk = SimulatedDisk::new(1);
        let rig = Rig::on(&disk);
        for (key, len) in before {
            act(&rig, &Meanwhile::Put(key, len));
        }
        let flipped_at = flipped.map(|(at, bit)| {
            let byte = 8 + ((end(&rig) - 9) as f64 * at) as usize;
            disk.flip_beneath_cache(&rig.dat(), byte * 8 + bit);
            byte as u64
        });
        let steps = Mutex::new(steps.into_iter());
        let scrubbed = rig.volume.scrub(&|_| {
            steps.lock().unwrap().by_ref().take(3).for_each(|step| act(&rig, &step));
            true
        });
        let ScrubEnd::Complete(findings) = scrubbed else { panic!("{scrubbed:?}") };
        prop_assert!(findings.len() <= u64::from(flipped.is_some()), "{:?}", findings);
        let is_flipped = |key: &u64| {
            let located = rig.volume.locate(self::key(*key));
            located.zip(flipped_at).is_some_and(|(located, at)| {
                let len = record_len(located.body_len(), CURRENT_VERSION);
                (located.offset..located.offset + len).contains(&at)
            })
        };
        // Unless it was overwritten or deleted meanwhile.
        let bad: Vec<u64> = (1..24).filter(is_flipped).collect();
        for key in 1..24 {
            let is_refused = matches!(read_of(&rig.volume, key), Err(ReadError::Corrupt { .. }));
            prop_assert_eq!(is_refused, bad.contains(&key));
        }
        prop_assert!(bad.is_empty() || keys(&findings) == bad);
        prop_assert_eq!(rig.volume.scrubbed().has_bad_needles(), !bad.is_empty());
    }
}

#[test]
fn threads_that_write_all_the_time_make_no_finding_on_a_real_disk() {
    let rig = Rig::new();
    let scrubs = 30;
    let is_over = std::sync::atomic::AtomicBool::new(false);
    std::thread::scope(|scope| {
        for writer in 0..3_u64 {
            let volume = &rig.volume;
            let is_over = &is_over;
            scope.spawn(move || {
                let mut n = writer;
                while !is_over.load(Ordering::Relaxed) {
                    n += 3;
                    let data = vec![n as u8; (n * 977 % 60_000) as usize];
                    let delete = Write::Delete { key: key(1 + n * 7 % 200), cookie: COOKIE };
                    drop(volume.commit(vec![Write::Put(needle(1 + n % 200, &data)), delete]));
                }
            });
        }
        for _ in 0..scrubs {
            assert_eq!(scrub(&rig), ScrubFindings::default());
        }
        is_over.store(true, Ordering::Relaxed);
    });
    rig.assert_sound();
}
