//! Reads and writes of a file with bad sectors, on the simulated disk.

use std::{io::IoSlice, path::Path, sync::Arc};

use super::*;
use crate::disk::{
    ZeroFilled, read_exact_at,
    simulated::{
        BAD_SECTOR_BYTES, EIO, ENODATA, Fault, Health, MEDIUM_ERRORS, Operation, SimulatedDisk,
    },
    write_all_at,
};

const SECTOR: u64 = BAD_SECTOR_BYTES;
const FILE: &str = "/data/7.dat";
const PROBE: &str = "/data/dulse.json";

/// A disk with a file of `sectors` sectors of ones.
fn disk_with_file(sectors: u64) -> (SimulatedDisk, SectorDisk, Arc<dyn VolumeFile>) {
    let simulated = SimulatedDisk::new(1);
    simulated.create_dir(Path::new("/data")).unwrap();
    simulated.put(Path::new(PROBE), b"{}".to_vec());
    simulated.put(Path::new(FILE), vec![1; (sectors * SECTOR) as usize]);
    let disk = SectorDisk::new(Arc::new(simulated.clone()), Some(PROBE.into()));
    let file = disk.open(Path::new(FILE), OpenMode::Write).unwrap();
    (simulated, disk, file)
}

fn read(file: &dyn VolumeFile, range: Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![9; (range.end - range.start) as usize];
    read_exact_at(file, &mut bytes, range.start).map(|()| bytes)
}

#[test]
fn only_the_bad_sector_is_unreadable() {
    let (simulated, disk, file) = disk_with_file(8);
    simulated.add_bad_sector(Path::new(FILE), 3 * SECTOR + 7);
    assert_eq!(read(&*file, 5..3 * SECTOR).unwrap(), vec![1; 3 * SECTOR as usize - 5]);
    assert_eq!(read(&*file, 4 * SECTOR..8 * SECTOR).unwrap(), vec![1; 4 * SECTOR as usize]);
    let error = read(&*file, 0..8 * SECTOR).unwrap_err();
    assert_eq!(bad_sector_of(&error), Some(3 * SECTOR..4 * SECTOR));
    assert_eq!(disk.sectors().found(), 1);
}

#[test]
fn a_known_bad_sector_is_not_read_again_through_any_descriptor() {
    let (simulated, disk, file) = disk_with_file(8);
    simulated.add_bad_sector(Path::new(FILE), SECTOR);
    read(&*file, 0..8 * SECTOR).unwrap_err();
    let failed_reads = simulated.failed_reads();
    let other = disk.open(Path::new(FILE), OpenMode::Read).unwrap();
    for offset in (0..8 * SECTOR).step_by(512) {
        assert_eq!(read(&*other, offset..offset + 8).is_err(), offset / SECTOR == 1);
    }
    assert_eq!(simulated.failed_reads(), failed_reads);
}

#[test]
fn a_retry_reads_the_sector_again_and_does_not_count_it_twice() {
    let (simulated, disk, file) = disk_with_file(2);
    simulated.add_bad_sector(Path::new(FILE), 0);
    read(&*file, 0..1).unwrap_err();
    let failed_reads = simulated.failed_reads();
    file.retry_bad_sectors(0..u64::MAX);
    assert!(is_bad_sector(&read(&*file, 0..1).unwrap_err()));
    assert_eq!((simulated.failed_reads(), disk.sectors().found()), (failed_reads + 1, 1));
}

#[test]
fn only_a_write_of_the_whole_sector_heals_it() {
    let (simulated, _, file) = disk_with_file(2);
    simulated.add_bad_sector(Path::new(FILE), SECTOR);
    read(&*file, SECTOR..SECTOR + 1).unwrap_err();
    let twos = vec![2; SECTOR as usize];
    write_all_at(&*file, &mut [IoSlice::new(&twos[1..])], SECTOR + 1).unwrap_err();
    write_all_at(&*file, &mut [IoSlice::new(&twos)], SECTOR).unwrap();
    assert_eq!(read(&*file, SECTOR..2 * SECTOR).unwrap(), twos);
    assert!(file.bad_sectors().is_empty());
}

#[test]
fn an_error_that_passes_marks_no_sector() {
    for failures in 1..=2 {
        let (simulated, disk, file) = disk_with_file(1);
        for _ in 0..failures {
            simulated.plan(Operation::Read, Some("dat"), 0, Fault::Fails(EIO));
        }
        assert_eq!(read(&*file, 0..4).unwrap(), [1; 4]);
        assert_eq!(disk.sectors().found(), 0);
    }
}

#[test]
fn errors_of_the_whole_disk_stay_ordinary() {
    let (simulated, disk, file) = disk_with_file(1);
    simulated.put(Path::new("/data/empty"), Vec::new());
    simulated.add_bad_sector(Path::new(FILE), 0);
    simulated.add_bad_sector(Path::new(PROBE), 0);
    assert_eq!(read(&*file, 0..4).unwrap_err().raw_os_error(), Some(ENODATA));
    simulated.set_health(Health::Dead);
    assert_eq!(read(&*file, 0..4).unwrap_err().raw_os_error(), Some(EIO));
    assert_eq!(disk.sectors().found(), 0);
}

#[test]
fn a_bad_sector_under_the_probe_does_not_hide_the_others() {
    let (simulated, _, file) = disk_with_file(2);
    simulated.add_bad_sector(Path::new(FILE), SECTOR);
    simulated.add_bad_sector(Path::new(PROBE), 0);
    assert!(is_bad_sector(&read(&*file, SECTOR..SECTOR + 4).unwrap_err()));
}

#[test]
fn every_error_of_the_medium_marks_a_sector_and_a_timeout_does_not() {
    let timeout = rustix::io::Errno::TIMEDOUT.raw_os_error();
    for number in MEDIUM_ERRORS.into_iter().chain([timeout]) {
        let (simulated, _, file) = disk_with_file(1);
        simulated.set_medium_error(number);
        simulated.add_bad_sector(Path::new(FILE), 0);
        let error = read(&*file, 0..4).unwrap_err();
        assert_eq!(is_bad_sector(&error), number != timeout, "{error}");
    }
}

#[test]
fn a_client_does_not_search_and_its_neighbours_meet_no_further_error() {
    let (simulated, disk, file) = disk_with_file(64);
    (16..32).for_each(|number| simulated.add_bad_sector(Path::new(FILE), number * SECTOR));
    file.read_once(&mut [0; 8], 20 * SECTOR).unwrap_err();
    assert_eq!(simulated.failed_reads(), 1);
    // The first read went through the page cache, and this one goes past it.
    file.read_once(&mut [0; 8], 20 * SECTOR).unwrap_err();
    assert_eq!(simulated.failed_reads(), 2);
    for number in (0..16).chain(32..64) {
        assert_eq!(file.read_once(&mut [0; 8], number * SECTOR).unwrap(), 8);
    }
    assert_eq!((simulated.failed_reads(), disk.sectors().found()), (2, 0));

    disk.sectors().search_suspect_unit().unwrap().unwrap();
    assert!(disk.sectors().search_suspect_unit().is_none());
    assert!(is_bad_sector(&file.read_once(&mut [0; 8], 20 * SECTOR).unwrap_err()));
    assert_eq!((simulated.failed_reads(), disk.sectors().found()), (2 + 2 * 16, 16));
}

#[test]
fn errors_beyond_the_limit_of_a_file_stay_ordinary() {
    let (simulated, disk, file) = disk_with_file(1025);
    for number in 0..1025 {
        simulated.add_bad_sector(Path::new(FILE), number * SECTOR);
        let error = read(&*file, number * SECTOR..number * SECTOR + 1).unwrap_err();
        assert_eq!(is_bad_sector(&error), number < 1024);
    }
    assert_eq!(disk.sectors().found(), 1024);
}

#[test]
fn the_zero_filled_view_replaces_only_bad_sectors_and_the_header() {
    let (simulated, _, file) = disk_with_file(3);
    file.truncate(2 * SECTOR + 10).unwrap();
    simulated.add_bad_sector(Path::new(FILE), 0);
    simulated.add_bad_sector(Path::new(FILE), 2 * SECTOR);
    let view = ZeroFilled::with_header(file, vec![5; 8]);
    let len = SECTOR as usize;
    let expected = [vec![5; 8], vec![0; len - 8], vec![1; len], vec![0; 10]].concat();
    assert_eq!(read(&view, 0..2 * SECTOR + 10).unwrap(), expected);
    read(&view, 0..2 * SECTOR + 11).unwrap_err();
}
