//! The handle to one master's catalog: opening it, reading it, and applying log entries.
//!
//! A reader takes the unflushed rows and the file's view under one short lock, so it sees one
//! consistent state. Any operation that finds corruption marks the catalog as damaged, which fails
//! every later read.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use dulse_catalog::counter::is_counter;
use dulse_shared::{
    disk::{PinnedPath, parent},
    memory::Pool,
    wire::{Commit, FeatureLevel, Item, Page, Row, Scan, behind_all},
};
use futures_util::future::join_all;
use parking_lot::{Mutex, RwLock, RwLockUpgradableReadGuard};
use tokio::sync::{Notify, Semaphore};

use super::{
    corruption::{corrupt, is_corrupt},
    database::CatalogFile,
    merge::{MergedRows, UnflushedRows},
    persist::remove_staged,
    state::{Change, State, between},
    view::View,
};

/// The name of the catalog file in the master's directory.
pub(crate) const CATALOG_FILE: &str = "catalog.redb";
/// The maximum number of unflushed rows that a scan copies each time it takes the lock.
const WINDOW: usize = if cfg!(test) { 5 } else { 128 };
/// The maximum number of concurrent exports and transfers. Each pins one state of the file, whose
/// pages cannot be reused meanwhile.
const MAX_STREAMS: usize = 16;
/// The maximum number of threads that look up the keys of one log entry.
const MAX_LOOKUPS: usize = 32;

/// A handle to one master's embedded catalog. Clones share the same rows.
#[derive(Clone)]
pub struct Catalog(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub(super) path: PathBuf,
    /// The file's directory. `None` if the file is simulated.
    pub(super) dir: Option<PinnedPath>,
    pub(super) state: RwLock<State>,
    /// The lock that is held while the file is written or replaced. Take it before `state`.
    pub(super) writing: Mutex<()>,
    pub(super) streams: Arc<Semaphore>,
    damage_found: Notify,
}

impl Catalog {
    /// Opens the catalog file in `dir`. The catalog starts as damaged unless the file is readable
    /// and its last applied entry is in `expected`, the range from which the Raft log can continue.
    pub fn open(dir: &Path, expected: std::ops::RangeInclusive<u64>) -> io::Result<Self> {
        let path = dir.join(CATALOG_FILE);
        remove_staged(&path)?;
        let opened = if path.try_exists()? {
            CatalogFile::open_verified(&path).and_then(View::of)
        } else {
            Ok(View::default())
        };
        let checked = opened.and_then(|view| match view.header.applied {
            applied if expected.contains(&applied) => Ok(view),
            0 => Err(corrupt("the file is missing or empty")),
            applied if applied < *expected.start() => {
                Err(corrupt("the file is older than the Raft snapshot"))
            }
            _ => Err(corrupt("the file is newer than the Raft log")),
        });
        match checked {
            Err(error) if is_corrupt(&error) => {
                let mut view = View::default();
                view.header.applied = *expected.start();
                let catalog = Self::new(path, view);
                catalog.mark_damaged(&mut catalog.0.state.write(), error.to_string());
                Ok(catalog)
            }
            view => Ok(Self::new(path, view?)),
        }
    }

    pub(super) fn new(path: PathBuf, view: View) -> Self {
        let applied = view.header.applied;
        let format = view.header.format;
        Self(Arc::new(Inner {
            dir: PinnedPath::new(parent(&path)).ok(),
            path,
            state: RwLock::new(State { view, applied, format, ..State::default() }),
            writing: Mutex::default(),
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            damage_found: Notify::new(),
        }))
    }

    /// The index of the last log entry that changed rows in this catalog.
    pub fn applied(&self) -> u64 {
        self.0.state.read().applied
    }

    /// Why the catalog is out of service, if it is.
    pub fn damage(&self) -> Option<String> {
        self.0.state.read().damage.clone()
    }

    /// Resolves when the catalog is found to be damaged. Only one task may wait on this.
    pub(crate) async fn damage_found(&self) {
        self.0.damage_found.notified().await;
    }

    /// Allows the catalog to use the file formats of feature level `level`.
    pub(crate) fn raise_level(&self, level: FeatureLevel) {
        let mut state = self.0.state.write();
        state.format = state.format.max(level.into());
        state.may_store_checksums |= level >= FeatureLevel::STORED_PAGE_CHECKSUMS;
    }

    /// Whether a flush is due, because the unflushed rows fill over a quarter of their memory
    /// budget.
    pub(crate) fn is_due(&self) -> bool {
        self.0.state.read().changed_bytes as u64 > Pool::CatalogChanges.bytes() / 4
    }

    /// Whether commits have to wait for a flush, because the unflushed rows exceed their memory
    /// budget.
    pub fn must_flush(&self) -> bool {
        let state = self.0.state.read();
        state.changed_bytes as u64 > Pool::CatalogChanges.bytes() && state.damage.is_none()
    }

    /// Whether reads have lately waited for the disk. They then belong on the blocking pool, which
    /// otherwise costs more than the read.
    pub(crate) fn has_recent_misses(&self) -> bool {
        self.0.state.read().view.file.as_ref().is_some_and(|file| file.misses.are_recent())
    }

    /// Reads like `rows`, but leaves the runtime's thread free if the disk is likely to be read.
    pub async fn get(&self, keys: &[String]) -> io::Result<Vec<Option<Row>>> {
        if !self.has_recent_misses() {
            return self.rows(keys);
        }
        let keys = keys.to_vec();
        self.blocking(move |catalog| catalog.rows(&keys)).await
    }

    /// Reads the rows with these keys from one consistent state. An absent row is `None`.
    pub fn rows(&self, keys: &[String]) -> io::Result<Vec<Option<Row>>> {
        let copy = |state: &State| -> Vec<_> {
            keys.iter().map(|key| state.changed.get(key.as_str()).map(Change::row)).collect()
        };
        self.read(copy, |changed, view| {
            keys.iter()
                .zip(changed)
                .map(|(key, row)| row.map_or_else(|| view.row(key), Ok))
                .collect()
        })
    }

    /// Reads one page of a key range.
    pub fn scan(&self, scan: &Scan) -> io::Result<Page> {
        let mut items = Vec::new();
        let mut next = Some(scan.from.clone());
        while items.len() < scan.limit
            && let Some(from) = next
        {
            let copy = |state: &State| {
                let mut range = between(&state.changed, &from, &scan.to);
                let rows = range.by_ref().take(WINDOW);
                let rows: UnflushedRows =
                    rows.map(|(key, change)| (key.clone(), change.row())).collect();
                (rows, range.next().map(|(key, _)| key.to_string()))
            };
            next = self.read(copy, |(changed, end), view| {
                scan_window(scan, &from, end, &changed, view, &mut items)
            })?;
        }
        Ok(Page { items, next, ..Page::default() })
    }

    /// Applies a log entry atomically, and returns for each commit whether its conditions held. The
    /// list is empty if the catalog is damaged, which defers the entry, or already includes the
    /// entry.
    pub fn apply(&self, entry: u64, commits: &[Commit]) -> io::Result<Vec<bool>> {
        let state = self.0.state.upgradable_read();
        if entry <= state.applied {
            return Ok(Vec::new());
        }
        let decided = state
            .require_health()
            .and_then(|()| state.view.unless_damaged(state.decide(entry, commits)));
        let mut state = RwLockUpgradableReadGuard::upgrade(state);
        match decided {
            Ok((held, changes)) => {
                state.publish(entry, &held, changes);
                Ok(held)
            }
            Err(error) if is_corrupt(&error) => {
                self.mark_damaged(&mut state, error.to_string());
                state.backlog.push_back((entry, commits.to_vec()));
                Ok(Vec::new())
            }
            Err(error) => Err(error),
        }
    }

    /// Applies like `apply`, but leaves the runtime's thread free if the disk is likely to be read. The
    /// entry's keys are then first looked up concurrently, as the leader's clients have done.
    pub(crate) async fn apply_entry(
        &self,
        entry: u64,
        commits: &[Commit],
    ) -> io::Result<Vec<bool>> {
        if !self.has_recent_misses() {
            return self.apply(entry, commits);
        }
        let keys = Vec::from_iter(BTreeSet::from_iter(commits.iter().flat_map(keys_read_by)));
        if keys.len() > 1 {
            let look_up = |keys: &[&String]| {
                let keys = Vec::from_iter(keys.iter().map(|key| (*key).clone()));
                self.blocking(move |catalog| catalog.rows(&keys).map(drop))
            };
            // `apply` meets the same errors, and acts on them.
            join_all(keys.chunks(keys.len().div_ceil(MAX_LOOKUPS)).map(look_up)).await;
        }
        let commits = commits.to_vec();
        self.blocking(move |catalog| catalog.apply(entry, &commits)).await
    }

    /// Reads one consistent state of the catalog: calls `copy` under the lock, then `read` without
    /// it. Fails if the catalog is damaged, and marks it as damaged if `read` finds corruption.
    pub(super) fn read<C, T>(
        &self,
        copy: impl FnOnce(&State) -> C,
        read: impl FnOnce(C, &View) -> io::Result<T>,
    ) -> io::Result<T> {
        let state = self.0.state.read();
        state.require_health()?;
        let copied = copy(&state);
        let view = state.view.clone();
        let generation = state.generation;
        drop(state);
        view.unless_damaged(read(copied, &view)).inspect_err(|error| self.report(generation, error))
    }

    /// Takes the catalog out of service if `error` is corruption and `generation` is still the
    /// current file generation.
    pub(super) fn report(&self, generation: u64, error: &io::Error) {
        let mut state = self.0.state.write();
        if is_corrupt(error) && state.generation == generation {
            self.mark_damaged(&mut state, error.to_string());
        }
    }

    pub(super) fn mark_damaged(&self, state: &mut State, reason: String) {
        if state.damage.is_none() {
            tracing::error!(
                "{} is damaged: {reason}; it is repaired from another master if one is healthy, \
                 otherwise run `dulse s3 rebuild`",
                self.0.path.display()
            );
            state.damage = Some(reason);
            self.0.damage_found.notify_one();
        }
    }
}

/// The keys at which the decision about a commit reads the catalog.
fn keys_read_by(commit: &Commit) -> impl Iterator<Item = &String> {
    let expected = commit.expect.iter().map(|(key, _)| key);
    let ranges = commit.expect_none.iter().map(|(from, _)| from);
    let counters = commit.rows.iter().map(|(key, _)| key).filter(|key| is_counter(key));
    expected.chain(ranges).chain(counters)
}

/// Adds items to a page until it is full, or the window of unflushed changes ends at `end`. Returns
/// the key at which to continue, or `None` if the scan is complete.
fn scan_window(
    scan: &Scan,
    from: &str,
    end: Option<String>,
    changed: &UnflushedRows,
    view: &View,
    items: &mut Vec<Item>,
) -> io::Result<Option<String>> {
    let to = end.as_deref().unwrap_or(&scan.to);
    let mut rows = MergedRows::new(changed.clone(), view, from)?;
    let mut next = None;
    while items.len() < scan.limit {
        let Some((key, mut row)) = rows.next()?.filter(|(key, _)| &**key < to) else {
            // The last prefix may reach beyond the window.
            return Ok(end.map(|end| end.max(next.unwrap_or_default())));
        };
        let Some(prefix) = scan.fold.as_ref().and_then(|fold| fold.prefix_of(&key)) else {
            if scan.only_heads
                && let Some((head, _)) = row.value.split_once('\n')
            {
                row.value = head.into();
            }
            next = Some(format!("{key}\0"));
            items.push(Item::Row(key, row));
            continue;
        };
        next = behind_all(prefix);
        items.push(Item::Prefix(prefix.to_owned()));
        let Some(after) = &next else { return Ok(None) };
        rows = MergedRows::new(changed.clone(), view, after)?;
    }
    Ok(next)
}
