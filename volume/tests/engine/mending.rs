//! Records that a disk gives wrong, written anew from another copy.

use bytes::Bytes;
use std::io::IoSlice;

use dulse_shared::id::ClusterId;
use dulse_volume::{
    disk::{OpenMode, read_exact_at, simulated::SimulatedDisk, staged_path, write_all_at},
    engine::log::{BadRecord, RecordBytes, bad_record, intact_record, repair_record},
    io::reader::ReadError,
};

use crate::harness::{Rig, key, read_of};

/// Two copies: the same writes at the same time are the same bytes.
fn copies() -> [(SimulatedDisk, Rig); 2] {
    [1, 2].map(|seed| {
        let disk = SimulatedDisk::new(seed);
        let rig = Rig::on(&disk);
        for key in 1..=2 {
            rig.put(key, format!("data of needle {key}").as_bytes()).unwrap();
        }
        (disk, rig)
    })
}

pub fn fetch(from: &Rig, bad: &BadRecord) -> Option<RecordBytes> {
    let found = intact_record(&from.volume, bad).unwrap()?;
    let mut bytes = vec![0; bad.len as usize];
    read_exact_at(&*found.dat, &mut bytes, found.range.start).unwrap();
    let checksum = crc32c::crc32c(&bytes);
    Some(RecordBytes::Copied { data: Bytes::from(bytes).into(), checksum })
}

#[test]
fn a_record_with_any_flipped_bit_is_repaired_from_another_replica() {
    let [(disk, rig), (_, other)] = copies();
    let end = usize::try_from(rig.volume.report().size_bytes).unwrap();
    assert_eq!(bad_record(&rig.volume, key(1)), None);
    for bit in 64..end * 8 {
        let spoiled = if bit < (end + 8) * 4 { 1 } else { 2 };
        disk.flip_beneath_cache(&rig.dat(), bit);
        let bad = bad_record(&rig.volume, key(spoiled)).unwrap();
        let record = fetch(&other, &bad).unwrap();
        assert!(repair_record(&rig.volume, &bad, &record).unwrap(), "bit {bit}");
        assert_eq!(bad_record(&rig.volume, key(spoiled)), None);
        assert_eq!(rig.data(spoiled).unwrap(), format!("data of needle {spoiled}").as_bytes());
    }
}

#[test]
fn another_version_of_the_same_length_is_not_taken() {
    let [(disk, rig), (_, other)] = copies();
    other.put(1, b"data of needle X").unwrap();
    assert_eq!(other.data(1).unwrap().len(), rig.data(1).unwrap().len());
    disk.flip_beneath_cache(&rig.dat(), (8 + 24) * 8);
    let bad = bad_record(&rig.volume, key(1)).unwrap();
    assert!(bad.ts.is_some(), "only its data is wrong");
    assert!(fetch(&other, &bad).is_none());
    let of_old_epoch = BadRecord { ts: None, epoch: dulse_shared::wire::Epoch(99), ..bad };
    assert!(fetch(&other, &of_old_epoch).is_none(), "nobody knows which version it is");
}

#[test]
fn a_transfer_with_any_flipped_bit_keeps_the_other_needles() {
    let [(disk, rig), _] = copies();
    let end = usize::try_from(rig.volume.report().size_bytes).unwrap();
    for bit in 64..end * 8 {
        let (spoiled, sound) = if bit < (end + 8) * 4 { (1, 2) } else { (2, 1) };
        disk.flip(&rig.dat(), bit);
        let (snapshot, files) = rig.volume.snapshot().unwrap();
        let copy = Rig::on(&SimulatedDisk::new(3));
        let paths = [(copy.dat(), snapshot.dat_len), (copy.idx(), snapshot.idx_len)];
        for ((path, len), from) in paths.into_iter().zip(files) {
            let mut bytes = vec![0; usize::try_from(len).unwrap()];
            read_exact_at(&*from, &mut bytes, 0).unwrap();
            let to = copy.dir.files().open(&staged_path(&path), OpenMode::WriteOrCreate).unwrap();
            write_all_at(&*to, &mut [IoSlice::new(&bytes)], 0).unwrap();
        }
        let config = (*copy.volume.config()).clone();
        let adopted = copy.opener.adopt(&copy.dir, ClusterId::from(1), config, snapshot);
        let adopted = adopted.unwrap_or_else(|error| panic!("bit {bit}: {error}"));
        let read = read_of(&adopted, sound).unwrap_or_else(|error| panic!("bit {bit}: {error}"));
        assert_eq!(read.data, format!("data of needle {sound}").as_bytes(), "bit {bit}");
        assert!(!matches!(read_of(&adopted, spoiled), Err(ReadError::NotFound)), "bit {bit}");
        disk.flip(&rig.dat(), bit);
    }
}
