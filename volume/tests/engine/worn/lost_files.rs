//! Files without an intact copy can be replaced and deleted.

use std::{collections::BTreeSet, sync::atomic::Ordering};

use dulse_shared::wire::Condition;
use dulse_volume::{disk::simulated::SimulatedDisk, engine::log::WriteError};

use super::{DAMAGES, KEYS, at_rest, corrupt_needles, filled, hit_by, record, text};
use crate::harness::{Rig, key};

/// A volume whose last sector is bad and has several live needles, which a scrub has found.
fn with_bad_last_sector(volume: fn() -> (SimulatedDisk, Rig)) -> (SimulatedDisk, Rig) {
    let (disk, rig) = volume();
    for number in 1..=3 {
        rig.put(number, &text(number)).unwrap();
    }
    rig.volume.checkpoint().unwrap();
    disk.add_bad_sector(&rig.dat(), record(&rig, 3).end - 1);
    rig.volume.scrub(&|_| true);
    (disk, rig)
}

#[test]
fn a_full_volume_takes_an_overwrite_only_of_a_corrupt_needle() {
    for damage in DAMAGES {
        let (disk, rig) = at_rest();
        rig.opener.shared.volume_size_limit_bytes.store(1, Ordering::Relaxed);
        let hit = hit_by(&rig, &damage.apply(&disk, &rig.dat(), record(&rig, 50).start));
        rig.volume.scrub(&|_| true);
        for number in hit {
            rig.put(number, &text(number)).unwrap();
            assert!(matches!(rig.put(number, b"once more"), Err(WriteError::Refused(_))));
        }
        assert_eq!(corrupt_needles(&rig), [].into(), "{damage:?}");
        assert!(!rig.volume.report().has_bad_needles);
    }
}

#[test]
fn writes_go_past_a_bad_last_sector_and_leave_its_other_files_to_a_later_read() {
    for volume in [at_rest, filled] {
        let (disk, mut rig) = with_bad_last_sector(volume);
        let before = disk.contents(&rig.dat()).unwrap();
        let end = record(&rig, 3).end as usize;
        let log_end = rig.volume.report().log_end;
        rig.put(3, &text(3)).unwrap();
        rig.put(KEYS.end, b"new").unwrap();
        rig.delete(KEYS.end).unwrap();
        assert_eq!(disk.bad_sectors(&rig.dat()).len(), 1);
        assert!(disk.contents(&rig.dat()).unwrap()[..end] == before[..end]);
        disk.revive_bad_sectors(&rig.dat());
        rig.volume.scrub(&|_| true);
        for is_clean in [false, true] {
            assert_eq!(corrupt_needles(&rig), [].into());
            assert_eq!(rig.volume.report().log_end, log_end.after(3));
            rig.assert_sound();
            rig.reopen(is_clean);
        }
        rig.volume.compact(&mut |_| true).unwrap();
        assert_eq!(corrupt_needles(&rig), [].into());
    }
}

#[test]
fn a_power_cut_at_any_step_past_a_bad_last_sector_keeps_the_log() {
    for (steps, heals) in (0..).flat_map(|steps| [(steps, false), (steps, true)]) {
        let (disk, mut rig) = with_bad_last_sector(at_rest);
        let lost: BTreeSet<u64> = corrupt_needles(&rig);
        let log_end = rig.volume.report().log_end;
        disk.stop_after(steps);
        let is_stored = rig.put(KEYS.end, b"new").is_ok();
        disk.crash();
        if heals {
            disk.revive_bad_sectors(&rig.dat());
        }
        rig.try_start(&rig.volume.config()).unwrap();
        rig.volume.scrub(&|_| true);
        let has_record = rig.volume.locate(key(KEYS.end)).is_some();
        assert!(has_record || !is_stored, "after {steps} steps");
        rig.put(KEYS.end + 1, b"later").unwrap();
        disk.crash();
        rig.try_start(&rig.volume.config()).unwrap();
        let records = 1 + u64::from(has_record);
        assert_eq!(rig.volume.report().log_end, log_end.after(records), "after {steps} steps");
        assert_eq!(rig.data(KEYS.end + 1).unwrap(), b"later");
        assert_eq!(corrupt_needles(&rig), if heals { [].into() } else { lost });
        assert!(rig.volume.condition() <= Condition::Corrupt);
        if is_stored && heals {
            break;
        }
    }
}

#[test]
fn a_file_that_cannot_grow_past_its_bad_last_sector_takes_deletes() {
    for steps in 0.. {
        let (disk, mut rig) = at_rest();
        disk.read_last_sector_before_growth();
        disk.add_bad_sector(&rig.dat(), record(&rig, KEYS.end - 1).end - 1);
        rig.volume.scrub(&|_| true);
        let lost = corrupt_needles(&rig);
        assert!(matches!(rig.put(KEYS.end, b"new"), Err(WriteError::NotStored(_))));
        assert_eq!(disk.bad_sectors(&rig.dat()).len(), 1, "another volume can take a new file");

        disk.stop_after(steps);
        let is_deleted = rig.delete(1).is_ok();
        disk.crash();
        rig.try_start(&rig.volume.config()).unwrap();
        let is_gone = rig.data(1).is_none();
        assert!(is_gone || !is_deleted);
        if is_gone {
            rig.put(1, &text(1)).unwrap();
        }
        rig.volume.scrub(&|_| true);
        assert_eq!(corrupt_needles(&rig), lost, "after {steps} steps");
        for number in lost {
            rig.delete(number).unwrap();
        }
        rig.volume.compact(&mut |_| true).unwrap();
        assert_eq!(rig.data(2).unwrap(), text(2));
        if is_deleted {
            break;
        }
    }
}
