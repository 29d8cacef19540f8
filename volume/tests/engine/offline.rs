//! Checking directories that no server has open, and what a start mends of it.

use std::{fs, path::Path, sync::Arc};

use dulse_volume::{
    disk::{Disk, simulated::SimulatedDisk},
    engine::log::close,
    offline::check::{DirReport, check_dir},
};

use crate::{
    harness::{Rig, SIMULATED_DIR, name, real_disk},
    store::copy_golden,
};

/// A directory with a volume of three needles, one of them deleted, closed well.
fn closed(disk: &SimulatedDisk) -> Rig {
    let rig = Rig::on(disk);
    for key in 1..=3 {
        rig.put(key, format!("data of needle {key}").as_bytes()).unwrap();
    }
    rig.delete(2).unwrap();
    close(&rig.volume);
    rig
}

/// A crash releases the lock.
fn check(disk: &SimulatedDisk) -> DirReport {
    disk.crash();
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    check_dir(&disk, Path::new(SIMULATED_DIR), &mut |_| {}).unwrap()
}

fn codes(report: &DirReport) -> Vec<&'static str> {
    let volumes = report.volumes.iter().flat_map(|volume| volume.findings.as_slice());
    report.findings.iter().chain(volumes).map(|finding| finding.code()).collect()
}

type Harm = fn(&SimulatedDisk, &Rig);

/// What is done to a directory, what a check finds of it, and whether a start mends it.
const HARMS: [(Harm, &[&str], bool); 11] = [
    (|_, _| {}, &[], true),
    (|disk, rig| disk.erase(&rig.idx()), &["checkpoint", "index", "index"], true),
    (
        |disk, rig| {
            let idx = disk.contents(&rig.idx()).unwrap();
            disk.put(&rig.idx(), idx[..20].to_vec());
        },
        &["checkpoint", "index"],
        true,
    ),
    (|disk, rig| disk.flip(&rig.idx(), 11 * 8), &["checkpoint", "index"], true),
    (
        |disk, rig| {
            // The row of the tombstone becomes that of an empty needle.
            let mut idx = disk.contents(&rig.idx()).unwrap();
            idx[60..64].fill(0);
            disk.put(&rig.idx(), idx);
        },
        &["checkpoint", "index"],
        true,
    ),
    (
        |disk, rig| {
            let mut dat = disk.contents(&rig.dat()).unwrap();
            dat.extend([7; 40]);
            disk.put(&rig.dat(), dat);
        },
        &["torn_tail"],
        true,
    ),
    (|disk, rig| disk.flip(&rig.dat(), 40 * 8), &["damaged_record"], false),
    (
        |disk, rig| {
            // Cut in the third record, so that its tombstone is missing as well.
            let dat = disk.contents(&rig.dat()).unwrap();
            disk.put(&rig.dat(), dat[..dat.len() - 60].to_vec());
        },
        &["lost_records"],
        false,
    ),
    (|disk, rig| disk.flip(&rig.dat(), 1), &["unreadable"], false),
    (
        |disk, rig| {
            disk.put(&rig.idx().with_extension("dulse.new"), b"half".to_vec());
            disk.put(Path::new("/data/9.dulse"), b"nobody can read of what".to_vec());
        },
        &["no_volume_file", "stray"],
        false,
    ),
    (
        |disk, rig| {
            disk.put(&rig.idx().with_file_name("8.idx"), vec![1; 32]);
        },
        &["no_volume_file"],
        false,
    ),
];

#[test]
fn check_finds_each_kind_of_damage_and_a_start_repairs_the_safe_ones() {
    for (index, (harm, found, is_mended)) in HARMS.into_iter().enumerate() {
        let disk = SimulatedDisk::new(1);
        let rig = closed(&disk);
        let config = (*rig.volume.config()).clone();
        harm(&disk, &rig);
        let before = disk.paths();
        let dat = disk.contents(&rig.dat()).unwrap();
        assert_eq!(codes(&check(&disk)), found, "harm {index}");
        assert_eq!((disk.paths(), disk.contents(&rig.dat()).unwrap()), (before, dat));
        if !is_mended {
            continue;
        }
        let mut rig = rig;
        rig.restart();
        rig.try_start(&config).unwrap();
        assert_eq!(rig.data(1).unwrap(), b"data of needle 1");
        assert_eq!(rig.data(2), None);
        rig.assert_sound();
        close(&rig.volume);
        assert!(check(&disk).is_sound(), "harm {index}, after a start");
    }
}

/// A directory whose power went while a volume was compacted, after so many operations.
fn interrupted_compaction(after: u64) -> (SimulatedDisk, Rig) {
    let disk = SimulatedDisk::new(after);
    let rig = Rig::on(&disk);
    for key in 1..=3 {
        rig.put(key, format!("data of needle {key}").as_bytes()).unwrap();
    }
    rig.delete(2).unwrap();
    disk.stop_after(after);
    // Whatever comes of it.
    drop(rig.volume.compact(&mut |_| true));
    disk.crash();
    (disk, rig)
}

#[test]
fn a_start_after_an_interrupted_compaction_leaves_a_whole_volume() {
    let mut pending = 0;
    for after in 0..60 {
        for loses_index in [false, true] {
            let (disk, mut rig) = interrupted_compaction(after);
            let is_pending = disk.contents(&name().swap_marker(rig.dir.path())).is_some();
            pending += u32::from(is_pending);
            if loses_index {
                disk.erase(&rig.idx());
            }
            let context = format!("after {after}, loses the index: {loses_index}");
            assert!(!is_pending || !check(&disk).is_sound(), "{context}");
            rig.restart();
            rig.reopen(false);
            assert_eq!(rig.data(1).unwrap(), b"data of needle 1", "{context}");
            assert_eq!(rig.data(2), None, "{context}");
            assert_eq!(rig.data(3).unwrap(), b"data of needle 3", "{context}");
            rig.assert_sound();
        }
    }
    assert!(pending > 4, "{pending} swaps were pending");
}

#[test]
fn a_directory_that_is_in_use_is_refused() {
    let disk = SimulatedDisk::new(1);
    let _rig = closed(&disk);
    let disk: Arc<dyn Disk> = Arc::new(disk);
    let refused = check_dir(&disk, Path::new(SIMULATED_DIR), &mut |_| {});
    assert!(refused.unwrap_err().0.contains("in use"));
}

#[test]
fn directories_of_another_program_are_sound_and_stay_as_they_are() {
    let mut volumes = 0;
    for width in ["offset4", "offset5"] {
        for server in ["a", "b"] {
            let temp = tempfile::tempdir().unwrap();
            copy_golden(width, server, temp.path());
            let list = || {
                let mut names: Vec<_> = fs::read_dir(temp.path())
                    .unwrap()
                    .map(|entry| entry.unwrap().file_name())
                    .collect();
                names.sort();
                names
            };
            let before = list();
            let mut read = 0;
            let report = check_dir(&real_disk(), temp.path(), &mut |bytes| read += bytes).unwrap();
            assert!(report.is_sound(), "{report:#?}");
            assert_eq!(list(), before);
            volumes += report.volumes.len();
            let bytes: u64 = report.volumes.iter().map(|volume| volume.bytes).sum();
            assert!(report.volumes.is_empty() || (read > 0 && read <= bytes));
        }
    }
    assert!(volumes > 10, "{volumes}");
}
