//! Catalogs that start from stored checksums, and so meet damage only when they read it.

use std::{
    fs, io,
    os::unix::fs::FileExt,
    path::PathBuf,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
    time::Duration,
};

use dulse_shared::wire::FeatureLevel;
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{PAGE_BYTES, ROWS, Stored, all, has, key, put, put_if, value};
use crate::catalog::{
    Catalog,
    database::{CatalogFile, checksums_path},
    disk_file::DiskFile,
    is_corrupt,
    page_checksums::PageChecksums,
    view::View,
};

const LEVEL: FeatureLevel = FeatureLevel::STORED_PAGE_CHECKSUMS;

/// The contents of the catalog file and of its checksum file.
type Files = [Vec<u8>; 2];

impl Stored {
    /// Has a base of checksums, and the records of a flush and of the close.
    fn with_checksums() -> Self {
        let mut stored = Self::new(LEVEL);
        let catalog = stored.start();
        catalog.store_checksums().unwrap();
        catalog.apply(2, &[put(&key(0), &value(0))]).unwrap();
        catalog.flush().unwrap();
        stored.rows = all(&catalog).unwrap();
        stored
    }

    fn start(&self) -> Catalog {
        let catalog = self.open();
        catalog.raise_level(LEVEL);
        catalog
    }

    fn paths(&self) -> [PathBuf; 2] {
        [self.path.clone(), checksums_path(&self.path)]
    }

    fn read_files(&self) -> Files {
        self.paths().map(|path| fs::read(path).unwrap())
    }

    fn write_files(&self, files: &Files) {
        self.paths().iter().zip(files).for_each(|(path, bytes)| fs::write(path, bytes).unwrap());
    }

    /// Starts, checks the rows, and returns whether the stored checksums were used.
    fn starts_from_checksums(&self) -> bool {
        let catalog = self.start();
        catalog.scrub().unwrap();
        assert!(all(&catalog).unwrap() == self.rows);
        !catalog.needs_checksums_stored()
    }
}

#[test]
fn checksums_are_stored_only_from_level_7() {
    let stored = Stored::new(FeatureLevel(6));
    let catalog = stored.open();
    catalog.raise_level(FeatureLevel(6));
    assert!(!catalog.needs_checksums_stored());
    catalog.raise_level(LEVEL);
    assert!(catalog.needs_checksums_stored());
    catalog.store_checksums().unwrap();
    drop(catalog);
    assert!(stored.starts_from_checksums());
}

#[test]
fn a_damaged_page_is_found_by_its_first_read_and_by_every_later_start() {
    let stored = Stored::with_checksums();
    stored.flip("value-077");
    let catalog = stored.start();
    assert!(has(&catalog, &key(150)));
    assert!(is_corrupt(&catalog.rows(&[key(77)]).unwrap_err()));
    assert!(catalog.damage().is_some());
    assert!(stored.read_files()[1].is_empty());
    drop(catalog);
    assert!(stored.start().damage().is_some());
}

#[test]
fn a_flipped_bit_in_any_page_is_harmless_or_detected() {
    let mut stored = Stored::with_checksums();
    // A running catalog has pages that are still to be freed, unlike a closed one.
    let running = stored.start();
    running.apply(3, &[put(&key(0), &value(0))]).unwrap();
    running.flush().unwrap();
    stored.rows = all(&running).unwrap();
    let intact = stored.read_files();
    drop(running);
    let is_used = |start: &usize| intact[0][*start..][..PAGE_BYTES].iter().any(|byte| *byte != 0);
    let mut random = SmallRng::seed_from_u64(0);
    let pages = (PAGE_BYTES..intact[0].len()).step_by(PAGE_BYTES).filter(is_used);
    let in_pages: Vec<usize> = pages.map(|start| start + random.random_range(0..64)).collect();
    let header_flags = (0..8).map(|bit| (9, bit));
    let others = (10..320).step_by(11).chain(in_pages).map(|at| (at, random.random_range(0..8)));
    let mut found_after_start = 0;
    for (at, bit) in header_flags.chain(others) {
        let mut files = intact.clone();
        files[0][at] ^= 1 << bit;
        stored.write_files(&files);
        let catalog = stored.start();
        let has_started_healthy = catalog.damage().is_none();
        catalog.apply(4, &[put("~ not listed", "")]).unwrap();
        match catalog.flush().and_then(|_| all(&catalog)) {
            // A flipped flag may select the commit before, which the log would bring up to date.
            Ok(rows) => assert!(rows[1..] == stored.rows[1..], "bit {bit} of byte {at}"),
            Err(_) => {
                assert!(catalog.damage().is_some(), "bit {bit} of byte {at}");
                found_after_start += usize::from(has_started_healthy);
            }
        }
    }
    assert!(found_after_start > ROWS / 30, "{found_after_start}");
}

/// Only a commit reads some of redb's own pages, such as its long lists of pages to free.
#[test]
fn a_damaged_page_of_the_database_itself_fails_at_most_the_commit() {
    let stored = Stored::with_checksums();
    let running = stored.start();
    let large_rows: Vec<_> = (0..900).map(|n| put(&key(n), &".".repeat(3_000))).collect();
    for entry in [3, 4] {
        running.apply(entry, &large_rows).unwrap();
        running.flush().unwrap();
    }
    let intact = stored.read_files();
    drop(running);
    let has_keys = |page: &[u8]| String::from_utf8_lossy(&page[..PAGE_BYTES]).contains("key-");
    let pages = intact[0].chunks(PAGE_BYTES).zip(0..).skip(1);
    let mut failed_commits = 0;
    for (_, number) in pages.filter(|(page, _)| page[0] != 0 && !has_keys(page)) {
        stored.write_files(&intact);
        let file = fs::File::options().write(true).open(&stored.path).unwrap();
        file.write_all_at(b"damage", number * PAGE_BYTES as u64).unwrap();
        let catalog = stored.start();
        if catalog.damage().is_some() {
            continue;
        }
        catalog.apply(5, &[put(&key(77), "new")]).unwrap();
        if let Err(error) = catalog.flush() {
            assert!(is_corrupt(&error), "page {number}: {error}");
            failed_commits += 1;
            drop(catalog);
            assert!(stored.start().damage().is_some(), "page {number}");
        }
    }
    assert!(failed_commits > 1, "{failed_commits}");
}

#[test]
fn damaged_checksums_cost_only_a_full_verification() {
    let stored = Stored::with_checksums();
    let intact = stored.read_files();
    for at in (0..intact[1].len()).step_by(intact[1].len() / 25) {
        let mut files = intact.clone();
        files[1][at] ^= 1 << (at % 8);
        stored.write_files(&files);
        assert!(!stored.starts_from_checksums(), "a flip in byte {at}");
        files[1] = intact[1][..at].to_vec();
        stored.write_files(&files);
        assert!(!stored.starts_from_checksums(), "a length of {at}");
    }
    fs::remove_file(checksums_path(&stored.path)).unwrap();
    assert!(!stored.starts_from_checksums());
}

#[test]
fn either_file_may_be_from_an_older_copy() {
    let mut stored = Stored::with_checksums();
    let [old_catalog, old_checksums] = stored.read_files();
    let catalog = stored.start();
    for entry in 3..8 {
        catalog.apply(entry, &[put(&key(77), &entry.to_string())]).unwrap();
        catalog.flush().unwrap();
    }
    let new_rows = all(&catalog).unwrap();
    drop(catalog);
    let [new_catalog, new_checksums] = stored.read_files();

    stored.write_files(&[old_catalog.clone(), new_checksums.clone()]);
    assert!(stored.starts_from_checksums());
    stored.write_files(&[old_catalog, new_checksums]);
    assert!(Catalog::open(stored.dir.path(), 7..=7).unwrap().damage().is_some());

    stored.rows = new_rows;
    stored.write_files(&[new_catalog, old_checksums]);
    assert!(!stored.starts_from_checksums());
}

#[test]
fn a_lost_write_that_leaves_an_older_page_revives_no_row_after_a_start() {
    let stored = Stored::with_checksums();
    let old_page = std::cell::OnceCell::new();
    stored.damage("value-077", |page, _| drop(old_page.set(page.to_vec())));
    let catalog = stored.start();
    catalog.apply(3, &[put(&key(77), "overwritten")]).unwrap();
    catalog.flush().unwrap();
    drop(catalog);
    stored.damage("overwritten", |page, _| page.copy_from_slice(old_page.get().unwrap()));
    assert!(is_corrupt(&stored.start().rows(&[key(77)]).unwrap_err()));
}

#[test]
fn a_file_that_replaces_another_takes_over_the_checksum_file() {
    let stored = Stored::with_checksums();
    let catalog = stored.start();
    let replaced = catalog.0.state.read().view.clone();
    catalog.migrate(&Default::default()).unwrap();
    assert!(catalog.needs_checksums_stored());
    catalog.store_checksums().unwrap();
    // The replaced file commits once more when its last reader ends.
    drop(replaced);
    drop(catalog);
    assert!(stored.starts_from_checksums());
}

#[test]
fn a_read_that_waits_for_the_disk_is_noticed() {
    static IS_CACHED: AtomicBool = AtomicBool::new(true);
    let stored = Stored::with_checksums();
    let mut file = DiskFile::open_locked(&stored.path).unwrap();
    file.read_cached = |file, out, offset| {
        IS_CACHED.load(Ordering::Relaxed) && file.read_exact_at(out, offset).is_ok()
    };
    file.blocked_after = Duration::MAX;
    let checksums = PageChecksums::compute(&file).unwrap();
    let file = CatalogFile::open_on_disk(file, checksums, 0).unwrap();
    let catalog = Catalog::new(stored.path.clone(), View::of(file).unwrap());

    for is_cached in [true, false] {
        IS_CACHED.store(is_cached, Ordering::Relaxed);
        assert_eq!(all(&catalog).unwrap(), stored.rows);
        assert_eq!(catalog.has_recent_misses(), !is_cached);
    }
}

#[test]
fn a_non_blocking_read_that_succeeds_late_is_a_miss() {
    let stored = Stored::with_checksums();
    let mut file = DiskFile::open_locked(&stored.path).unwrap();
    file.read_cached = |file, out, offset| {
        std::thread::sleep(Duration::from_millis(30));
        file.read_exact_at(out, offset).is_ok()
    };
    redb::StorageBackend::read(&file, 0, &mut [0; 8]).unwrap();
    assert!(file.misses.are_recent());
}

/// The disk ends a read only once another one is in flight, or after a long time.
#[tokio::test]
async fn the_keys_of_an_entry_are_looked_up_concurrently() {
    static IS_SLOW: AtomicBool = AtomicBool::new(false);
    static READERS: AtomicUsize = AtomicUsize::new(0);
    static HAVE_OVERLAPPED: AtomicBool = AtomicBool::new(false);
    let stored = Stored::with_checksums();
    let mut file = DiskFile::open_locked(&stored.path).unwrap();
    file.read_cached = |_, _, _| {
        HAVE_OVERLAPPED.fetch_or(READERS.fetch_add(1, Ordering::SeqCst) > 0, Ordering::SeqCst);
        for _ in 0..1_000 {
            if IS_SLOW.load(Ordering::SeqCst) && !HAVE_OVERLAPPED.load(Ordering::SeqCst) {
                std::thread::sleep(Duration::from_millis(5));
            }
        }
        READERS.fetch_sub(1, Ordering::SeqCst);
        false
    };
    let checksums = PageChecksums::compute(&file).unwrap();
    let file = CatalogFile::open_on_disk(file, checksums, 0).unwrap();
    let catalog = Catalog::new(stored.path.clone(), View::of(file).unwrap());
    IS_SLOW.store(true, Ordering::SeqCst);

    let commits = [put_if((&key(1), 1), "x"), put_if((&key(77), 2), "y")];
    let held = catalog.apply_entry(catalog.applied() + 1, &commits).await.unwrap();
    assert_eq!(held, [true, false]);
    assert!(HAVE_OVERLAPPED.load(Ordering::SeqCst));
}

#[test]
fn the_fixture_of_checksums_1_verifies_its_catalog() {
    let stored = Stored::with_checksums();
    let names = ["checksums-v1.redb.gz", "checksums-v1.checksums.gz"];
    for (name, path) in names.into_iter().zip(stored.paths()) {
        let fixture = format!("{}/fixtures/{name}", env!("CARGO_MANIFEST_DIR"));
        let mut fixture = flate2::read::GzDecoder::new(fs::File::open(fixture).unwrap());
        io::copy(&mut fixture, &mut fs::File::create(path).unwrap()).unwrap();
    }
    assert!(stored.starts_from_checksums());
}
