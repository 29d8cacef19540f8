//! A store on a simulated disk, for unit tests.

use std::{
    path::PathBuf,
    sync::{Arc, atomic::AtomicU64},
};

use bytes::Bytes;
use dulse_shared::{
    clock::Clock,
    id::{ClusterId, Collection, Cookie, NeedleKey, ReplicaPlacement, Ttl, VolumeId},
    net::metrics::Metrics,
    wire::{DiskType, Epoch, Incarnation, Member, VolumeConfig, VolumeState},
};
use tokio::sync::mpsc::UnboundedReceiver;

use super::Store;
use crate::{
    config::{DirConfig, DirLimits},
    disk::{Disk, open_data_dirs, simulated::SimulatedDisk},
    engine::{
        clock_trust::ClockTrust,
        lease::Lease,
        log::{Job, Outbox, Write},
        metrics::EngineMetrics,
        needle_data::NeedleData,
        open::Opener,
        retention::Retention,
        tombstones::TombstonePolicy,
        volume::{Shared, Volume},
    },
    format::{NeedleMeta, NewNeedle, OffsetWidth},
};

const RUN: Incarnation = Incarnation(1);
/// Large enough that a scrub of three needles takes two reads, with a pause between them.
const NEEDLE_BYTES: usize = 900_000;

/// Opens a store in `/data`, and returns it with the jobs that its volumes queue.
pub(crate) fn open(disk: &SimulatedDisk, clock: &Clock) -> (Store, UnboundedReceiver<Job>) {
    let files: Arc<dyn Disk> = Arc::new(disk.clone());
    let dirs = open_data_dirs(&files, &[DirConfig::at("/data").with_limits(DirLimits::NONE)]);
    let (outbox, jobs) = Outbox::new();
    let shared = Shared {
        clock: clock.clone(),
        run: RUN,
        clock_trust: ClockTrust::new(clock.clone()),
        volume_size_limit_bytes: AtomicU64::new(1 << 30),
        max_needle_bytes: 1 << 20,
        metrics: EngineMetrics::register(&Metrics::default()),
        outbox,
        lease: Lease::default(),
        retention: Retention::default(),
        tombstones: TombstonePolicy::default(),
    };
    let opener = Opener { shared: Arc::new(shared), default_width: OffsetWidth::Four };
    let store = Store::open(dirs.unwrap(), opener).unwrap();
    store.join(ClusterId::from(1)).unwrap();
    (store, jobs)
}

/// Creates volume 1, with the needles 1 to 3.
pub(crate) fn create_volume(store: &Store) -> Arc<Volume> {
    let volume = create_empty(store, Ttl::NONE);
    (1..=3).for_each(|key| put(&volume, key, NEEDLE_BYTES));
    volume
}

/// Creates volume 1, without needles.
pub(crate) fn create_empty(store: &Store, ttl: Ttl) -> Arc<Volume> {
    let config = VolumeConfig {
        id: VolumeId::new(1).unwrap(),
        collection: Collection::default(),
        placement: ReplicaPlacement::default(),
        ttl,
        disk: DiskType::default(),
        closed: false,
        epoch: Epoch(1),
        members: vec![Member { server: store.server(), run: RUN }],
        state: VolumeState::Writable,
        last_writable: None,
        coding: None,
    };
    store.create(ClusterId::from(1), config).unwrap()
}

/// A needle with the volume's TTL.
pub(crate) fn needle(volume: &Volume, key: u64, len: usize) -> NewNeedle<NeedleData> {
    let data = Bytes::from(vec![7; len]);
    NewNeedle {
        key: NeedleKey::new(key).unwrap(),
        cookie: Cookie(1),
        checksum: crc32c::crc32c(&data),
        data: data.into(),
        meta: NeedleMeta { ttl: volume.ttl(), ..NeedleMeta::default() },
    }
}

pub(crate) fn put(volume: &Arc<Volume>, key: u64, len: usize) {
    volume.commit(vec![Write::Put(needle(volume, key, len))]).remove(0).unwrap();
}

/// The file of [`create_volume`], and an offset in it whose sector has only data of needle `key`.
pub(crate) fn middle_of(key: u64) -> (PathBuf, u64) {
    let needle_bytes = NEEDLE_BYTES as u64;
    ("/data/1.dat".into(), key * needle_bytes - needle_bytes / 2)
}
