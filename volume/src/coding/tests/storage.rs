//! The shard store under crashes and disk faults.

use std::{io, sync::Arc};

use dulse_shared::{
    clock::Clock,
    id::{ClusterId, VolumeId},
    wire::{DiskType, Epoch, ShardId},
};

use super::memory::{FIRST, encode};
use crate::{
    coding::shard_store::ShardStore,
    config::{DirConfig, DirLimits, MinFreeSpace},
    disk::{
        DataDir, Disk, open_data_dirs,
        simulated::{Fault, Operation, SimulatedDisk},
    },
    erasure::Trailer,
};

pub(super) fn open_dir(disk: &SimulatedDisk) -> Arc<DataDir> {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let dir = open_data_dirs(&disk, &[DirConfig::at("/data").with_limits(DirLimits::NONE)])
        .unwrap()
        .remove(0);
    dir.join(ClusterId::from(1)).unwrap();
    Arc::new(dir)
}

fn open_store(disk: &SimulatedDisk) -> Arc<ShardStore> {
    Arc::new(ShardStore::open(&[open_dir(disk)], Clock::manual(1)))
}

/// Stores shard 0 of a base of `len` bytes.
fn store_shard(store: &Arc<ShardStore>, len: usize, epoch: u64) -> io::Result<()> {
    let (_, descriptor, shards) = encode("2+1", len);
    let trailer = Trailer {
        descriptor: descriptor.into(),
        number: 0,
        assigned_in: Epoch(epoch),
        lost_pages: Vec::new(),
    };
    let mut file = store.create(FIRST(), &DiskType::default(), 0, None)?;
    shards[0].chunks(10_000).try_for_each(|piece| file.append(piece))?;
    file.append(&trailer.encode()?)?;
    file.install()
}

#[test]
fn a_crash_at_any_operation_leaves_a_whole_shard_or_none() {
    let mut outcomes = [0, 0];
    for (seed, after) in (0..8).flat_map(|seed| (0..14).map(move |after| (seed, after))) {
        let disk = SimulatedDisk::new(seed);
        let store = open_store(&disk);
        disk.stop_after(after);
        let stored = store_shard(&store, 60_000, 1);
        drop(store);
        disk.crash();
        let shard = open_store(&disk).held(FIRST());
        assert!(
            shard.is_some() || stored.is_err(),
            "a confirmed shard is lost after {after} operations"
        );
        outcomes[usize::from(shard.is_some())] += 1;
        assert!(shard.is_none_or(|shard| shard.verify_all(&mut |_| {}).unwrap().is_empty()));
        assert!(disk.paths().iter().all(|path| !path.to_str().unwrap().ends_with("shard.new")));
    }
    assert!(outcomes.iter().all(|count| *count > 8), "{outcomes:?}");
}

#[test]
fn a_shard_that_the_disk_did_not_store_is_not_installed() {
    let lost_pages = Fault::LosesPages { keeps_cache: true };
    for (operation, fault) in [(Operation::Write, Fault::Misdirects), (Operation::Sync, lost_pages)]
    {
        let disk = SimulatedDisk::new(1);
        let store = open_store(&disk);
        disk.plan(operation, Some("new"), u64::from(operation == Operation::Write), fault);
        assert!(store_shard(&store, 60_000, 1).is_err(), "{fault:?}");
        assert_eq!(store.reports(), []);
    }
}

#[test]
fn only_a_decision_after_its_latest_assignment_discards_a_shard() {
    let disk = SimulatedDisk::new(1);
    let store = open_store(&disk);
    store_shard(&store, 60_000, 3).unwrap();
    store_shard(&store, 60_000, 5).unwrap();
    assert!(store_shard(&store, 60_000, 4).is_err(), "a delayed rebuild");
    assert!(store_shard(&store, 70_000, 6).is_err(), "other content under the same name");
    drop(store);
    let store = open_store(&disk);
    store.discard(FIRST(), Epoch(5)).unwrap();
    assert!(store.held(FIRST()).is_some());
    store.discard(FIRST(), Epoch(6)).unwrap();
    assert!(store.held(FIRST()).is_none() && store.readable(FIRST()).is_some());
    assert!(disk.paths().iter().any(|path| path.starts_with("/data/trash")));
}

/// A store with one shard, on a disk with a reserve of 400,000 bytes.
fn store_with_reserve(disk: &SimulatedDisk) -> Arc<ShardStore> {
    let files: Arc<dyn Disk> = Arc::new(disk.clone());
    let limits = DirLimits { max_volumes: None, min_free_space: MinFreeSpace::Bytes(400_000) };
    let dirs = open_data_dirs(&files, &[DirConfig::at("/data").with_limits(limits)]).unwrap();
    let dirs: Vec<_> = dirs.into_iter().map(Arc::new).collect();
    let store = Arc::new(ShardStore::open(&dirs, Clock::manual(1)));
    store_shard(&store, 60_000, 1).unwrap();
    store
}

#[test]
fn only_the_successor_of_a_shard_may_go_down_to_the_floor() {
    let disk = SimulatedDisk::new(1);
    let store = store_with_reserve(&disk);
    disk.limit_free_bytes(410_000);
    let create = |id, bytes| store.create(id, &DiskType::default(), bytes, None).map(drop);
    let successor = ShardId { generation: 2.into(), number: 1, ..FIRST() };
    let other = ShardId { volume: VolumeId::new(8).unwrap(), ..FIRST() };
    for (id, most) in [(successor, 330_000), (other, 122_500)] {
        create(id, most).unwrap();
        assert_eq!(create(id, most + 1).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}

#[test]
fn a_discarded_shard_is_closed_when_its_space_is_needed() {
    let disk = SimulatedDisk::new(1);
    let store = store_with_reserve(&disk);
    store.discard(FIRST(), Epoch(2)).unwrap();
    disk.limit_free_bytes(300_000);
    assert!(store.reports().is_empty() && store.readable(FIRST()).is_some());
    let other = ShardId { volume: VolumeId::new(8).unwrap(), ..FIRST() };
    store.create(other, &DiskType::default(), 30_000, None).unwrap();
    assert!(store.readable(FIRST()).is_none());
    assert!(disk.room("/data".as_ref()).unwrap().free_bytes >= 330_000);
}
