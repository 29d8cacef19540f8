//! A catalog file and its checksum file on one simulated disk: power cuts, a full disk, and what a
//! start reads.

use std::{
    io,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicI64, AtomicUsize, Ordering},
    },
};

use dulse_shared::wire::{Commit, FeatureLevel};
use redb::{BackendError, StorageBackend};

use crate::{
    catalog::{
        Catalog, checksum_file::ChecksumFile, database::CatalogFile, page_checksums::PageChecksums,
        view::View,
    },
    storage::simulated_file::{Handle, Operation, SimulatedFile},
};

const CACHE_BYTES: usize = 64 << 10;
const ROWS: u64 = 40;

struct Disk {
    catalog: SimulatedFile,
    checksums: SimulatedFile,
    meter: Arc<Meter>,
}

#[derive(Debug)]
struct Meter {
    /// The changes and syncs, of both files together, that succeed before the power goes off.
    charge: AtomicI64,
    read_bytes: AtomicUsize,
}

#[derive(Debug)]
struct Metered(Handle, Arc<Meter>);

impl Metered {
    fn powered(&self) -> io::Result<&Handle> {
        let has_power = self.1.charge.fetch_sub(1, Ordering::Relaxed) > 0;
        has_power.then_some(&self.0).ok_or_else(|| io::Error::other("power is off"))
    }
}

impl StorageBackend for Metered {
    fn len(&self) -> Result<u64, BackendError> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        self.1.read_bytes.fetch_add(out.len(), Ordering::Relaxed);
        self.0.read(offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        self.powered()?.set_len(len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        self.powered()?.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        self.powered()?.write(offset, data)
    }
}

impl Disk {
    /// Returns a disk with `rows` rows of entry 1 and their checksums, and its running catalog.
    fn new(seed: u64, rows: u64) -> (Self, Catalog) {
        let meter = Arc::new(Meter { charge: i64::MAX.into(), read_bytes: 0.into() });
        let [catalog, checksums] = [seed, !seed].map(SimulatedFile::new);
        let disk = Self { catalog, checksums, meter };
        let catalog = disk.start_verified();
        write(&catalog, 1, 0..rows).unwrap();
        disk.store(&catalog).unwrap();
        (disk, catalog)
    }

    fn open(&self, file: &SimulatedFile) -> Metered {
        Metered(file.open(), self.meter.clone())
    }

    fn start_with(&self, checksums: PageChecksums) -> Catalog {
        let file = CatalogFile::open_on(self.open(&self.catalog), checksums, CACHE_BYTES).unwrap();
        let catalog = Catalog::new(PathBuf::new(), View::of(file).unwrap());
        catalog.raise_level(FeatureLevel::HIGHEST);
        catalog
    }

    fn start_verified(&self) -> Catalog {
        self.start_with(PageChecksums::compute(&self.open(&self.catalog)).unwrap())
    }

    fn start_from_checksums(&self) -> io::Result<Catalog> {
        let stored = ChecksumFile::new(self.open(&self.checksums));
        Ok(self.start_with(PageChecksums::load(&self.open(&self.catalog), stored)?))
    }

    fn store(&self, catalog: &Catalog) -> io::Result<()> {
        let checksums = catalog.0.state.read().view.checksums().cloned().unwrap();
        checksums.store(ChecksumFile::new(self.open(&self.checksums)))
    }

    fn cut_after(&self, operations: i64) {
        self.meter.charge.store(operations, Ordering::Relaxed);
    }

    /// Cuts the power, or only kills the process, and returns whether the planned cut came first.
    fn crash(&self, is_power_cut: bool) -> bool {
        let crash = if is_power_cut { SimulatedFile::power_cut } else { SimulatedFile::kill };
        [&self.catalog, &self.checksums].into_iter().for_each(crash);
        self.meter.charge.swap(i64::MAX, Ordering::Relaxed) < 0
    }
}

/// Flushes `rows` with values that name `entry`.
fn write(catalog: &Catalog, entry: u64, rows: impl Iterator<Item = u64>) -> io::Result<()> {
    let rows = rows.map(|n| (format!("{n:06}"), Some(format!("{entry:500}").into())));
    catalog.apply(entry, &[Commit { rows: rows.collect(), ..Commit::default() }])?;
    catalog.flush().map(drop)
}

/// Checks that every row is readable and is that of the last entry, which is at least `flushed`.
fn assert_whole(catalog: &Catalog, flushed: u64) {
    let view = catalog.0.state.read().view.clone();
    assert!(view.header.applied >= flushed && view.header.digest.rows == ROWS);
    let check = |_: &str, row: &dulse_shared::wire::Row| {
        assert_eq!(row.value.trim(), view.header.applied.to_string());
        Ok(())
    };
    view.unless_damaged(view.for_each(check)).unwrap();
}

fn cut_at_every_operation(seed: u64) {
    for operations in 0.. {
        let (disk, mut catalog) = Disk::new(seed ^ (operations as u64) << 16, ROWS);
        let mut was_cut = false;
        // The second crash meets what the first has left.
        for is_power_cut in [seed.is_multiple_of(2), true] {
            disk.cut_after(operations);
            let first = catalog.applied() + 1;
            let written = (first..first + 2).take_while(|n| write(&catalog, *n, 0..ROWS).is_ok());
            let flushed = written.last().unwrap_or(first - 1);
            drop(catalog);
            was_cut |= disk.crash(is_power_cut);
            catalog = disk.start_from_checksums().unwrap();
            assert_whole(&catalog, flushed);
        }
        write(&catalog, 9, 0..ROWS).unwrap();
        if !was_cut {
            return assert!(operations > 30, "{operations}");
        }
    }
}

#[test]
fn a_crash_at_any_operation_of_a_flush_or_close_leaves_usable_checksums() {
    cut_at_every_operation(0);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_crash_at_any_operation_leaves_usable_checksums() {
    (1..20).for_each(cut_at_every_operation);
}

#[test]
fn a_power_cut_during_a_rewrite_leaves_right_checksums_or_none() {
    let mut outcomes = [0; 2];
    for seed in 0..24 {
        let (disk, catalog) = Disk::new(seed, ROWS);
        write(&catalog, 2, 0..ROWS).unwrap();
        disk.cut_after(seed as i64 % 6);
        disk.store(&catalog).unwrap_err();
        disk.crash(true);
        let started = disk.start_from_checksums();
        outcomes[usize::from(started.is_ok())] += 1;
        assert_whole(&started.unwrap_or_else(|_| disk.start_verified()), 2);
    }
    assert!(outcomes.iter().all(|count| *count > 0), "{outcomes:?}");
}

#[test]
fn a_flush_succeeds_without_space_for_its_checksums_which_are_stored_later() {
    for operation in [Operation::Write, Operation::Sync] {
        for is_stored_later in [false, true] {
            let (disk, catalog) = Disk::new(0, ROWS);
            disk.checksums.fail(operation, 0);
            write(&catalog, 2, 0..ROWS).unwrap();
            write(&catalog, 3, 0..ROWS).unwrap();
            assert!(catalog.needs_checksums_stored());
            if is_stored_later {
                disk.store(&catalog).unwrap();
            }
            disk.crash(true);
            let started = disk.start_from_checksums();
            assert_eq!(started.is_ok(), is_stored_later);
            assert_whole(&started.unwrap_or_else(|_| disk.start_verified()), 3);
        }
    }
}

#[test]
fn a_start_after_a_crash_reads_a_small_part_of_the_catalog() {
    let (disk, catalog) = Disk::new(0, 10_000);
    write(&catalog, 2, (0..10_000).step_by(100)).unwrap();
    disk.crash(false);
    disk.meter.read_bytes.store(0, Ordering::Relaxed);
    let started = disk.start_from_checksums().unwrap();
    assert_eq!(started.rows(&["000100".into()]).unwrap()[0].as_ref().unwrap().revision, 2);
    let read_bytes = disk.meter.read_bytes.load(Ordering::Relaxed);
    assert!(read_bytes < 10_000 * 500 / 20, "{read_bytes}");
}
