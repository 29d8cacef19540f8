//! All rows: those of the file, and in memory those that changed since.
//!
//! Whoever reads looks at memory first. What is written goes from memory only when the file has it, so
//! nobody misses a row on its way. A commit is decided on when its entry of the log is applied, from
//! rows that are the same on every master then, and again after a restart.

use std::{
    collections::BTreeMap,
    io,
    ops::Bound,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use dulse_shared::wire::{Commit, Item, Page, Row, Scan, behind_all};
use parking_lot::{Mutex, RwLock};

use super::{
    file::{self, CatalogFile, failed},
    merge::Merge,
};

/// The file's name in the master's directory.
pub(crate) const CATALOG_FILE: &str = "catalog.redb";
/// Bytes that changed before they are written.
const DUE_BYTES: usize = 16 << 20;
/// With more of them than this, nothing else changes before they are written.
const MAX_CHANGED_BYTES: usize = 64 << 20;
/// What a row takes in memory beside its text.
const ROW_BYTES: usize = 128;
/// Changed rows that are copied at a time, under a lock that keeps others from changing any.
const WINDOW: usize = if cfg!(test) { 5 } else { 128 };

/// The rows of one master. Clones are the same ones.
#[derive(Clone, Debug)]
pub(crate) struct Catalog(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    path: PathBuf,
    /// Made with the first row.
    file: OnceLock<CatalogFile>,
    changed: RwLock<Changed>,
    /// Held while an entry of the log is applied: the file gets all of it or nothing.
    applying: RwLock<()>,
    /// Held while the file is written; whether that failed once.
    writing: Mutex<bool>,
}

#[derive(Debug, Default)]
struct Changed {
    rows: BTreeMap<Arc<str>, Change>,
    bytes: usize,
    /// The last entry of the log that changed rows.
    applied: u64,
}

/// What became of a row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Change {
    /// The entry of the log that changed it.
    pub(super) revision: u64,
    /// None if it went.
    pub(super) value: Option<Arc<str>>,
}

impl Catalog {
    /// Opens the file in `dir`, if there is one.
    pub(crate) fn open(dir: &Path) -> io::Result<Self> {
        let path = dir.join(CATALOG_FILE);
        let file = if path.exists() { Some(CatalogFile::open(&path)?) } else { None };
        Self::new(path, file)
    }

    pub(super) fn new(path: PathBuf, file: Option<CatalogFile>) -> io::Result<Self> {
        let applied = file.as_ref().map_or(Ok(0), CatalogFile::applied)?;
        let changed = RwLock::new(Changed { applied, ..Changed::default() });
        let file = file.map_or_else(OnceLock::new, OnceLock::from);
        let (applying, writing) = (RwLock::default(), Mutex::default());
        Ok(Self(Arc::new(Inner { path, file, changed, applying, writing })))
    }

    /// The last entry of the log that changed rows here.
    pub(crate) fn applied(&self) -> u64 {
        self.0.changed.read().applied
    }

    /// Rows of one state.
    pub(crate) fn rows(&self, keys: &[String]) -> io::Result<Vec<Option<Row>>> {
        let _whole = self.0.applying.read();
        keys.iter().map(|key| self.row(key)).collect()
    }

    /// A scan between two log entries.
    pub(crate) fn scan_applied(&self, scan: &Scan) -> io::Result<Page> {
        let _whole = self.0.applying.read();
        self.scan(scan)
    }

    /// One row.
    pub(crate) fn row(&self, key: &str) -> io::Result<Option<Row>> {
        if let Some(Change { revision, value }) = self.0.changed.read().rows.get(key) {
            let row = |value: &Arc<str>| Row { revision: *revision, value: value.clone() };
            return Ok(value.as_ref().map(row));
        }
        let Some(rows) = self.written()? else { return Ok(None) };
        let row = rows.get(key).map_err(failed)?;
        Ok(row.map(|row| file::row(row.value())))
    }

    /// Rows from one key on, in order.
    pub(crate) fn scan(&self, scan: &Scan) -> io::Result<Page> {
        let (mut items, mut next) = (Vec::new(), Some(scan.from.clone()));
        while items.len() < scan.limit
            && let Some(from) = next
        {
            next = self.scan_on(&from, scan, &mut items)?;
        }
        Ok(Page { items, next, ..Page::default() })
    }

    /// Adds rows until there are enough or those of memory that were copied end; where to go on.
    fn scan_on(
        &self,
        from: &str,
        scan: &Scan,
        items: &mut Vec<Item>,
    ) -> io::Result<Option<String>> {
        let (changed, end) = self.0.changed.read().window(from, &scan.to);
        // Looked at afterwards: what goes from memory meanwhile is there.
        let written = self.written()?;
        let to = end.as_deref().unwrap_or(&scan.to);
        let rows_from =
            |from: &str| Merge::new(&changed, written.as_ref(), (from, to), scan.only_heads);
        let (mut rows, mut next) = (rows_from(from)?, None);
        while items.len() < scan.limit {
            let Some((key, row)) = rows.next()? else {
                // All with the last prefix were told.
                return Ok(end.map(|end| end.max(next.unwrap_or_default())));
            };
            let prefix = scan.fold.as_ref().and_then(|fold| fold.prefix_of(&key));
            let Some(prefix) = prefix.map(str::to_owned) else {
                next = Some(format!("{key}\0"));
                items.push(Item::Row(key, row));
                continue;
            };
            next = behind_all(&prefix);
            items.push(Item::Prefix(prefix));
            let Some(behind) = &next else { return Ok(None) };
            rows = rows_from(behind)?;
        }
        Ok(next)
    }

    /// Applies an entry of the log; for each commit whether it was made.
    pub(crate) fn apply(&self, entry: u64, commits: &[Commit]) -> io::Result<Vec<bool>> {
        let _whole = self.0.applying.write();
        if entry <= self.applied() {
            // The file had it when it was opened, and nobody waits for an answer any more.
            return Ok(vec![false; commits.len()]);
        }
        let mut made = Vec::with_capacity(commits.len());
        for commit in commits {
            let is_made = self.holds(commit)?;
            if is_made {
                self.0.changed.write().make(entry, commit);
            }
            made.push(is_made);
        }
        if made.contains(&true) {
            self.0.changed.write().applied = entry;
        }
        Ok(made)
    }

    /// Whether what a commit rests on is so.
    fn holds(&self, commit: &Commit) -> io::Result<bool> {
        for (key, revision) in &commit.expect {
            if self.row(key)?.map_or(0, |row| row.revision) != *revision {
                return Ok(false);
            }
        }
        for (from, to) in &commit.expect_none {
            let mut scan = Scan { from: from.clone(), to: to.clone(), limit: 1, ..Scan::default() };
            loop {
                let page = self.scan(&scan)?;
                match page.next {
                    _ if !page.items.is_empty() => return Ok(false),
                    Some(next) => scan.from = next,
                    None => break,
                }
            }
        }
        Ok(true)
    }

    /// Whether what changed should be written now.
    pub(crate) fn is_due(&self) -> bool {
        self.0.changed.read().bytes > DUE_BYTES
    }

    /// Whether so much is to be written that nothing more should change before it is.
    pub(crate) fn is_crowded(&self) -> bool {
        self.0.changed.read().bytes > MAX_CHANGED_BYTES
    }

    /// Writes what changed to the file. Blocks.
    pub(crate) fn write(&self) -> io::Result<()> {
        let Inner { changed, applying, writing, .. } = &*self.0;
        let mut has_failed = writing.lock();
        if *has_failed {
            return Err(io::Error::other("an earlier write failed"));
        }
        let (rows, applied) = {
            let _whole = applying.write();
            let changed = changed.read();
            let rows = changed.rows.iter().map(|(key, change)| Ok((key.clone(), change.clone())));
            (rows.collect::<Vec<_>>(), changed.applied)
        };
        if rows.is_empty() {
            return Ok(());
        }
        let written = self.file().and_then(|file| file.write(rows, applied, false));
        *has_failed = written.is_err();
        written?;
        changed.write().forget(applied);
        Ok(())
    }

    /// The file's rows, and how far they have the log.
    pub(super) fn whole(&self) -> io::Result<(u64, Option<file::Rows>)> {
        self.0.file.get().map_or(Ok((0, None)), CatalogFile::whole)
    }

    /// Takes the rows of another master, which has more of the log. Blocks.
    pub(super) fn replace(
        &self,
        applied: u64,
        rows: impl Iterator<Item = io::Result<(Arc<str>, Change)>>,
    ) -> io::Result<()> {
        let Inner { changed, applying, writing, .. } = &*self.0;
        let _writing = writing.lock();
        if applied > self.applied() {
            self.file()?.write(rows, applied, true)?;
            let _whole = applying.write();
            let mut changed = changed.write();
            changed.forget(applied);
            changed.applied = changed.applied.max(applied);
        }
        Ok(())
    }

    /// The file, which is made now if there is none. Only for who writes.
    fn file(&self) -> io::Result<&CatalogFile> {
        if let Some(file) = self.0.file.get() {
            return Ok(file);
        }
        let made = CatalogFile::open(&self.0.path)?;
        Ok(self.0.file.get_or_init(|| made))
    }

    fn written(&self) -> io::Result<Option<file::Rows>> {
        self.0.file.get().map_or(Ok(None), CatalogFile::rows)
    }
}

impl Changed {
    fn make(&mut self, revision: u64, commit: &Commit) {
        for (key, value) in &commit.rows {
            self.bytes += ROW_BYTES + key.len() + value.as_ref().map_or(0, |value| value.len());
            self.rows.insert(key.as_str().into(), Change { revision, value: value.clone() });
        }
    }

    /// The file has everything up to this entry of the log.
    fn forget(&mut self, entry: u64) {
        self.rows.retain(|_, change| change.revision > entry);
        let bytes = |(key, change): (&Arc<str>, &Change)| {
            ROW_BYTES + key.len() + change.value.as_ref().map_or(0, |value| value.len())
        };
        self.bytes = self.rows.iter().map(bytes).sum();
    }

    /// Changed rows in a range, and where it ends early if there are too many.
    fn window(&self, from: &str, to: &str) -> (Vec<(Arc<str>, Change)>, Option<String>) {
        if from >= to {
            return (Vec::new(), None);
        }
        let mut range = self.rows.range::<str, _>((Bound::Included(from), Bound::Excluded(to)));
        let rows = range.by_ref().take(WINDOW);
        let rows = rows.map(|(key, change)| (key.clone(), change.clone())).collect();
        (rows, range.next().map(|(key, _)| key.to_string()))
    }
}
