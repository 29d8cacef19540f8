//! Catalog files with flipped bits and zeroed pages: reads, commits, transfers, migration and salvage.

mod lazy_verification;

use std::{fs, os::unix::fs::FileExt, path::PathBuf, sync::Arc};

use axum::body::{Body, to_bytes};
use dulse_shared::wire::{Commit, FeatureLevel, Item, Scan};
use rand::{RngExt, SeedableRng, rngs::SmallRng};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

use crate::catalog::{
    CATALOG_FILE, Catalog, Scrub, ScrubStep, database::CatalogFile, file::Format, is_corrupt,
    view::View,
};

const ROWS: usize = 200;
const PAGE_BYTES: usize = 4096;
const LEVEL: FeatureLevel = FeatureLevel::CHECKSUMMED_CATALOG;

fn key(n: usize) -> String {
    format!("key-{n:03}")
}

fn value(n: usize) -> String {
    format!("value-{n:03}{}", ".".repeat(150))
}

fn put(key: &str, value: &str) -> Commit {
    Commit { rows: vec![(key.into(), Some(value.into()))], ..Commit::default() }
}

fn put_if(expected: (&str, u64), key: &str) -> Commit {
    Commit { expect: vec![(expected.0.into(), expected.1)], ..put(key, "new") }
}

fn all(catalog: &Catalog) -> std::io::Result<Vec<Item>> {
    Ok(catalog.scan(&Scan { to: "~".into(), limit: usize::MAX, ..Scan::default() })?.items)
}

fn has(catalog: &Catalog, key: &str) -> bool {
    catalog.rows(&[key.into()]).unwrap()[0].is_some()
}

/// A closed file with [`ROWS`] rows of log entry 1.
struct Stored {
    dir: TempDir,
    path: PathBuf,
    rows: Vec<Item>,
}

impl Stored {
    fn new(level: FeatureLevel) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let catalog = Catalog::open(dir.path(), 0..=0).unwrap();
        catalog.raise_level(level);
        catalog.apply(1, &(0..ROWS).map(|n| put(&key(n), &value(n))).collect::<Vec<_>>()).unwrap();
        catalog.flush().unwrap();
        Self { path: dir.path().join(CATALOG_FILE), dir, rows: all(&catalog).unwrap() }
    }

    fn open(&self) -> Catalog {
        let catalog = Catalog::open(self.dir.path(), 1..=99).unwrap();
        catalog.raise_level(LEVEL);
        catalog
    }

    /// Opens it unverified and without a cache, so that damage is met by a read, not by the open.
    fn open_uncached(&self) -> Catalog {
        let file = CatalogFile::open_with_cache(&self.path, 0).unwrap();
        Catalog::new(self.path.clone(), View::of(file).unwrap())
    }

    /// Changes every page that contains `text`.
    fn damage(&self, text: &str, change: impl Fn(&mut [u8], usize)) {
        let file = fs::File::options().write(true).open(&self.path).unwrap();
        for (number, page) in fs::read(&self.path).unwrap().chunks_mut(PAGE_BYTES).enumerate() {
            if let Some(at) = page.windows(text.len()).position(|bytes| bytes == text.as_bytes()) {
                change(page, at);
                file.write_all_at(page, (number * PAGE_BYTES) as u64).unwrap();
            }
        }
    }

    fn flip(&self, text: &str) {
        self.damage(text, |page, at| page[at] ^= 1);
    }

    fn zero_page(&self, text: &str) {
        self.damage(text, |page, _| page.fill(0));
    }
}

#[test]
fn a_flipped_key_or_value_is_never_a_wrong_row_an_absent_row_or_a_conflict() {
    for (text, offset, bit) in
        [("key-077", 0, 1), ("key-077", 0, 4), ("key-077", 6, 8), ("value-077", 8, 1)]
    {
        let stored = Stored::new(LEVEL);
        stored.damage(text, |page, at| page[at + offset] ^= bit);
        assert!(is_corrupt(&stored.open_uncached().rows(&[key(77)]).unwrap_err()));
        let scan = Scan { from: key(77), to: key(78), limit: 9, ..Scan::default() };
        assert!(is_corrupt(&stored.open_uncached().scan(&scan).unwrap_err()));
        let if_empty = Commit { expect_none: vec![(key(77), key(78))], ..put("x", "") };
        for commit in [put_if(("key-077", 0), "x"), put_if(("key-077", 1), "x"), if_empty] {
            let catalog = stored.open_uncached();
            assert!(catalog.apply(2, &[put("y", ""), commit]).unwrap().is_empty());
            assert!(catalog.rows(&[key(0)]).is_err(), "it is out of service");
            assert_eq!(catalog.applied(), 1);
        }
    }
}

#[test]
fn any_flipped_bit_is_harmless_or_detected_and_a_salvage_invents_no_row() {
    let stored = Stored::new(LEVEL);
    let intact = fs::read(&stored.path).unwrap();
    let is_used = |page: &usize| intact[*page..][..PAGE_BYTES].iter().any(|byte| *byte != 0);
    let pages: Vec<usize> = (0..intact.len()).step_by(PAGE_BYTES).filter(is_used).collect();
    let keys = (0..ROWS).map(key).collect::<Vec<_>>();
    let mut detected = 0;
    let rows = stored.open().rows(&keys).unwrap();
    let seeds = std::env::var("DULSE_FLIPS").map_or(60, |flips| flips.parse().unwrap());
    for seed in 0..seeds {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut bytes = intact.clone();
        // Counts, offsets and child pointers are at the start of a page.
        let within = [8, 512, 512, PAGE_BYTES][seed as usize % 4];
        let at = pages[random.random_range(0..pages.len())] + random.random_range(0..within);
        bytes[at] ^= 1 << random.random_range(0..8);
        fs::write(&stored.path, bytes).unwrap();
        let catalog = stored.open();
        catalog.apply(2, &[put("~ not listed", "")]).unwrap();
        let flushed = if seed % 3 == 0 { catalog.flush().map(drop) } else { Ok(()) };
        let scrubbed = flushed.and_then(|()| catalog.scrub().map(drop));
        let read = scrubbed.and_then(|()| catalog.rows(&keys));
        if let Ok(read) = read {
            assert!(read == rows, "seed {seed}");
            continue;
        }
        assert!(catalog.damage().is_some(), "seed {seed}: {read:?}");
        detected += 1;
        fs::remove_file(catalog.salvage(3).unwrap().damaged_file.unwrap()).unwrap();
        let mut intact_rows = stored.rows.iter();
        let is_intact = |row: &Item| intact_rows.any(|intact| intact == row);
        assert!(all(&catalog).unwrap().iter().all(is_intact), "seed {seed}");
    }
    assert!(detected > seeds / 4, "{detected}");
}

#[test]
fn a_child_pointer_that_flips_while_the_file_is_open_hides_no_row() {
    const BRANCH: u8 = 2;
    for (level, bit) in [(LEVEL, 1), (LEVEL, 2), (LEVEL, 4), (FeatureLevel::INITIAL, 1)] {
        let stored = Stored::new(level);
        let catalog = stored.open_uncached();
        // A branch has 8 bytes of header, a checksum (16 bytes) per child, then their pointers (8).
        stored.damage("key-", |page, _| {
            if page[0] == BRANCH {
                page[8 + 16 * (usize::from(page[2]) + 1) + 8 * 3] ^= bit;
            }
        });
        let view = catalog.0.state.read().view.clone();
        for n in 0..ROWS {
            match view.row(&key(n)) {
                Ok(row) => assert!(row.is_some(), "bit {bit} hides row {n}"),
                Err(error) => assert!(is_corrupt(&error), "{error}"),
            }
        }
        assert!(is_corrupt(&all(&catalog).unwrap_err()));
    }
}

#[test]
fn a_lost_page_write_revives_no_old_row() {
    let stored = Stored::new(LEVEL);
    let catalog = stored.open_uncached();
    let old_page = std::cell::OnceCell::new();
    stored.damage("value-077", |page, _| old_page.set(page.to_vec()).unwrap());
    catalog.apply(2, &[put(&key(77), "overwritten")]).unwrap();
    catalog.flush().unwrap();
    stored.damage("overwritten", |page, _| page.copy_from_slice(old_page.get().unwrap()));
    assert_eq!(catalog.apply(3, &[put_if(("key-077", 1), "x")]).unwrap(), [false; 0]);
    assert!(catalog.damage().is_some());
}

#[test]
fn a_scrub_reads_past_the_cache_and_a_salvage_uses_it() {
    let stored = Stored::new(LEVEL);
    let catalog = stored.open();
    all(&catalog).unwrap();
    catalog.scrub().unwrap();
    stored.flip("value-077");
    assert!(is_corrupt(&catalog.scrub().unwrap_err()));
    assert_eq!(catalog.salvage(2).unwrap().rows_lost, Some(0));
    assert!(all(&catalog).unwrap() == stored.rows);
}

#[test]
fn a_scrub_continues_in_the_view_of_each_flush_and_verifies_every_row_once() {
    let stored = Stored::new(LEVEL);
    let catalog = stored.open();
    let all_bytes = catalog.scrub().unwrap();
    let mut scrub = Scrub::new(catalog.clone());
    for entry in 2.. {
        let outdated = Arc::downgrade(catalog.0.state.read().view.table.as_ref().unwrap());
        if entry % 50 == 0 {
            catalog.apply(entry, &[put(&key(0), &value(0))]).unwrap();
            catalog.flush().unwrap();
        }
        match scrub.step().unwrap() {
            ScrubStep::More(rest) => scrub = rest,
            ScrubStep::Done { row_bytes } => return assert_eq!(row_bytes, all_bytes),
        }
        assert_eq!(outdated.upgrade().is_none(), entry % 50 == 0, "entry {entry}");
    }
}

#[test]
fn a_scrub_finds_a_changed_page_whose_rows_are_intact() {
    let stored = Stored::new(LEVEL);
    let catalog = stored.open();
    stored.damage("value-077", |page, _| page[PAGE_BYTES - 1] ^= 1);
    assert!(is_corrupt(&catalog.scrub().unwrap_err()));
    assert!(catalog.damage().is_some());
}

#[tokio::test]
async fn a_transfer_from_a_file_with_a_zeroed_page_fails_and_changes_nothing() {
    for level in [FeatureLevel::INITIAL, LEVEL] {
        let source = Stored::new(level);
        let target = Stored::new(level);
        let from = source.open_uncached();
        let to = target.open();
        from.apply(2, &[put("later", "")]).unwrap();
        source.zero_page("value-077");
        to.receive(from.send(None).await.unwrap(), 2).await.unwrap_err();
        assert!(from.damage().is_some());
        assert!(all(&to).unwrap() == target.rows);
    }
}

#[tokio::test]
async fn a_truncated_or_altered_stream_is_refused() {
    let source = Stored::new(LEVEL);
    let target = Stored::new(LEVEL);
    let sent = to_bytes(source.open().send(None).await.unwrap(), usize::MAX).await.unwrap();
    let sent = str::from_utf8(&sent).unwrap();
    let lines: Vec<&str> = sent.split_inclusive('\n').collect();
    let to = target.open();
    for (stream, reason) in [
        (lines[..=ROWS].concat(), "end marker"),
        (sent[..sent.len() / 2].to_owned(), "end marker"),
        (sent.replace(lines[9], ""), "digest mismatch"),
        (sent.replace("value-077", "value-076"), "digest mismatch"),
    ] {
        let error = to.receive(Body::from(stream), 1).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
        assert!(all(&to).unwrap() == target.rows);
        assert_eq!(fs::read_dir(&target.dir).unwrap().count(), 1);
    }
}

#[tokio::test]
async fn a_repair_decides_the_entries_that_came_meanwhile() {
    let source = Stored::new(LEVEL);
    let target = Stored::new(LEVEL);
    target.flip("value-077");
    let healthy = source.open();
    let damaged = target.open();
    let apply =
        |entry, commits: &[Commit]| [&healthy, &damaged].map(|c| c.apply(entry, commits).unwrap());
    assert_eq!(apply(2, &[put_if(("key-077", 1), "a")]), [vec![true], vec![]]);
    let stream = healthy.send(None).await.unwrap();
    apply(3, &[put_if(("a", 2), "b"), put_if(("key-077", 0), "c")]);
    damaged.receive(stream, 0).await.unwrap();
    assert!(all(&damaged).unwrap() == all(&healthy).unwrap());

    damaged.apply_salvage_entry(4);
    damaged.receive(healthy.send(None).await.unwrap(), 0).await.unwrap_err();
}

#[test]
fn a_salvage_applies_only_commits_that_are_known_to_have_held() {
    let stored = Stored::new(LEVEL);
    stored.flip("value-077");
    let catalog = stored.open();
    let commits = [
        put_if(("key-077", 0), "conflicted"),
        Commit { expect_none: vec![(key(77), key(78))], ..put("conflicted too", "") },
        put_if(("key-077", 1), "key-010"),
        put_if(("key-010", 1), "rests on the old row"),
        put_if(("key-010", 0), "rests on the dropped row"),
        put_if(("key-078", 0), "key-020"),
        put_if(("key-076", 1), "held"),
        put_if(("created", 0), "created"),
    ];
    catalog.apply(2, &commits).unwrap();
    catalog.apply_salvage_entry(3);
    let summary = catalog.salvage(3).unwrap();
    assert_eq!((summary.rows_lost, summary.commits_dropped), (Some(1), 5));
    let present = commits.map(|commit| has(&catalog, &commit.rows[0].0));
    assert_eq!(present, [false, false, false, false, false, true, true, true]);
}

#[test]
fn a_salvage_believes_no_condition_on_a_missing_or_outdated_file() {
    for is_missing in [false, true] {
        let stored = Stored::new(LEVEL);
        if is_missing {
            fs::remove_file(&stored.path).unwrap();
        }
        let catalog = Catalog::open(stored.dir.path(), 5..=9).unwrap();
        let commits = [
            put_if(("key-001", 1), "a"),
            put_if(("b", 0), "b"),
            put("c", ""),
            put_if(("c", 6), "d"),
        ];
        catalog.apply(6, &commits).unwrap();
        assert_eq!(catalog.salvage(7).unwrap().rows_lost, None);
        let present = ["a", "b", "c", "d", "key-001"].map(|key| has(&catalog, key));
        assert_eq!(present, [false, false, true, true, !is_missing]);
    }
}

#[test]
fn a_salvage_keeps_the_rows_around_zeroed_pages() {
    let stored = Stored::new(LEVEL);
    let catalog = stored.open_uncached();
    ["value-000", "value-077", "value-199"].into_iter().for_each(|text| stored.zero_page(text));
    let file = String::from_utf8_lossy(&fs::read(&stored.path).unwrap()).into_owned();
    all(&catalog).unwrap_err();
    catalog.salvage(2).unwrap();
    for n in 0..ROWS {
        assert_eq!(has(&catalog, &key(n)), file.contains(&value(n)), "{n}");
    }
}

#[test]
fn the_file_is_migrated_at_level_2_unless_it_is_damaged() {
    let stored = Stored::new(FeatureLevel::INITIAL);
    let stop = CancellationToken::new();
    assert!(!Catalog::open(stored.dir.path(), 1..=1).unwrap().needs_migration());
    let catalog = stored.open();
    catalog.apply(2, &[put("unflushed", "")]).unwrap();
    assert!(catalog.needs_migration());
    catalog.migrate(&stop).unwrap();
    assert!(has(&catalog, "unflushed"));
    drop(catalog);
    assert_eq!(stored.open().0.state.read().view.header.format, Format::Checksummed);
    assert!(all(&stored.open()).unwrap() == stored.rows);

    let stored = Stored::new(FeatureLevel::INITIAL);
    stored.flip("value-077");
    assert!(is_corrupt(&stored.open_uncached().migrate(&stop).unwrap_err()));
}

#[test]
fn the_fixture_of_format_2_opens_whole() {
    let stored = Stored::new(LEVEL);
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/catalog-v2.redb.gz");
    let mut fixture = flate2::read::GzDecoder::new(fs::File::open(fixture).unwrap());
    std::io::copy(&mut fixture, &mut fs::File::create(&stored.path).unwrap()).unwrap();
    let catalog = stored.open();
    catalog.scrub().unwrap();
    assert!(!catalog.needs_migration() && all(&catalog).unwrap() == stored.rows);
}
