//! Quarantine: needles that no row references, which are kept because it may be the catalog that is
//! wrong.
//!
//! A needle leaves quarantine only through a commit of a rebuild or a purge that claims its row. A
//! row may be stale, so both first confirm that its needle is still unreferenced. Known garbage has
//! no quarantine row: see `retained`.

use std::collections::{HashMap, HashSet};

use dulse_catalog::Item;
use dulse_s3_store::{
    data::{needles::Needle, storage::Storage},
    error::{Error, Result},
    metadata::{
        clock::Time,
        codec::{self, Stored},
        gc::{
            batches::{self, Batch},
            garbage::Garbage,
        },
        keys::{self, Table},
        object::object_lock::{self, Governance},
        recovery::{outdated, restore},
        store::Store,
        walk::Walk,
    },
};
use dulse_shared::id::Fid;

use super::{
    references::{self, NEEDLES_PER_SCAN, PAGE_NEEDLES, Suspects, filter_map},
    retained,
};

pub(crate) type Quarantined = Stored<Needle>;

/// What to do about an unreferenced needle whose upload may still be in progress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum InProgress {
    Skip,
    /// Seal the needle's fid batch, which makes that upload fail.
    Fence,
}

fn key_of(needle: &Needle) -> String {
    keys::quarantine(needle.record.path(), needle.fid)
}

/// Adds to `suspects` the needles that may be permanently unreferenced and are not yet in
/// quarantine.
pub(crate) async fn add_suspects(
    storage: &Storage,
    suspects: &mut Suspects,
    needles: Vec<Needle>,
    in_progress: InProgress,
) -> Result<()> {
    let outside = async |needle: Needle| {
        let [found] = codec::lookup(storage.store.catalog(), [key_of(&needle)]).await?;
        Ok(found.row.is_none().then_some(needle))
    };
    let needles = filter_map(references::without_row(storage, needles).await?, outside).await?;
    if needles.is_empty() {
        return Ok(());
    }
    // `add` looks for the needles' rows again, because an upload may have committed before its
    // batch ended.
    suspects.add(storage, outside_uploads(storage, needles, in_progress).await?).await
}

/// Keeps only the needles that no upload in progress can still commit.
async fn outside_uploads(
    storage: &Storage,
    mut needles: Vec<Needle>,
    in_progress: InProgress,
) -> Result<Vec<Needle>> {
    let store = &storage.store;
    let mut batches = store.walk(Table::OpenBatches.prefix()).all::<Batch>().await?;
    if in_progress == InProgress::Skip {
        batches.extend(store.walk(Table::SealedBatches.prefix()).all().await?);
    }
    let is_in_batch = |needle: &mut Needle| batches.iter().any(|it| it.value.contains(needle.fid));
    let recent: Vec<Needle> = needles.extract_if(.., is_in_batch).collect();
    if in_progress == InProgress::Fence && !recent.is_empty() {
        // Do not fail uploads for needles that are merely garbage. That check scans the garbage
        // queue, but few pages have needles of open batches.
        let recent = references::unreferenced(storage, recent).await?;
        for Stored { value: batch, .. } in &batches {
            if recent.iter().any(|needle| batch.contains(needle.fid)) {
                batches::seal(store, batch).await?;
            }
        }
        needles.extend(recent);
    }
    Ok(needles)
}

/// Quarantines needles whose rows were removed without releasing them.
pub(crate) async fn add_detached(storage: &Storage, fids: Vec<Fid>) -> Result<()> {
    add(&storage.store, retained::readable(storage, fids).await?).await
}

/// Moves the retained parts of aborted uploads into quarantine, so that they are restored or purged
/// together with their manifests.
pub(crate) async fn add_aborted_parts(storage: &Storage) -> Result<()> {
    let mut entries = storage.store.walk(keys::retained_garbage());
    while let Some(entry) = entries.next::<Garbage>().await? {
        if entry.value.is_aborted_upload() {
            add_detached(storage, retained::dissolve(&storage.store, &entry).await?).await?;
        }
    }
    Ok(())
}

/// Quarantines unreferenced needles whose batches are no longer open.
pub(crate) async fn add(store: &Store, needles: Vec<Needle>) -> Result<()> {
    let add = async |needle: Needle| {
        let mut txn = store.begin();
        txn.require_absent(key_of(&needle));
        txn.writes.put(key_of(&needle), &needle)?;
        // A conflict means that the needle is already in quarantine.
        txn.commit().await.map(Some)
    };
    filter_map(needles, add).await.map(drop)
}

/// A scan over the quarantine rows whose needles are still unreferenced. It deletes the stale rows.
///
/// The scan looks ahead at many rows, so that they share one pass over the garbage queue. The
/// result stays valid while a row is unchanged, because any commit that references or releases its
/// needle claims the row.
pub(crate) struct UnreferencedRows<'a> {
    storage: &'a Storage,
    ahead: Walk<'a>,
    /// A second scan that trails `ahead`, over the rows that were already examined.
    behind: Option<Walk<'a>>,
    /// The revision of each examined row, by fid. A row that was written since is left to the next
    /// scan.
    examined: HashMap<Fid, u64>,
    unreferenced: HashSet<Fid>,
}

impl<'a> UnreferencedRows<'a> {
    pub(crate) fn new(storage: &'a Storage) -> Self {
        Self {
            storage,
            ahead: storage.store.walk(Table::Quarantine.prefix()),
            behind: None,
            examined: HashMap::new(),
            unreferenced: HashSet::new(),
        }
    }

    /// The next page of confirmed rows, or `None` at the end. All rows of an object are in the same
    /// page.
    pub(crate) async fn next_page(&mut self) -> Result<Option<Vec<Quarantined>>> {
        loop {
            if let Some(behind) = &mut self.behind
                && let Some(rows) = next_groups(behind).await?
            {
                return self.confirm(rows).await.map(Some);
            }
            self.behind = self.look_ahead().await?;
            if self.behind.is_none() {
                return Ok(None);
            }
        }
    }

    /// Examines the next batch of rows, and returns a scan over them. `None` if there are no more
    /// rows.
    async fn look_ahead(&mut self) -> Result<Option<Walk<'a>>> {
        let store = &self.storage.store;
        let mut suspects = HashSet::new();
        let mut first = None;
        let mut last = String::new();
        self.examined.clear();
        while self.examined.len() < NEEDLES_PER_SCAN
            && let Some(rows) = next_groups(&mut self.ahead).await?
        {
            let mut needles = Vec::new();
            for Stored { key, revision, value } in rows {
                first.get_or_insert_with(|| key.clone());
                last = key;
                self.examined.insert(value.fid, revision);
                needles.push(value);
            }
            let without_row = references::without_row(self.storage, needles).await?;
            suspects.extend(without_row.iter().map(|needle| needle.fid));
        }
        self.unreferenced = references::unqueued(store, suspects).await?;
        let rows = store.walk(Table::Quarantine.prefix()).ending_before(last + "\0");
        Ok(first.map(|first| rows.starting_at(first)))
    }

    async fn confirm(&self, mut rows: Vec<Quarantined>) -> Result<Vec<Quarantined>> {
        let storage = self.storage;
        storage.store.progress.maintenance_rows.inc_by(rows.len() as u64);
        rows.retain(|row| self.examined.get(&row.value.fid) == Some(&row.revision));
        let keep_or_delete = async |row: Quarantined| {
            let fid = row.value.fid;
            if self.unreferenced.contains(&fid) && references::exists(storage, fid).await? {
                return Ok(Some(row));
            }
            let mut txn = storage.store.begin();
            txn.claim(&row);
            txn.commit().await.map(|_| None)
        };
        filter_map(rows, keep_or_delete).await
    }
}

/// The next page of quarantine rows, extended so that no object's rows are split across pages.
async fn next_groups(walk: &mut Walk<'_>) -> Result<Option<Vec<Quarantined>>> {
    let mut rows = walk.take::<Needle>(PAGE_NEEDLES).await?;
    let Some(last) = rows.last().map(|row| row.key.clone()) else { return Ok(None) };
    while matches!(walk.peek().await?, Some(Item::Row(key, _)) if keys::is_same_quarantine_group(key, &last))
    {
        rows.extend(walk.next().await?);
    }
    Ok(Some(rows))
}

/// The result of a purge.
#[derive(Default, Debug)]
pub struct PurgeReport {
    /// The number of needles that were released to the garbage collector.
    pub released: u64,
    /// The number of needles that stay in quarantine because their upload had an object lock that
    /// still applies.
    pub locked: u64,
}

/// Releases the quarantined needles to the garbage collector.
pub(crate) async fn purge(storage: &Storage) -> Result<PurgeReport> {
    let store = &storage.store;
    restore::require_finished(&mut store.begin()).await?;
    if outdated::marker(store.catalog()).await?.is_some() {
        return Err(Error::InvalidRequest(outdated::MESSAGE));
    }
    let now = store.now().await?;
    let release = async |row: Quarantined| {
        let mut txn = store.begin();
        txn.claim(&row);
        Garbage::of_needles(vec![row.value.fid]).enqueue(&mut txn.writes, now.garbage_due_ms)?;
        Ok(txn.commit().await?.then_some(()))
    };
    let mut report = PurgeReport::default();
    let mut locks = Locks::new(now);
    add_aborted_parts(storage).await?;
    purge_retained(storage, &mut locks, &mut report).await?;
    let mut confirmed = UnreferencedRows::new(storage);
    while let Some(rows) = confirmed.next_page().await? {
        rows.iter().for_each(|row| locks.note(&row.value));
        let (locked, unlocked): (Vec<_>, _) =
            rows.into_iter().partition(|row| locks.covers(&row.value));
        report.locked += locked.len() as u64;
        report.released += filter_map(unlocked, release).await?.len() as u64;
    }
    Ok(report)
}

/// Releases the retained entries to the garbage collector, except those under object lock.
async fn purge_retained(
    storage: &Storage,
    locks: &mut Locks,
    report: &mut PurgeReport,
) -> Result<()> {
    let store = &storage.store;
    let describe = async |entry: Stored<Garbage>| {
        // This upload was aborted during the purge. Its lock may be in a manifest that has not been
        // read yet.
        if entry.value.is_aborted_upload() {
            return Ok(None);
        }
        let needles = retained::contents(storage, &entry.value).await?;
        Ok(Some((entry, needles)))
    };
    let release = async |(entry, needles): (Stored<Garbage>, Vec<Needle>)| {
        let mut txn = store.begin();
        txn.claim(&entry);
        entry.value.release(&mut txn.writes, store.now().await?.garbage_due_ms)?;
        Ok(txn.commit().await?.then_some(needles.len() as u64))
    };
    let mut entries = store.walk(keys::retained_garbage());
    while entries.peek().await?.is_some() {
        let page = filter_map(entries.take(retained::PAGE_ENTRIES).await?, describe).await?;
        store.progress.maintenance_rows.inc_by(page.len() as u64);
        page.iter().flat_map(|(_, needles)| needles).for_each(|needle| locks.note(needle));
        let (locked, unlocked): (Vec<_>, _) =
            page.into_iter().partition(|(_, needles)| needles.iter().any(|it| locks.covers(it)));
        report.locked += locked.iter().map(|(_, needles)| needles.len() as u64).sum::<u64>();
        report.released += filter_map(unlocked, release).await?.iter().sum::<u64>();
    }
    Ok(())
}

/// Tracks the object locks that quarantined uploads were created with. A part's lock is in the
/// record of its object's manifest.
struct Locks {
    now: Time,
    uploads: HashSet<String>,
}

impl Locks {
    fn new(now: Time) -> Self {
        Self { now, uploads: HashSet::new() }
    }

    /// Remembers the upload of a locked manifest. Call it for a manifest before `covers` is asked
    /// about its parts.
    fn note(&mut self, needle: &Needle) {
        if let Some(upload) = needle.record.object.upload.as_ref().filter(|_| self.covers(needle)) {
            self.uploads.insert(upload.id.clone());
        }
    }

    fn covers(&self, Needle { record, .. }: &Needle) -> bool {
        object_lock::check_deletable(&record.object.metadata, Governance::Enforce, self.now)
            .is_err()
            || record.part.as_ref().is_some_and(|(id, _)| self.uploads.contains(id))
    }
}
