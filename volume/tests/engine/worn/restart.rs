//! A start on damaged files.

use std::path::Path;

use dulse_shared::wire::{Condition, Epoch, LastWritable, VolumeConfig};
use dulse_volume::{disk::simulated::SimulatedDisk, engine::open::OpenError, replica::Reads};

use super::{
    DAMAGES, Damage, KEYS, SECTOR, among_deleted, among_tombstones, at_rest, corrupt_needles, fill,
    filled, hit_by, record, repair,
};
use crate::harness::{NOW_NS, Rig, SIMULATED_DIR, name};

fn try_start(rig: &mut Rig) -> Result<(), OpenError> {
    let config = rig.volume.config();
    rig.try_start(&config)
}

/// The contents of the volume's `.dat` and `.idx`.
fn files(disk: &SimulatedDisk, rig: &Rig) -> [Vec<u8>; 2] {
    [rig.dat(), rig.idx()].map(|path| disk.contents(&path).unwrap())
}

#[test]
fn a_destroyed_superblock_costs_only_the_records_beside_it() {
    for damage in DAMAGES {
        let (disk, mut rig) = at_rest();
        let superblock = disk.contents(&rig.dat()).unwrap()[..8].to_vec();
        let hit = hit_by(&rig, &damage.apply(&disk, &rig.dat(), 0));
        try_start(&mut rig).unwrap();
        assert_eq!(corrupt_needles(&rig), hit, "{damage:?}");
        rig.volume.scrub(&|_| true);
        repair(&rig, |_| true);
        assert_eq!(corrupt_needles(&rig), [].into(), "{damage:?}");
        assert_eq!(disk.contents(&rig.dat()).unwrap()[..8], superblock);
        assert_eq!(disk.bad_sectors(&rig.dat()), [0; 0]);
    }
}

#[test]
fn a_superblock_is_not_taken_from_the_sidecar_for_a_file_without_an_indexed_record() {
    let (disk, mut rig) = at_rest();
    disk.fill_with_garbage(&rig.dat(), 0..u64::MAX);
    let before = files(&disk, &rig);
    try_start(&mut rig).unwrap_err();
    assert_eq!(files(&disk, &rig), before);
}

#[test]
fn a_damaged_index_is_rebuilt_and_kept() {
    for (damage, offset) in DAMAGES.into_iter().flat_map(|it| [(it, 0), (it, SECTOR)]) {
        let (disk, mut rig) = at_rest();
        let intact = disk.contents(&rig.idx()).unwrap();
        damage.apply(&disk, &rig.idx(), offset);
        try_start(&mut rig).unwrap();
        assert_eq!(corrupt_needles(&rig), [].into());
        assert_eq!(disk.contents(&rig.idx()).unwrap(), intact);
        assert_eq!(rig.trash().iter().map(Vec::len).collect::<Vec<_>>(), [intact.len()]);
    }
}

#[test]
fn the_rows_after_a_hole_in_the_index_lead_past_destroyed_tombstones() {
    for damage in DAMAGES {
        let (disk, mut rig) = at_rest();
        let hit = hit_by(&rig, &damage.apply(&disk, &rig.dat(), among_tombstones(&rig)));
        damage.apply(&disk, &rig.idx(), 0);
        try_start(&mut rig).unwrap();
        assert_eq!(corrupt_needles(&rig), hit, "{damage:?}");
    }
}

#[test]
fn a_sole_replica_with_the_same_records_destroyed_in_both_files_stays_as_it_is() {
    for damage in DAMAGES {
        let (disk, mut rig) = at_rest();
        damage.apply(&disk, &rig.dat(), among_tombstones(&rig));
        damage.apply(&disk, &rig.idx(), SECTOR);
        let before = files(&disk, &rig);
        let error = try_start(&mut rig).unwrap_err();
        assert!(error.reason.contains("dulse export"), "{error}");
        assert_eq!(files(&disk, &rig), before);
    }
}

#[test]
fn a_replica_that_cannot_be_recovered_serves_nothing_and_waits_to_be_copied_again() {
    let disk = SimulatedDisk::new(1);
    let clock = dulse_shared::clock::Clock::manual(NOW_NS);
    let replicated = |config: VolumeConfig| VolumeConfig {
        placement: "001".parse().unwrap(),
        last_writable: Some(LastWritable { epoch: Epoch(1), members: config.members.clone() }),
        ..config
    };
    let mut rig = Rig::create_with(
        std::sync::Arc::new(disk.clone()),
        SIMULATED_DIR.into(),
        clock,
        replicated,
    );
    fill(&rig);
    rig.volume.rest().unwrap();
    disk.add_bad_sector(&rig.dat(), among_tombstones(&rig));
    disk.add_bad_sector(&rig.idx(), SECTOR);
    let before = files(&disk, &rig);
    for _ in 0..2 {
        try_start(&mut rig).unwrap();
        assert_eq!(rig.volume.condition(), Condition::Damaged);
        assert_eq!(rig.volume.reads(true), Reads::Refused);
        rig.volume.rest().unwrap();
        assert_eq!(files(&disk, &rig), before);
    }
}

#[test]
fn damage_after_the_checkpoint_costs_only_its_records_while_their_rows_survive() {
    for damage in DAMAGES {
        for place in [among_deleted, among_tombstones, |rig: &Rig| record(rig, 50).start] {
            let (disk, mut rig) = filled();
            let hit = hit_by(&rig, &damage.apply(&disk, &rig.dat(), place(&rig)));
            try_start(&mut rig).unwrap();
            assert_eq!(corrupt_needles(&rig), hit, "{damage:?}");
            assert_eq!(rig.volume.scrubbed().bad_keys().len(), hit.len());
        }
    }
}

#[test]
fn recovery_never_truncates_at_a_bad_sector_that_a_valid_record_follows() {
    let (disk, mut rig) = filled();
    disk.add_bad_sector(&rig.dat(), among_deleted(&rig));
    // A power cut has lost the rows after the checkpoint.
    disk.put(&rig.idx(), Vec::new());
    let before = files(&disk, &rig);
    let error = try_start(&mut rig).unwrap_err();
    assert!(error.reason.contains("dulse export"), "{error}");
    assert_eq!(files(&disk, &rig), before);
}

#[test]
fn recovery_never_truncates_at_garbage_that_an_indexed_record_follows() {
    let (disk, mut rig) = filled();
    Damage::Garbage.apply(&disk, &rig.dat(), among_deleted(&rig));
    Damage::Zeros.apply(&disk, &rig.idx(), 0);
    let before = files(&disk, &rig);
    try_start(&mut rig).unwrap_err();
    assert_eq!(files(&disk, &rig), before);
}

#[test]
fn a_bad_sector_in_the_preallocated_zeros_is_truncated() {
    let (disk, mut rig) = filled();
    let end = record(&rig, KEYS.end - 1).end;
    let mut dat = disk.contents(&rig.dat()).unwrap();
    dat.resize((end + 4 * SECTOR) as usize, 0);
    disk.put(&rig.dat(), dat);
    disk.add_bad_sector(&rig.dat(), end + 2 * SECTOR);
    try_start(&mut rig).unwrap();
    assert_eq!(corrupt_needles(&rig), [].into());
    assert_eq!(disk.contents(&rig.dat()).unwrap().len() as u64, end);
    rig.put(KEYS.end, b"new").unwrap();
}

#[test]
fn a_bad_last_sector_costs_only_its_records_after_a_stop_or_a_kill() {
    for volume in [at_rest, filled] {
        let (disk, mut rig) = volume();
        let last = record(&rig, KEYS.end - 1).end - 1;
        let hit = hit_by(&rig, &Damage::BadSector.apply(&disk, &rig.dat(), last));
        try_start(&mut rig).unwrap();
        assert_eq!(corrupt_needles(&rig), hit);
        repair(&rig, |_| true);
        rig.put(KEYS.end, b"new").unwrap();
        rig.reopen(false);
        assert_eq!(corrupt_needles(&rig), [].into());
    }
}

#[test]
fn an_unreadable_vif_file_is_not_needed() {
    for volume in [at_rest, filled] {
        let (disk, mut rig) = volume();
        disk.add_bad_sector(&name().vif(rig.dir.path()), 0);
        // A power cut has lost the last rows.
        let idx = disk.contents(&rig.idx()).unwrap();
        disk.put(&rig.idx(), idx[..idx.len() - 32].to_vec());
        try_start(&mut rig).unwrap();
        assert_eq!(corrupt_needles(&rig), [].into());
    }
}

#[test]
fn an_unreadable_sidecar_is_renamed_and_its_volume_awaits_the_masters() {
    let (disk, rig) = at_rest();
    disk.add_bad_sector(&name().sidecar(rig.dir.path()), 0);
    Damage::BadSector.apply(&disk, &rig.dat(), 2 * SECTOR);
    let volume = rig.opener.open(&rig.dir, &name()).unwrap();
    assert!(volume.is_foreign() && volume.has_own_records());
    assert_eq!(volume.report().digest, rig.volume.report().digest);
    assert_eq!(disk.bad_sectors(Path::new("/data/7.dulse.unreadable")), [0]);
}
