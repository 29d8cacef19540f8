//! Damage that appears while a volume is open.

use dulse_shared::wire::Condition;
use dulse_volume::{
    engine::{
        compact::CompactionError,
        log::{WriteError, bad_record},
        scrub::ScrubEnd,
        wear::{repair_sectors, repair_unwritable_index},
    },
    io::reader::ReadError,
};

use super::{
    DAMAGES, DELETED, Damage, KEYS, SECTOR, among_deleted, among_tombstones, at_rest,
    corrupt_needles, filled, hit_by, record, repair, text,
};
use crate::harness::{Rig, key, name};

/// The keys of a scrub's findings; 0 for one about no needle.
fn scrub(rig: &Rig) -> Vec<u64> {
    let ScrubEnd::Complete(findings) = rig.volume.scrub(&|_| true) else { panic!("not complete") };
    findings.as_slice().iter().map(|found| found.key.map_or(0, |key| key.as_u64())).collect()
}

#[test]
fn reads_fail_only_for_the_needles_on_a_bad_sector_and_ask_the_disk_once() {
    let (disk, rig) = at_rest();
    let hit = hit_by(&rig, &Damage::BadSector.apply(&disk, &rig.dat(), record(&rig, 50).start));
    // The read does not wait for the search, which the server then starts.
    assert!(matches!(rig.read(50), Err(ReadError::Io { .. })));
    assert!(bad_record(&rig.volume, key(50)).is_some());
    assert_eq!(corrupt_needles(&rig), hit);
    let failed_reads = disk.failed_reads();
    assert!(failed_reads <= 5, "{failed_reads}");
    assert_eq!(corrupt_needles(&rig), hit);
    assert_eq!(disk.failed_reads(), failed_reads);
}

#[test]
fn a_scrub_names_the_needles_that_were_hit_and_their_repair_heals_the_sectors() {
    for damage in DAMAGES {
        let (disk, mut rig) = filled();
        let offset = record(&rig, 50).start;
        let first = damage.apply(&disk, &rig.dat(), offset);
        let second = damage.apply(&disk, &rig.dat(), offset + SECTOR);
        assert_eq!(scrub(&rig), Vec::from_iter(hit_by(&rig, &(first.start..second.end))));
        repair(&rig, |_| true);
        assert_eq!(disk.bad_sectors(&rig.dat()), [0; 0]);
        assert_eq!(rig.volume.condition(), Condition::Writable);
        disk.crash();
        rig.try_start(&rig.volume.config()).unwrap();
        assert_eq!(corrupt_needles(&rig), [].into(), "{damage:?}");
    }
}

#[test]
fn a_sector_is_not_overwritten_while_a_live_record_on_it_has_no_copy() {
    let (disk, rig) = at_rest();
    let sector = Damage::BadSector.apply(&disk, &rig.dat(), record(&rig, 50).start);
    scrub(&rig);
    repair(&rig, |number| number != 50);
    assert_eq!(disk.bad_sectors(&rig.dat()), [sector.start]);
    rig.delete(50).unwrap();
    repair(&rig, |_| false);
    assert_eq!(disk.bad_sectors(&rig.dat()), [0; 0]);
    assert_eq!(rig.data(49).unwrap(), text(49));
    assert_eq!(rig.data(51).unwrap(), text(51));
}

#[test]
fn zeroed_tombstones_stay_deleted_through_a_power_cut_at_any_step() {
    for steps in 0.. {
        let (disk, mut rig) = filled();
        for number in 400..600 {
            rig.put(number, b"").unwrap();
        }
        rig.volume.checkpoint().unwrap();
        for number in 400..600 {
            rig.delete(number).unwrap();
        }
        let end = rig.volume.report().size_bytes;
        for number in 1400..1600 {
            rig.put(number, b"later").unwrap();
        }
        disk.add_bad_sector(&rig.dat(), end - SECTOR);
        scrub(&rig);
        disk.stop_after(steps);
        let is_repaired = repair_sectors(&rig.volume).is_ok();
        disk.crash();
        match rig.try_start(&rig.volume.config()) {
            Ok(()) => assert!((400..600).all(|number| rig.volume.locate(key(number)).is_none())),
            // The rows were lost before the repair made them durable, and nothing was overwritten.
            Err(_) => assert_eq!(disk.bad_sectors(&rig.dat()).len(), 1, "after {steps} steps"),
        }
        if is_repaired {
            assert_eq!(disk.bad_sectors(&rig.dat()), [0; 0]);
            assert_eq!(rig.data(1599).unwrap(), b"later");
            break;
        }
    }
}

#[test]
fn a_scrub_rewrites_a_damaged_index_vif_file_or_sidecar() {
    for damage in DAMAGES {
        for suffix in ["idx", "vif", "dulse"] {
            let (disk, rig) = at_rest();
            let path = rig.dir.path().join(name().with_suffix(suffix));
            let intact = disk.contents(&path).unwrap();
            damage.apply(&disk, &path, 0);
            assert_eq!(scrub(&rig), [0; 0], "{damage:?} in {suffix}");
            assert_eq!(disk.contents(&path).unwrap(), intact, "{damage:?} in {suffix}");
            assert_eq!(disk.bad_sectors(&path), [0; 0]);
            rig.put(KEYS.end, b"new").unwrap();
            rig.assert_sound();
        }
    }
}

#[test]
fn a_scrub_rewrites_a_superblock_with_any_flipped_bit() {
    let (disk, rig) = at_rest();
    let intact = disk.contents(&rig.dat()).unwrap();
    for bit in 0..64 {
        disk.flip_beneath_cache(&rig.dat(), bit);
        assert_eq!(scrub(&rig), [0; 0]);
        assert!(disk.contents(&rig.dat()).unwrap() == intact, "bit {bit}");
    }
}

#[test]
fn a_vacuum_replaces_an_index_that_cannot_be_rebuilt() {
    let (disk, mut rig) = at_rest();
    Damage::Garbage.apply(&disk, &rig.dat(), among_deleted(&rig));
    Damage::Garbage.apply(&disk, &rig.idx(), 0);
    assert_eq!(scrub(&rig), [0]);
    rig.volume.compact(&mut |_| true).unwrap();
    assert_eq!(scrub(&rig), [0; 0]);
    rig.reopen(true);
    assert_eq!(corrupt_needles(&rig), [].into());
}

#[test]
fn a_vacuum_is_not_stopped_by_damage_to_deleted_data() {
    for damage in DAMAGES {
        let (disk, rig) = at_rest();
        damage.apply(&disk, &rig.dat(), among_deleted(&rig));
        rig.volume.compact(&mut |_| true).unwrap();
        assert_eq!(corrupt_needles(&rig), [].into());
        rig.assert_sound();
    }
}

#[test]
fn a_vacuum_names_the_first_live_record_on_a_bad_sector() {
    let (disk, rig) = at_rest();
    let hit = hit_by(&rig, &Damage::BadSector.apply(&disk, &rig.dat(), record(&rig, 50).start));
    let error = rig.volume.compact(&mut |_| true).unwrap_err();
    let first = key(*hit.first().unwrap());
    assert!(matches!(error, CompactionError::Damaged { key, .. } if key == first), "{error}");
    assert_eq!(corrupt_needles(&rig), hit);
}

#[test]
fn a_fid_whose_tombstone_is_on_a_bad_sector_can_be_written_again() {
    let (disk, rig) = at_rest();
    let offset = among_tombstones(&rig);
    for number in KEYS.end..KEYS.end + 20 {
        rig.put(number, &text(number)).unwrap();
    }
    disk.add_bad_sector(&rig.dat(), offset);
    for number in DELETED {
        rig.put(number, b"again").unwrap();
    }
}

#[test]
fn only_the_upload_that_finds_a_bad_last_sector_fails() {
    for volume in [at_rest, filled] {
        let (disk, rig) = volume();
        disk.add_bad_sector(&rig.dat(), record(&rig, KEYS.end - 1).end - 1);
        assert!(matches!(rig.put(KEYS.end, b"new"), Err(WriteError::NotStored(_))));
        rig.volume.rest().unwrap();
        rig.put(KEYS.end, b"new").unwrap();
        repair(&rig, |_| true);
        assert_eq!(corrupt_needles(&rig), [].into());
    }
}

#[test]
fn uploads_go_on_when_the_last_sector_of_the_index_is_bad() {
    let (disk, mut rig) = at_rest();
    disk.add_bad_sector(&rig.idx(), SECTOR);
    for number in KEYS.end..KEYS.end + 3 {
        rig.put(number, b"new").unwrap();
    }
    repair_unwritable_index(&rig.volume).unwrap();
    assert_eq!(disk.bad_sectors(&rig.idx()), [0; 0]);
    rig.put(KEYS.end + 3, b"new").unwrap();
    rig.assert_sound();
    rig.reopen(true);
    assert_eq!(rig.data(KEYS.end + 1).unwrap(), b"new");
}
