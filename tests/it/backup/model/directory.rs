//! The backup directory of a history, and a model of its generations.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::Read,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_backup::directory::{At, Generation, Listing};
use rand::{rngs::StdRng, seq::IteratorRandom};
use tempfile::TempDir;

use super::store::Contents;
use crate::{
    backup::{
        commands::{assert_intact, succeeds},
        serving::Served,
    },
    harness::Server,
    s3_client::Caller,
};

/// All that a reader can see of a generation.
#[derive(PartialEq, Eq)]
pub(super) struct Bytes {
    volumes: Vec<Vec<u8>>,
    rows: Vec<(String, Arc<str>)>,
}

/// Each generation by number: what the cluster stored, and what the generation held when it was
/// published.
pub(super) type Generations = BTreeMap<u64, (Contents, Arc<Bytes>)>;

pub(super) struct Directory {
    /// The backup's parent directory, so that a history can replace the backup.
    parent: TempDir,
    generations: Generations,
    pub(super) keep_last: usize,
}

fn read(dir: &Path, number: u64) -> Bytes {
    let generation = Generation::open(dir, Some(At::Number(number))).unwrap();
    let volumes = generation.manifest.volumes.iter();
    let files = volumes.flat_map(|volume| generation.volume_files(volume).unwrap());
    let volumes = files.map(|file| {
        let mut bytes = Vec::new();
        file.reader(0).read_to_end(&mut bytes).unwrap();
        bytes
    });
    let rows = generation.catalog().unwrap().unwrap().rows_from("").unwrap();
    Bytes { volumes: volumes.collect(), rows: rows.map(Result::unwrap).collect() }
}

/// Every generation that a directory lists.
pub(super) fn read_all(dir: &Path) -> BTreeMap<u64, Bytes> {
    let listed = Listing::read(dir).unwrap().generations;
    listed.iter().map(|it| (it.info.number, read(dir, it.info.number))).collect()
}

pub(super) fn have_bytes(expected: &Generations, found: &BTreeMap<u64, Bytes>) -> bool {
    expected.iter().map(|(number, (_, bytes))| (number, &**bytes)).eq(found)
}

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

impl Directory {
    pub(super) fn new() -> Self {
        Self { parent: tempfile::tempdir().unwrap(), generations: Generations::new(), keep_last: 0 }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.parent.path().join("backup")
    }

    pub(super) fn is_empty(&self) -> bool {
        self.generations.is_empty()
    }

    pub(super) fn has(&self, number: u64) -> bool {
        self.generations.contains_key(&number)
    }

    pub(super) fn latest(&self) -> u64 {
        self.generations.keys().next_back().copied().unwrap_or(0)
    }

    pub(super) fn older(&self) -> Vec<u64> {
        self.generations.range(..self.latest()).map(|(number, _)| *number).collect()
    }

    pub(super) fn generations(&self) -> Generations {
        self.generations.clone()
    }

    /// Records a complete run, and expires the generations beyond the retention.
    pub(super) fn add_complete(&mut self, contents: Contents) {
        let number = self.latest() + 1;
        self.generations.insert(number, (contents, Arc::new(read(&self.path(), number))));
        while self.generations.len() > self.keep_last {
            self.generations.pop_first();
        }
    }

    pub(super) fn forget(&mut self, number: u64) {
        self.generations.remove(&number);
    }

    pub(super) fn replace(&mut self, backup: TempDir, generations: Generations) {
        fs::remove_dir_all(self.path()).unwrap();
        fs::rename(backup.keep(), self.path()).unwrap();
        self.generations = generations;
    }

    #[track_caller]
    pub(super) fn assert_as_expected(&self) {
        let found = read_all(&self.path());
        assert!(found.keys().eq(self.generations.keys()), "{:?}", found.keys());
        assert!(have_bytes(&self.generations, &found), "a generation has changed");
    }

    /// Asserts that every byte of every file belongs to a generation.
    #[track_caller]
    pub(super) fn assert_nothing_is_left_over(&self) {
        let dir = self.path();
        let mut lengths = BTreeMap::new();
        for number in self.generations.keys() {
            let generation = Generation::open(&dir, Some(At::Number(*number))).unwrap();
            let catalog = generation.catalog().unwrap().unwrap();
            let volumes = generation.manifest.volumes.iter();
            let files = volumes.flat_map(|volume| generation.volume_files(volume).unwrap());
            for file in files.chain(catalog.files().iter().cloned()) {
                lengths.insert(file.path().to_owned(), file.entry().bytes);
            }
        }
        let manifests = self.older().into_iter().map(|it| format!("backup.generations/{it}.json"));
        let mut others: BTreeSet<PathBuf> = manifests.map(|name| dir.join(name)).collect();
        others.extend(
            ["backup.json", "backup.copy.json", "backup.lock", "master"].map(|name| dir.join(name)),
        );
        for path in files_below(&dir) {
            let is_index = path.parent() == Some(&dir)
                && path.file_name().unwrap().to_str().unwrap().starts_with("references.");
            if !is_index && !others.contains(&path) {
                let length = path.metadata().unwrap().len();
                assert_eq!(lengths.get(&path), Some(&length), "{}", path.display());
            }
        }
    }

    pub(super) fn assert_one_is_served(&self, random: &mut StdRng) {
        let (number, (contents, _)) = self.generations.iter().choose(random).unwrap();
        contents.assert_served_by(&Served::start(&self.path(), Some(*number)));
    }

    pub(super) fn assert_all_are_served_and_restored(&self, root: &Caller) {
        assert_intact(&self.path());
        for (number, (contents, _)) in &self.generations {
            contents.assert_served_by(&Served::start(&self.path(), Some(*number)));
            let server = Server::builder().start();
            let words = format!("backup restore-cluster --replication=000 --at={number}");
            succeeds(&server, &words, &self.path());
            contents.assert_restored_in(&server, root);
        }
    }
}
