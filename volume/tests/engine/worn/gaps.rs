//! Damage after the checkpoint, whose index rows a power cut has lost.

use dulse_shared::{id::Ts, wire::Condition};
use dulse_volume::{
    disk::simulated::SimulatedDisk,
    engine::{
        log::{BadRecord, Write},
        salvage::trashed_record,
    },
    format::{TOMBSTONE_LEN, encode_tombstone},
};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{DAMAGES, among_deleted, corrupt_needles, filled, record, text};
use crate::harness::{COOKIE, Rig, key, needle};

#[test]
fn recovery_never_truncates_at_damage_that_a_later_batch_follows() {
    for damage in DAMAGES {
        let (disk, mut rig) = filled();
        damage.apply(&disk, &rig.dat(), among_deleted(&rig));
        disk.put(&rig.idx(), Vec::new());
        let before = disk.contents(&rig.dat());
        rig.try_start(&rig.volume.config()).unwrap_err();
        assert!(disk.contents(&rig.dat()) == before, "{damage:?}");
    }
}

#[test]
fn a_corrupt_record_whose_header_leads_to_a_later_batch_costs_only_itself() {
    let (disk, mut rig) = filled();
    disk.flip(&rig.dat(), (record(&rig, 50).start as usize + 100) * 8);
    disk.put(&rig.idx(), Vec::new());
    rig.try_start(&rig.volume.config()).unwrap();
    assert_eq!(corrupt_needles(&rig), [50].into());
    assert_eq!(rig.volume.condition(), Condition::Corrupt);
}

#[test]
fn a_power_cut_within_a_batch_never_stops_the_volume() {
    for seed in 0..100 {
        let disk = SimulatedDisk::new(seed);
        let mut rig = Rig::on(&disk);
        rig.put(1, &text(1)).unwrap();
        disk.stop_after(1);
        let batch = (2..40).map(|number| Write::Put(needle(number, &text(number))));
        assert!(rig.commit(batch.collect()).iter().all(Result::is_err));
        disk.crash();
        rig.try_start(&rig.volume.config()).unwrap();
        assert_eq!(rig.volume.condition(), Condition::Writable, "seed {seed}");
    }
}

#[test]
fn a_torn_batch_with_the_clock_s_bits_in_its_stamps_hardly_ever_stops_the_volume() {
    let stops = |seed: &u64| {
        let disk = SimulatedDisk::new(*seed);
        let mut rig = Rig::on(&disk);
        rig.put(1, &text(1)).unwrap();
        let mut dat = disk.contents(&rig.dat()).unwrap();
        dat.truncate(record(&rig, 1).end as usize);
        dat.extend([0; TOMBSTONE_LEN]);
        let mut rng = SmallRng::seed_from_u64(*seed);
        let mut ts = rig.read(1).unwrap().ts;
        for number in 2..40 {
            ts = Ts(ts.0 + rng.random_range(1_000..10_000));
            dat.extend(encode_tombstone(key(number), COOKIE, ts));
        }
        disk.put(&rig.dat(), dat);
        rig.try_start(&rig.volume.config()).is_err()
    };
    let stopped = (0..200).filter(stops).count();
    assert!(stopped <= 6, "{stopped} of 200");
}

#[test]
fn records_in_the_data_of_a_torn_upload_prove_nothing() {
    let (other_disk, other) = filled();
    // Data begins four bytes after an aligned offset.
    let data = [vec![1; 4], other_disk.contents(&other.dat()).unwrap()].concat();
    let disk = SimulatedDisk::new(1);
    let mut rig = Rig::on(&disk);
    rig.put(1000, &data).unwrap();
    disk.fill_with_zeros(&rig.dat(), 512..1024);
    disk.put(&rig.idx(), Vec::new());
    rig.try_start(&rig.volume.config()).unwrap();
    assert_eq!(rig.volume.report().live_needles, 0);
}

#[test]
fn the_intact_records_of_a_truncated_batch_can_repair_another_replica() {
    let disk = SimulatedDisk::new(1);
    let mut rig = Rig::on(&disk);
    let batch = (1..=3).map(|number| Write::Put(needle(number, &text(number))));
    assert!(rig.commit(batch.collect()).iter().all(Result::is_ok));
    let last = record(&rig, 3);
    let ts = Some(rig.read(3).unwrap().ts);
    let config = rig.volume.config();
    disk.fill_with_zeros(&rig.dat(), record(&rig, 1));
    disk.put(&rig.idx(), Vec::new());
    rig.try_start(&config).unwrap();
    assert_eq!(rig.data(3), None);
    let bad = BadRecord { key: key(3), len: last.end - last.start, ts, epoch: config.epoch };
    assert!(trashed_record(&[rig.dir], config.id, &bad).is_some());
}
