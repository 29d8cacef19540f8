//! What a restart finds after a crash, and what it makes of it.

use dulse_shared::{
    id::VolumeId,
    wire::{Condition, VolumeConfig},
};
use dulse_volume::{
    disk::{VolumeName, simulated::SimulatedDisk},
    engine::log::{Write, WriteError, close},
    io::reader::ReadError,
};

use crate::harness::{Rig, check, name, needle};

fn three_needles() -> (SimulatedDisk, Rig, Vec<u64>) {
    let disk = SimulatedDisk::new(1);
    let rig = Rig::on(&disk);
    let mut ends = vec![8];
    for key in 1..=3 {
        rig.put(key, format!("data of needle {key}").as_bytes()).unwrap();
        ends.push(rig.volume.report().size_bytes);
    }
    (disk, rig, ends)
}

fn file_len(disk: &SimulatedDisk, rig: &Rig) -> u64 {
    disk.contents(&rig.dat()).unwrap().len() as u64
}

/// The file may end in zeros while it is written to; they are nothing that was written.
fn without_zeros(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)]
}

#[test]
fn a_tail_torn_at_any_byte_is_cut_kept_and_written_over() {
    let (disk, rig, ends) = three_needles();
    let whole = disk.contents(&rig.dat()).unwrap();
    drop(rig);
    for torn_len in 8..whole.len() as u64 {
        let (disk, mut rig, _) = three_needles();
        let kept = ends.iter().rfind(|end| **end <= torn_len).copied().unwrap();
        let bytes = disk.contents(&rig.dat()).unwrap();
        disk.put(&rig.dat(), bytes[..torn_len as usize].to_vec());
        // The index has no rows of what was never synced.
        let idx = disk.contents(&rig.idx()).unwrap();
        let rows = ends.iter().position(|end| *end == kept).unwrap();
        disk.put(&rig.idx(), idx[..rows * 16].to_vec());
        rig.reopen(false);
        assert_eq!(rig.volume.report().condition, Condition::Writable, "torn at {torn_len}");
        assert_eq!(rig.volume.report().size_bytes, kept, "torn at {torn_len}");
        let torn = without_zeros(&bytes[kept as usize..torn_len as usize]);
        let expected = if torn.is_empty() { Vec::new() } else { vec![torn.to_vec()] };
        assert_eq!(rig.trash(), expected, "torn at {torn_len}");
        for key in 1..=3 {
            let is_whole = ends[key as usize] <= kept;
            assert_eq!(rig.data(key).is_some(), is_whole, "needle {key} torn at {torn_len}");
        }
        rig.put(9, b"written after the crash").unwrap();
        rig.reopen(false);
        assert_eq!(rig.data(9).unwrap(), b"written after the crash");
    }
}

#[test]
fn zeros_behind_the_last_record_come_with_writing_and_go_with_rest() {
    let (disk, mut rig, ends) = three_needles();
    let busy = file_len(&disk, &rig);
    assert!(busy > ends[3], "{busy} bytes");
    for is_clean in [false, true] {
        rig.reopen(is_clean);
        assert_eq!(file_len(&disk, &rig), ends[3]);
        assert_eq!(rig.data(3).unwrap(), b"data of needle 3");
        assert!(rig.trash().is_empty(), "zeros are not worth keeping");
    }
    rig.put(4, b"more").unwrap();
    rig.volume.rest().unwrap();
    assert_eq!(file_len(&disk, &rig), rig.volume.report().size_bytes);
}

#[test]
fn a_torn_batch_is_cut_although_later_records_of_it_reached_the_disk() {
    for first_lost in [0, 1] {
        let (disk, mut rig, ends) = three_needles();
        let batch: Vec<Write> = (4..=6).map(|key| Write::Put(needle(key, b"of a batch"))).collect();
        assert!(rig.commit(batch).iter().all(Result::is_ok));
        let size = rig.volume.report().size_bytes;
        let record_len = (size - ends[3]) / 3;
        // The index has no rows of a batch whose sync did not return.
        let idx = disk.contents(&rig.idx()).unwrap();
        disk.put(&rig.idx(), idx[..3 * 16].to_vec());
        let mut dat = disk.contents(&rig.dat()).unwrap();
        let lost = (ends[3] + first_lost * record_len) as usize;
        dat[lost..lost + record_len as usize].fill(0);
        disk.put(&rig.dat(), dat.clone());
        rig.reopen(false);
        assert_eq!(rig.volume.report().condition, Condition::Writable, "record {first_lost} lost");
        assert_eq!(rig.volume.report().size_bytes, lost as u64);
        assert_eq!(rig.trash(), [without_zeros(&dat[lost..]).to_vec()]);
        for key in 1..=6 {
            assert_eq!(rig.data(key).is_some(), key < 4 + first_lost, "needle {key}");
        }
    }
}

/// Flips a bit of the record of needle 2 among three: `byte` of it.
fn flip_in_second(disk: &SimulatedDisk, rig: &Rig, ends: &[u64], byte: u64) -> Vec<u8> {
    let mut dat = disk.contents(&rig.dat()).unwrap();
    dat[(ends[1] + byte) as usize] ^= 1;
    disk.put(&rig.dat(), dat.clone());
    dat
}

/// Everything but needle 2 reads as it was written, and nothing of the file is gone.
fn assert_only_second_is_bad(disk: &SimulatedDisk, rig: &Rig, ends: &[u64], dat: &[u8]) {
    assert_eq!(rig.volume.report().condition, Condition::Corrupt);
    assert_eq!(rig.volume.report().size_bytes, ends[3]);
    assert_eq!(without_zeros(&disk.contents(&rig.dat()).unwrap()), without_zeros(dat));
    assert!(rig.trash().is_empty());
    assert!(matches!(rig.read(2), Err(ReadError::Corrupt { .. })));
    for key in [1, 3] {
        assert_eq!(rig.data(key).unwrap(), format!("data of needle {key}").as_bytes());
    }
}

/// The rows of the index are written after a sync, so what they name was durable.
#[test]
fn a_bad_record_that_an_index_row_names_is_not_cut_and_can_be_replaced() {
    for byte in [2, 14, 30] {
        let (disk, mut rig, ends) = three_needles();
        let dat = flip_in_second(&disk, &rig, &ends, byte);
        for _ in 0..2 {
            rig.reopen(false);
            assert_only_second_is_bad(&disk, &rig, &ends, &dat);
        }
        rig.put(2, b"again").unwrap();
        rig.reopen(false);
        assert_eq!(rig.volume.report().condition, Condition::Writable);
        assert_eq!(rig.data(2).unwrap(), b"again");
    }
}

#[test]
fn an_index_rebuild_skips_a_corrupt_checkpointed_record_only_if_its_length_is_intact() {
    let (disk, mut rig, ends) = three_needles();
    rig.volume.rest().unwrap();
    let dat = flip_in_second(&disk, &rig, &ends, 30);
    disk.put(&rig.idx(), Vec::new());
    rig.reopen(false);
    assert_only_second_is_bad(&disk, &rig, &ends, &dat);

    // Now its length is wrong as well.
    let dat = flip_in_second(&disk, &rig, &ends, 14);
    disk.put(&rig.idx(), Vec::new());
    let refused = rig.opener.open(&rig.dir, &name()).unwrap_err();
    assert!(
        refused.reason.contains(&format!("destroyed ones at offset {},", ends[1])),
        "{refused}"
    );
    assert_eq!(disk.contents(&rig.dat()).unwrap(), dat);
}

#[test]
fn a_file_that_is_shorter_than_what_was_durable_is_read_only_and_what_it_lost_is_an_error() {
    for has_checkpoint in [false, true] {
        let (disk, mut rig, ends) = three_needles();
        if has_checkpoint {
            rig.volume.rest().unwrap();
        }
        let dat = disk.contents(&rig.dat()).unwrap();
        disk.put(&rig.dat(), dat[..ends[2] as usize + 20].to_vec());
        for _ in 0..2 {
            rig.reopen(false);
            assert_eq!(rig.volume.report().condition, Condition::Damaged);
            assert!(matches!(rig.read(3), Err(ReadError::Corrupt { .. })), "not: never there");
            assert_eq!(rig.data(2).unwrap(), b"data of needle 2");
            assert!(rig.put(4, b"more").is_err());
        }
    }
}

#[test]
fn a_row_that_calls_a_tombstone_an_empty_needle_is_not_believed() {
    let (disk, mut rig, _) = three_needles();
    rig.delete(2).unwrap();
    rig.reopen(true);
    let before = disk.contents(&rig.idx()).unwrap();
    let mut idx = before.clone();
    idx[60..64].fill(0);
    disk.put(&rig.idx(), idx);
    rig.reopen(false);
    assert_eq!(rig.data(2), None);
    assert_eq!(disk.contents(&rig.idx()).unwrap(), before);
    rig.assert_sound();
}

#[test]
fn a_volume_that_lost_its_sidecar_while_it_was_written_to_is_taken_in_whole() {
    let (disk, rig, ends) = three_needles();
    disk.erase(&name().sidecar(rig.dir.path()));
    assert!(file_len(&disk, &rig) > ends[3]);
    let volume = rig.opener.open(&rig.dir, &name()).unwrap();
    assert!(volume.is_foreign() && volume.has_own_records());
    let refused = volume.commit(vec![Write::Put(needle(4, b"of nobody's"))]).remove(0);
    assert!(matches!(refused, Err(WriteError::Refused(_))), "{refused:?}");
    volume.accept_config(1.into(), (*rig.volume.config()).clone()).unwrap();
    let report = volume.report();
    assert_eq!((report.condition, report.live_needles), (Condition::Writable, 3));
    assert_eq!(report.size_bytes, ends[3]);
}

#[test]
fn a_needle_is_stored_although_there_is_no_room_for_zeros_behind_it() {
    let disk = SimulatedDisk::new(1);
    let rig = Rig::on(&disk);
    rig.put(1, &[1; 6000]).unwrap();
    disk.limit_free_bytes(10_000);
    rig.put(2, &[2; 9000]).unwrap();
    disk.limit_free_bytes(1 << 40);
    assert_eq!(rig.data(2).unwrap(), [2; 9000]);
    rig.assert_sound();
}

#[test]
fn a_lost_cut_or_scribbled_index_is_made_anew_from_the_volume_file() {
    let scribbles: [fn(&SimulatedDisk, &Rig); 5] = [
        |disk, rig| disk.erase(&rig.idx()),
        |disk, rig| disk.put(&rig.idx(), vec![0; 48]),
        |disk, rig| {
            let idx = disk.contents(&rig.idx()).unwrap();
            disk.put(&rig.idx(), idx[..20].to_vec());
        },
        |disk, rig| {
            let mut idx = disk.contents(&rig.idx()).unwrap();
            idx[11] ^= 1;
            disk.put(&rig.idx(), idx);
        },
        // A row of another key, which names a place like the others.
        |disk, rig| {
            let mut idx = disk.contents(&rig.idx()).unwrap();
            idx[7] ^= 0x10;
            disk.put(&rig.idx(), idx);
        },
    ];
    for scribble in scribbles {
        let (disk, mut rig, _) = three_needles();
        rig.delete(2).unwrap();
        rig.reopen(true);
        let before = disk.contents(&rig.idx()).unwrap();
        scribble(&disk, &rig);
        rig.reopen(false);
        assert_eq!(disk.contents(&rig.idx()).unwrap(), before);
        assert_eq!(rig.data(1).unwrap(), b"data of needle 1");
        assert_eq!(rig.data(2), None);
    }
}

#[test]
fn index_rows_past_the_checkpoint_are_rebuilt_from_the_volume_file() {
    let (disk, mut rig, _) = three_needles();
    rig.volume.checkpoint().unwrap();
    rig.put(4, b"after the checkpoint").unwrap();
    let mut idx = disk.contents(&rig.idx()).unwrap();
    let last = idx.len() - 1;
    idx[last] ^= 0x40;
    disk.put(&rig.idx(), idx.clone());
    rig.reopen(false);
    assert_eq!(rig.data(4).unwrap(), b"after the checkpoint");
    idx[last] ^= 0x40;
    assert_eq!(disk.contents(&rig.idx()).unwrap(), idx);
}

#[test]
fn a_superblock_that_its_sidecar_contradicts_is_not_believed() {
    // Another format, and another compaction revision. Both leave a valid superblock.
    for bit in (0..2).chain(32..48) {
        let (disk, mut rig, _) = three_needles();
        rig.volume.rest().unwrap();
        disk.flip(&rig.dat(), bit);
        let flipped = disk.contents(&rig.dat()).unwrap();
        assert!(rig.opener.open(&rig.dir, &name()).is_err(), "bit {bit}");
        assert_eq!(disk.contents(&rig.dat()).unwrap(), flipped, "bit {bit}");
        disk.flip(&rig.dat(), bit);
        rig.reopen(false);
        assert_eq!(rig.data(3).unwrap(), b"data of needle 3");
    }
    // Of three minutes, which another number or unit would make other than they are.
    let disk = SimulatedDisk::new(1);
    let rig = Rig::with_ttl(&disk, "3m");
    rig.volume.rest().unwrap();
    for bit in [16, 18, 25] {
        disk.flip(&rig.dat(), bit);
        assert!(rig.opener.open(&rig.dir, &name()).is_err(), "bit {bit}");
        disk.flip(&rig.dat(), bit);
    }
}

#[test]
fn the_sidecar_and_the_index_of_another_volume_are_not_believed() {
    let (disk, mut rig, _) = three_needles();
    let config = (*rig.volume.config()).clone();
    let id = VolumeId::new(8).unwrap();
    let other = rig.opener.create(&rig.dir, 1.into(), VolumeConfig { id, ..config.clone() });
    let other = other.unwrap();
    for key in 11..=13 {
        other.commit(vec![Write::Put(needle(key, b"data of needle x"))]).remove(0).unwrap();
    }
    close(&rig.volume);
    close(&other);
    for name in [VolumeName::idx, VolumeName::sidecar] {
        let [ours, theirs] = [rig.volume.name(), other.name()].map(|of| name(of, rig.dir.path()));
        let kept = disk.contents(&ours).unwrap();
        disk.put(&ours, disk.contents(&theirs).unwrap());
        disk.put(&theirs, kept);
    }
    rig.try_start(&config).unwrap();
    for key in 1..=3 {
        assert_eq!(rig.data(key).unwrap(), format!("data of needle {key}").as_bytes());
    }
    assert_eq!(rig.volume.report().live_needles, 3);
}

#[test]
fn a_volume_file_that_could_not_be_opened_is_never_created_over() {
    let (disk, rig, _) = three_needles();
    let mut dat = disk.contents(&rig.dat()).unwrap();
    dat[0] = 2;
    disk.put(&rig.dat(), dat.clone());
    assert!(rig.opener.open(&rig.dir, &name()).is_err());
    let config = (*rig.volume.config()).clone();
    let error = rig.opener.create(&rig.dir, 1.into(), config).unwrap_err();
    assert!(error.reason.contains("exists"), "{error}");
    assert_eq!(disk.contents(&rig.dat()).unwrap(), dat);
}

#[test]
fn what_a_restart_found_is_covered_by_the_next_checkpoint() {
    let (disk, mut rig, _) = three_needles();
    rig.reopen(false);
    rig.reopen(true);
    disk.erase(&rig.idx());
    disk.put(&rig.idx(), Vec::new());
    rig.reopen(false);
    assert_eq!(rig.volume.report().live_needles, 3);
}

#[test]
fn what_a_crash_left_beside_the_files_is_gone_after_the_next_start() {
    let disk = SimulatedDisk::new(1);
    let mut rig = Rig::on(&disk);
    let paths = disk.paths();
    for stray in ["7.idx.new", "7.dulse.new", "7.vif.new"] {
        disk.put(&rig.dat().with_file_name(stray), b"half".to_vec());
    }
    assert_eq!(check(&rig.volume).as_slice().len(), 3);
    rig.reopen(false);
    assert_eq!(disk.paths(), paths);
}

/// A volume without its sidecar, whose last bytes are no record, taken in.
fn admitted_with_garbage(disk: &SimulatedDisk) -> (Rig, Vec<u8>) {
    let mut rig = Rig::on(disk);
    rig.put(1, b"before").unwrap();
    let config = (*rig.volume.config()).clone();
    let mut dat = disk.contents(&rig.dat()).unwrap();
    dat.extend([7; 40]);
    disk.put(&rig.dat(), dat.clone());
    disk.erase(&name().sidecar(rig.dir.path()));
    rig.restart();
    rig.try_start(&config).unwrap();
    assert_eq!(rig.volume.report().condition, Condition::Damaged);
    (rig, dat)
}

#[test]
fn what_was_there_before_a_volume_was_taken_in_is_not_cut_at_a_later_start() {
    let disk = SimulatedDisk::new(1);
    let (mut rig, dat) = admitted_with_garbage(&disk);
    for _ in 0..2 {
        rig.reopen(true);
        assert_eq!(rig.volume.report().condition, Condition::Damaged);
        assert_eq!(disk.contents(&rig.dat()).unwrap(), dat);
        assert_eq!(rig.data(1).unwrap(), b"before");
    }
}

/// SeaweedFS writes such a row for what is deleted while it vacuums.
#[test]
fn a_foreign_index_row_with_offset_zero_is_ignored() {
    let disk = SimulatedDisk::new(1);
    let mut rig = Rig::on(&disk);
    for key in 1..=3 {
        rig.put(key, b"of another program").unwrap();
    }
    close(&rig.volume);
    let mut idx = disk.contents(&rig.idx()).unwrap();
    let row_len = idx.len() / 3;
    let mut odd = idx[..row_len].to_vec();
    odd[8..row_len].fill(0);
    odd[row_len - 4..].fill(0xff);
    idx.splice(2 * row_len..2 * row_len, odd);
    disk.put(&rig.idx(), idx);
    disk.erase(&name().sidecar(rig.dir.path()));
    let config = (*rig.volume.config()).clone();
    rig.restart();
    rig.try_start(&config).unwrap();
    assert_eq!(&rig.read(1).unwrap().data[..], b"of another program");
    rig.put(1, b"overwritten").unwrap();
    assert_eq!(&rig.read(1).unwrap().data[..], b"overwritten");
}
