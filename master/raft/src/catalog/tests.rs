//! Random histories of a catalog against a plain map: log entries, reads, flushes, crashes and
//! power cuts, after which it resumes from its file.

mod damage;
mod stored_checksums;

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use dulse_shared::wire::{Commit, FeatureLevel, Fold, Item, Row, Scan};
use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{Catalog, database::CatalogFile, page_checksums::PageChecksums, view::View};
use crate::storage::simulated_file::{Operation, SimulatedFile};

const SEEDS: u64 = 6;
const EXHAUSTIVE_SEEDS: u64 = 150;
const STEPS: usize = 400;
/// After all keys.
const END: &str = "c";

type Rows = BTreeMap<String, (u64, Arc<str>)>;

struct Life {
    seed: u64,
    random: SmallRng,
    file: SimulatedFile,
    catalog: Catalog,
    log: Vec<Vec<Commit>>,
    /// The expected rows after the whole log.
    rows: Rows,
    /// The last entry that changed something, and that of the file at least.
    changed: u64,
    written: u64,
    restarts: usize,
}

fn open(file: &SimulatedFile, seed: u64) -> Catalog {
    file.forget_cached();
    let checksums = PageChecksums::compute(&file.open()).unwrap();
    let view = View::of(CatalogFile::open_on(file.open(), checksums, 1 << 20).unwrap()).unwrap();
    let catalog = Catalog::new(PathBuf::new(), view);
    catalog.raise_level(if seed.is_multiple_of(3) {
        FeatureLevel::INITIAL
    } else {
        FeatureLevel::HIGHEST
    });
    catalog
}

fn apply(rows: &mut Rows, entry: u64, commit: &Commit) -> bool {
    let revision = |key: &String| rows.get(key).map_or(0, |(revision, _)| *revision);
    let is_so = commit.expect.iter().all(|(key, expected)| revision(key) == *expected)
        && commit
            .expect_none
            .iter()
            .all(|(from, to)| from >= to || rows.range(from.clone()..to.clone()).next().is_none());
    if is_so {
        for (key, value) in &commit.rows {
            match value {
                Some(value) => rows.insert(key.clone(), (entry, value.clone())),
                None => rows.remove(key),
            };
        }
    }
    is_so
}

/// All that a scan of any limit has to find in the end.
fn found(rows: &Rows, scan: &Scan) -> Vec<Item> {
    let mut found = Vec::new();
    for (key, (revision, value)) in
        rows.iter().filter(|(key, _)| **key >= scan.from && **key < scan.to)
    {
        let prefix = scan.fold.as_ref().and_then(|fold| fold.prefix_of(key));
        let item = match prefix {
            Some(prefix) => Item::Prefix(prefix.to_owned()),
            None => {
                let lines = if scan.only_heads { 1 } else { 2 };
                let value = value.lines().take(lines).collect::<Vec<_>>().join("\n").into();
                Item::Row(key.as_str().into(), Row { revision: *revision, value })
            }
        };
        if found.last() != Some(&item) {
            found.push(item);
        }
    }
    found
}

impl Life {
    fn new(seed: u64) -> Self {
        let file = SimulatedFile::new(seed);
        Self {
            seed,
            random: SmallRng::seed_from_u64(seed),
            catalog: open(&file, seed),
            file,
            log: Vec::new(),
            rows: Rows::new(),
            changed: 0,
            written: 0,
            restarts: 0,
        }
    }

    fn key(&mut self) -> String {
        let len = self.random.random_range(1..5);
        (0..len).map(|_| ['a', 'b', '/'][self.random.random_range(0..3)]).collect()
    }

    fn commit(&mut self) -> Commit {
        let mut commit = Commit::default();
        for _ in 0..self.random.random_range(1..4) {
            let key = self.key();
            let revision = self.rows.get(&key).map_or(0, |(revision, _)| *revision);
            let is_mistaken = self.random.random_ratio(1, 8);
            commit.expect.push((key.clone(), revision + u64::from(is_mistaken)));
            let value = ["1", "2", "1\n2", "2\n1"][self.random.random_range(0..4)];
            commit.rows.push((key, self.random.random_ratio(2, 3).then(|| value.into())));
        }
        if self.random.random_ratio(1, 8) {
            commit.expect_none.push((self.key(), self.key()));
        }
        commit
    }

    fn append(&mut self) {
        let commits: Vec<Commit> =
            (0..self.random.random_range(1..4)).map(|_| self.commit()).collect();
        self.log.push(commits.clone());
        let entry = self.log.len() as u64;
        let made: Vec<bool> =
            commits.iter().map(|commit| apply(&mut self.rows, entry, commit)).collect();
        if made.contains(&true) {
            self.changed = entry;
        }
        assert_eq!(self.catalog.apply(entry, &commits).unwrap(), made, "seed {}", self.seed);
    }

    fn read(&mut self) {
        let key = self.key();
        let row = self
            .catalog
            .rows(std::slice::from_ref(&key))
            .unwrap()
            .remove(0)
            .map(|row| (row.revision, row.value));
        assert_eq!(row.as_ref(), self.rows.get(&key), "seed {}", self.seed);
        let from = self.key();
        let limit = self.random.random_range(1..6);
        let fold = Fold { behind: self.random.random_range(0..3), delimiter: "/".to_owned() };
        let fold = self.random.random_bool(0.5).then_some(fold);
        let mut scan = Scan {
            from,
            to: END.to_owned(),
            limit,
            fold,
            only_heads: self.random.random_bool(0.5),
        };
        let whole = found(&self.rows, &scan);
        let mut items = Vec::new();
        loop {
            let page = self.catalog.scan(&scan).unwrap();
            assert!(page.items.len() <= limit);
            items.extend(page.items);
            let Some(next) = page.next else { break };
            scan.from = next;
        }
        assert_eq!(items, whole, "seed {}", self.seed);
    }

    fn write(&mut self) {
        if self.random.random_ratio(1, 4) {
            let operation = [Operation::Write, Operation::Sync][self.random.random_range(0..2)];
            self.file.fail(operation, self.random.random_range(0..6));
        } else if self.random.random_ratio(1, 3) {
            self.file.cut_after(self.random.random_range(0..12));
        }
        match self.catalog.flush() {
            Ok(_) => self.written = self.changed,
            Err(_) => self.restart(),
        }
        self.file.disarm();
    }

    /// The process ends, or power; what the file lacks is in the log.
    fn restart(&mut self) {
        if self.random.random_bool(0.5) {
            self.file.power_cut();
        } else {
            self.file.kill();
        }
        self.catalog = open(&self.file, self.seed);
        let applied = self.catalog.applied();
        assert!((self.written..=self.changed).contains(&applied), "seed {}: {applied}", self.seed);
        // Raft may begin earlier.
        let first = self.random.random_range(0..=applied);
        for (entry, commits) in (1..).zip(&self.log).skip(first as usize) {
            self.catalog.apply(entry, commits).unwrap();
        }
        self.catalog.0.state.read().view.for_each(|_, _| Ok(())).unwrap();
        self.restarts += 1;
    }
}

#[test]
fn a_catalog_agrees_with_a_map_whatever_happens_to_its_file() {
    assert!(live(SEEDS) > 0);
}

#[test]
#[ignore = "exhaustive"]
fn exhaustive_a_catalog_agrees_with_a_map() {
    let restarts = live(EXHAUSTIVE_SEEDS);
    assert!(restarts > 1_000, "{restarts}");
}

/// Runs the first `seeds` lives, and returns their number of restarts.
fn live(seeds: u64) -> usize {
    let mut restarts = 0;
    for seed in 0..seeds {
        let mut life = Life::new(seed);
        for _ in 0..STEPS {
            match life.random.random_range(0..100) {
                0..50 => life.append(),
                50..92 => life.read(),
                92..98 => life.write(),
                _ => life.restart(),
            }
        }
        restarts += life.restarts;
    }
    restarts
}

#[tokio::test]
async fn a_transferred_catalog_has_all_rows_and_accepts_later_commits() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let [from, to] = dirs.each_ref().map(|dir| Catalog::open(dir.path(), 0..=0).unwrap());
    let put = |key: String, value: &str| Commit {
        rows: vec![(key, Some(value.into()))],
        ..Commit::default()
    };
    let rows: Vec<Commit> = (0..20_000).map(|n| put(format!("{n:05}"), "a \"value\"\n")).collect();
    from.apply(7, &rows).unwrap();
    to.apply(3, &[put("of old".to_owned(), "gone")]).unwrap();
    from.flush().unwrap();
    to.receive(from.send(None).await.unwrap(), 7).await.unwrap();
    assert_eq!(to.applied(), 7);
    let all = Scan { from: String::new(), to: "z".to_owned(), limit: 30_000, ..Scan::default() };
    assert!(to.scan(&all).unwrap() == from.scan(&all).unwrap());
    to.apply(8, &[put("later".to_owned(), "x")]).unwrap();
    // One that is behind changes nothing.
    to.receive(from.send(None).await.unwrap(), 7).await.unwrap_err();
    assert!(to.rows(&["later".to_owned()]).unwrap()[0].is_some());
}
