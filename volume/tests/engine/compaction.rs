//! Compaction: what it keeps, what it drops, and what it never loses.

use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering},
    time::Duration,
};

use dulse_shared::{clock::Clock, wire::Condition};
use dulse_volume::{
    disk::simulated::{EIO, Fault, Operation, SimulatedDisk},
    engine::needle_data::NeedleData,
    engine::{
        compact::{Compacted, CompactionError},
        log::Write,
    },
    format::NewNeedle,
};

use crate::harness::{COOKIE, NOW_NS, Rig, key, needle, opener_at, read_of};

pub fn compact(rig: &Rig) -> Result<Compacted, CompactionError> {
    rig.volume.compact(&mut |_| true)
}

/// Twenty needles, the odd ones deleted, the even ones overwritten once.
pub fn half_deleted(rig: &Rig) {
    for k in 1..=20 {
        rig.put(k, &[1; 100]).unwrap();
    }
    for k in (1..=20).step_by(2) {
        rig.delete(k).unwrap();
        rig.put(k + 1, &data_of(k + 1)).unwrap();
    }
}

pub fn data_of(k: u64) -> Vec<u8> {
    k.to_le_bytes().repeat(30)
}

pub fn verify_half_deleted(rig: &Rig) {
    for k in (1..=20).step_by(2) {
        assert_eq!(rig.data(k), None, "needle {k}");
        assert_eq!(rig.data(k + 1), Some(data_of(k + 1)), "needle {}", k + 1);
    }
    rig.assert_sound();
}

fn strays(disk: &SimulatedDisk) -> Vec<String> {
    let names = disk.paths().into_iter().filter_map(|path| {
        let name = path.file_name()?.to_str()?.to_owned();
        [".cpd", ".cpx", ".cpc"].iter().any(|end| name.ends_with(end)).then_some(name)
    });
    names.collect()
}

#[test]
fn compaction_drops_garbage_and_keeps_live_needles_across_a_restart() {
    let disk = SimulatedDisk::new(1);
    let mut rig = Rig::on(&disk);
    half_deleted(&rig);
    let before = rig.volume.report();
    let compacted = compact(&rig).unwrap();
    let after = rig.volume.report();
    assert_eq!(
        (compacted.before_bytes, compacted.after_bytes),
        (before.size_bytes, after.size_bytes)
    );
    assert_eq!((before.live_needles, before.live_bytes), (after.live_needles, after.live_bytes));
    assert_eq!((after.garbage_bytes, after.garbage_needles), (0, 0));
    assert_eq!(after.compaction_revision, 1);
    assert_eq!(rig.volume.published().keys(), 10, "tombstones stay behind");
    assert_eq!(after.modified_at_secs, before.modified_at_secs);
    verify_half_deleted(&rig);
    assert_eq!(strays(&disk), Vec::<String>::new());
    rig.put(1, b"again").unwrap();
    disk.crash();
    rig.restart();
    rig.reopen(false);
    assert_eq!(rig.data(1).as_deref(), Some(&b"again"[..]));
    rig.delete(1).unwrap();
    verify_half_deleted(&rig);
    compact(&rig).unwrap();
    assert_eq!(rig.volume.report().compaction_revision, 2);
    verify_half_deleted(&rig);
}

/// The highest stamp may have been a tombstone's.
#[test]
fn stamps_stay_above_that_of_a_dropped_tombstone() {
    let disk = SimulatedDisk::new(3);
    let mut rig = Rig::on(&disk);
    rig.put(1, b"one").unwrap();
    rig.delete(1).unwrap();
    compact(&rig).unwrap();
    assert_eq!(rig.volume.published().keys(), 0);
    rig.assert_sound();
    disk.crash();
    rig.opener = opener_at(Clock::manual(1));
    rig.reopen(false);
    rig.put(2, b"two").unwrap();
    assert!(rig.read(2).unwrap().ts.0 > NOW_NS, "a stamp from before the delete");
}

#[test]
fn writes_and_deletes_during_a_compaction_are_kept() {
    let rig = Rig::on(&SimulatedDisk::new(4));
    half_deleted(&rig);
    // So long that there is a pause behind it, before all is copied.
    rig.put(300, &[3; 300 << 10]).unwrap();
    rig.put(301, b"behind it").unwrap();
    let mut pauses = 0;
    let mut during = |_| {
        pauses += 1;
        rig.put(2, b"overwritten").unwrap();
        rig.put(100 + pauses, b"new").unwrap();
        if pauses == 1 {
            rig.delete(4).unwrap();
            rig.put(200, b"short-lived").unwrap();
            rig.delete(200).unwrap();
        }
        true
    };
    rig.volume.compact(&mut during).unwrap();
    assert!(pauses >= 2);
    assert_eq!(rig.data(2).as_deref(), Some(&b"overwritten"[..]));
    assert_eq!((rig.data(4), rig.data(200)), (None, None));
    assert_eq!(rig.data(6), Some(data_of(6)));
    for pause in 1..=pauses {
        assert_eq!(rig.data(100 + pause).as_deref(), Some(&b"new"[..]));
    }
    rig.assert_sound();
}

fn expiring(k: u64, data: &[u8]) -> NewNeedle<NeedleData> {
    let mut needle = needle(k, data);
    needle.meta.ttl = "1m".parse().unwrap();
    needle
}

#[test]
fn compaction_deletes_expired_needles_unless_they_are_overwritten_meanwhile() {
    let rig = Rig::on(&SimulatedDisk::new(5));
    rig.commit(vec![Write::Put(expiring(1, b"one")), Write::Put(expiring(2, b"two"))]);
    // So long that there is a pause behind it.
    rig.put(3, &[3; 300 << 10]).unwrap();
    rig.put(4, b"four").unwrap();
    rig.watch(Duration::from_secs(3600));
    let mut renew = |_| {
        rig.put(2, b"renewed").unwrap();
        true
    };
    let compacted = rig.volume.compact(&mut renew).unwrap();
    assert_eq!(compacted.expired, 1);
    assert_eq!(rig.data(1), None);
    assert_eq!(rig.data(2).as_deref(), Some(&b"renewed"[..]));
    assert_eq!(rig.data(4).as_deref(), Some(&b"four"[..]));
    assert_eq!(rig.volume.report().live_needles, 3);
    rig.assert_sound();
}

#[test]
fn a_clock_that_is_not_believed_hides_what_expired_by_it_and_deletes_nothing() {
    const DAY: Duration = Duration::from_secs(24 * 3600);
    let rig = Rig::on(&SimulatedDisk::new(5));
    let mut daily = needle(1, b"for a day");
    daily.meta.ttl = "1d".parse().unwrap();
    rig.put(2, b"lasting").unwrap();
    rig.commit(vec![Write::Put(daily)]);
    rig.put(3, b"garbage").unwrap();
    rig.delete(3).unwrap();
    let outcome = || {
        let compacted = compact(&rig).unwrap();
        rig.assert_sound();
        assert_eq!(rig.data(2).as_deref(), Some(&b"lasting"[..]));
        compacted.expired
    };
    rig.clock().jump_ahead(30 * DAY);
    assert_eq!((outcome(), rig.data(1)), (0, None));
    rig.watch(Duration::from_secs(59 * 60));
    assert_eq!((outcome(), rig.data(1)), (0, None));
    rig.clock().jump_back(30 * DAY);
    assert_eq!((outcome(), rig.data(1).as_deref()), (0, Some(&b"for a day"[..])));
    rig.watch(DAY);
    let trust = &rig.opener.shared.clock_trust;
    let hear = |wall_ns| trust.heard("the master", wall_ns);
    hear(rig.clock().wall_ns() - 61_000_000_000);
    assert_eq!((outcome(), rig.data(1)), (0, None));
    hear(rig.clock().wall_ns());
    let live = rig.volume.report().live_needles;
    assert_eq!((outcome(), rig.data(1)), (1, None));
    assert_eq!(rig.volume.report().live_needles, live - 1);
}

#[test]
fn a_compaction_that_is_stopped_or_lacks_space_changes_nothing() {
    let disk = SimulatedDisk::new(7);
    let rig = Rig::on(&disk);
    half_deleted(&rig);
    let before = disk.contents(&rig.dat());
    let stopped = rig.volume.compact(&mut |_| false);
    assert!(matches!(stopped, Err(CompactionError::Stopped)));
    disk.limit_free_bytes(1 << 10);
    let refused = compact(&rig);
    assert!(matches!(refused, Err(CompactionError::NoRoom { .. })), "{refused:?}");
    assert_eq!(disk.contents(&rig.dat()), before);
    assert_eq!(strays(&disk), Vec::<String>::new());
    verify_half_deleted(&rig);
    disk.limit_free_bytes(1 << 40);
    compact(&rig).unwrap();
    verify_half_deleted(&rig);
}

#[test]
fn a_full_disk_gets_room_again_when_what_is_on_it_was_deleted() {
    let disk = SimulatedDisk::new(9);
    let rig = Rig::on(&disk);
    half_deleted(&rig);
    (1..=20).step_by(2).for_each(|k| rig.delete(k + 1).map(drop).unwrap());
    disk.limit_free_bytes(1 << 10);
    let compacted = compact(&rig).unwrap();
    assert!(compacted.after_bytes < 1 << 10, "{compacted:?}");
}

#[test]
fn only_one_compaction_of_a_volume_runs_at_a_time() {
    let rig = Rig::on(&SimulatedDisk::new(8));
    half_deleted(&rig);
    let mut second = None;
    let mut try_second = |_| {
        second.get_or_insert_with(|| compact(&rig));
        true
    };
    rig.volume.compact(&mut try_second).unwrap();
    assert!(matches!(second, Some(Err(CompactionError::Busy))));
}

#[test]
fn compaction_refuses_to_drop_a_corrupt_live_record() {
    let disk = SimulatedDisk::new(9);
    let rig = Rig::on(&disk);
    half_deleted(&rig);
    let live_at = rig.volume.locate(key(10)).unwrap().offset;
    disk.flip(&rig.dat(), 8 * (live_at as usize + 60));
    let before = disk.contents(&rig.dat());
    let refused = compact(&rig);
    assert!(
        matches!(refused, Err(CompactionError::Damaged { offset, .. }) if offset == live_at),
        "{refused:?}"
    );
    assert_eq!(disk.contents(&rig.dat()), before);
    assert_eq!(strays(&disk), Vec::<String>::new());
    rig.put(10, &data_of(10)).unwrap();
    compact(&rig).unwrap();
    verify_half_deleted(&rig);
}

#[test]
fn corrupt_garbage_does_not_stop_a_compaction() {
    let disk = SimulatedDisk::new(9);
    let rig = Rig::on(&disk);
    half_deleted(&rig);
    // The length of the first record, that of needle 1, which was deleted.
    disk.flip(&rig.dat(), 8 * (8 + 14));
    compact(&rig).unwrap();
    verify_half_deleted(&rig);
}

/// A copy that the disk spoils is noticed before it takes the place of the original.
#[test]
fn a_spoilt_copy_is_not_swapped_in() {
    for seed in 0..20 {
        let disk = SimulatedDisk::new(seed);
        let rig = Rig::on(&disk);
        half_deleted(&rig);
        // The first write is that of the superblock.
        disk.plan(Operation::Write, Some("cpd"), 1, Fault::Misdirects);
        let spoilt = compact(&rig);
        assert!(disk.forgive(), "the write went astray");
        assert!(matches!(spoilt, Err(CompactionError::Differs)), "seed {seed}: {spoilt:?}");
        assert_eq!(strays(&disk), Vec::<String>::new());
        verify_half_deleted(&rig);
    }
}

#[test]
fn a_crash_at_any_operation_leaves_the_old_files_or_the_new_ones() {
    let operations = {
        let disk = SimulatedDisk::new(11);
        let rig = Rig::on(&disk);
        half_deleted(&rig);
        let before = disk.operations().len();
        compact(&rig).unwrap();
        (disk.operations().len() - before) as u64
    };
    assert!(operations > 20, "{operations} operations");
    let mut revisions = [0, 0];
    for seed in 0..8 {
        for after in 0..=operations {
            let disk = SimulatedDisk::new(seed);
            let mut rig = Rig::on(&disk);
            half_deleted(&rig);
            if seed % 2 == 1 {
                compact(&rig).unwrap();
            }
            let revision = rig.volume.report().compaction_revision;
            disk.stop_after(after);
            let _ = compact(&rig);
            disk.crash();
            rig.restart();
            rig.reopen(false);
            verify_half_deleted(&rig);
            let report = rig.volume.report();
            assert_eq!(report.condition, Condition::Writable, "after {after} operations");
            revisions[usize::from(report.compaction_revision - revision)] += 1;
            assert_eq!(strays(&disk), Vec::<String>::new(), "after {after} operations");
            rig.put(1, b"goes on").unwrap();
            disk.crash();
            rig.restart();
            rig.reopen(false);
            assert_eq!(rig.data(1).as_deref(), Some(&b"goes on"[..]));
        }
    }
    assert!(revisions.iter().all(|count| *count > 50), "{revisions:?}");
}

#[test]
fn whatever_operation_fails_nothing_is_lost() {
    for operation in [
        Operation::Write,
        Operation::Sync,
        Operation::Create,
        Operation::Rename,
        Operation::SyncDir,
        Operation::Remove,
        Operation::Truncate,
        Operation::Read,
    ] {
        for nth in 0..12 {
            let disk = SimulatedDisk::new(nth);
            let mut rig = Rig::on(&disk);
            half_deleted(&rig);
            disk.plan(operation, None, nth, Fault::Fails(EIO));
            let compacted = compact(&rig);
            let came_to_pass = disk.forgive();
            let context = format!("{operation:?} {nth}: {compacted:?}");
            assert!(came_to_pass || compacted.is_ok(), "{context}");
            let is_ready = rig.volume.report().condition == Condition::Writable;
            let written = rig.put(1, b"one");
            assert_eq!(written.is_ok(), is_ready, "{context}");
            disk.crash();
            rig.restart();
            rig.reopen(false);
            assert_eq!(rig.volume.report().condition, Condition::Writable, "{context}");
            if is_ready {
                assert_eq!(rig.data(1).as_deref(), Some(&b"one"[..]), "{context}");
                rig.delete(1).unwrap();
            }
            verify_half_deleted(&rig);
            compact(&rig).unwrap();
            verify_half_deleted(&rig);
        }
    }
}

#[test]
fn readers_and_writers_go_on_while_a_volume_is_compacted_again_and_again() {
    const KEYS: u64 = 400;
    let rig = Rig::new();
    for k in 1..=KEYS {
        rig.put(k, &data_of(k)).unwrap();
    }
    let is_over = AtomicBool::new(false);
    let reads = AtomicU64::new(0);
    let volume = &rig.volume;
    let kept = |round| 1_000_000 + round;
    let rounds = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let mut round = 0;
            while !is_over.load(Ordering::Relaxed) {
                round += 1;
                let k = round % (KEYS / 2) + 1;
                let writes = vec![
                    Write::Put(needle(k, &data_of(k))),
                    Write::Put(needle(KEYS + round, &[7; 3000])),
                    Write::Delete { key: key(KEYS + round), cookie: COOKIE },
                    Write::Put(needle(kept(round), b"kept")),
                ];
                assert!(volume.commit(writes).iter().all(Result::is_ok));
            }
            round
        });
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                for k in 1..=KEYS {
                    assert_eq!(read_of(volume, k).unwrap().data, data_of(k), "needle {k}");
                    reads.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
        // On a thread of its own: if it panics, the others end too.
        let compacting = scope.spawn(|| {
            for _ in 0..20 {
                compact(&rig).unwrap();
            }
        });
        let compacted = compacting.join();
        is_over.store(true, Ordering::Relaxed);
        compacted.unwrap();
        writer.join().unwrap()
    });
    for round in 1..=rounds {
        assert!(rig.data(kept(round)).is_some(), "write {round} of {rounds}");
    }
    assert!(reads.load(Ordering::Relaxed) > KEYS);
    assert_eq!(rig.volume.report().compaction_revision, 20);
    rig.assert_sound();
}
