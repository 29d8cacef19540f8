//! Decides whether needles are unreferenced, while requests and the collector keep running.
//!
//! A needle's state only advances: referenced, queued as garbage, deleted. The checks follow that
//! order, so a needle that advances in the meantime is still seen. The result is final only for a
//! needle whose fid batch is no longer open.
//!
//! The garbage queue has no index by fid, so each scan of it checks many needles at once.

use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    mem,
};

use dulse_s3_store::{
    data::{needles::Needle, storage::Storage},
    error::Result,
    metadata::{
        codec,
        gc::garbage::{self, Garbage},
        keys::{self, ObjectPath},
        object::objects,
        rows::{Object, Part, Piece},
        store::Store,
    },
};
use dulse_shared::id::Fid;
use futures_util::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

pub(crate) const CONCURRENT_LOOKUPS: usize = 32;

/// The maximum number of needles that share one scan of the garbage queue. Each takes a few dozen
/// bytes while it waits.
pub(crate) const NEEDLES_PER_SCAN: usize = 1_000_000;
/// The number of needles in one page, which are held in memory with their records.
pub(crate) const PAGE_NEEDLES: usize = 1_000;

/// Keeps the needles that still exist and that no row references. For more than a few pages, use
/// [`Suspects`].
pub(crate) async fn unreferenced(storage: &Storage, needles: Vec<Needle>) -> Result<Vec<Needle>> {
    let mut suspects = without_row(storage, needles).await?;
    let unqueued = unqueued(&storage.store, suspects.iter().map(|it| it.fid).collect()).await?;
    suspects.retain(|needle| unqueued.contains(&needle.fid));
    let existing = async |needle: Needle| Ok(exists(storage, needle.fid).await?.then_some(needle));
    filter_map(suspects, existing).await
}

/// Keeps the needles that no object or part references. The first of the three checks for an
/// orphan.
pub(crate) async fn without_row(storage: &Storage, needles: Vec<Needle>) -> Result<Vec<Needle>> {
    let mut scans = BTreeMap::new();
    for Needle { record, .. } in &needles {
        scans.entry((record.bucket.clone(), record.key.clone())).or_insert_with(KeyScan::default);
    }
    let check = async |needle: Needle| {
        let scan = &scans[&(needle.record.bucket.clone(), needle.record.key.clone())];
        Ok((!is_referenced(storage, scan, &needle).await?).then_some(needle))
    };
    filter_map(needles, check).await
}

/// Keeps the fids that no garbage entry names. The second of the three checks for an orphan.
pub(crate) async fn unqueued(store: &Store, mut fids: HashSet<Fid>) -> Result<HashSet<Fid>> {
    if !fids.is_empty() {
        let remove =
            |garbage: &Garbage| garbage.needles.iter().for_each(|fid| _ = fids.remove(fid));
        garbage::for_each(store, remove).await?;
    }
    Ok(fids)
}

/// Whether a needle exists, even if it is corrupt. The last of the three checks for an orphan.
pub(crate) async fn exists(storage: &Storage, fid: Fid) -> Result<bool> {
    match storage.needles.describe(fid).await {
        Err(error) if error.is_corruption() => Ok(true),
        found => Ok(found?.is_some()),
    }
}

/// Finds the [`unreferenced`] needles among many pages, with one scan of the garbage queue.
#[derive(Default)]
pub(crate) struct Suspects {
    without_row: Vec<Suspect>,
    unqueued: VecDeque<Suspect>,
}

struct Suspect {
    fid: Fid,
    /// The needle with its record, kept only if the needle is corrupt and so cannot be read again
    /// later.
    unreadable: Option<Box<Needle>>,
}

impl Suspects {
    pub(crate) async fn add(&mut self, storage: &Storage, needles: Vec<Needle>) -> Result<()> {
        let suspect = async |needle: Needle| {
            let fid = needle.fid;
            match storage.needles.describe(fid).await {
                Err(error) if error.is_corruption() => {
                    Ok(Some(Suspect { fid, unreadable: Some(Box::new(needle)) }))
                }
                found => Ok(found?.map(|_| Suspect { fid, unreadable: None })),
            }
        };
        self.without_row.extend(filter_map(without_row(storage, needles).await?, suspect).await?);
        Ok(())
    }

    pub(crate) fn is_full(&self) -> bool {
        self.without_row.len() >= NEEDLES_PER_SCAN
    }

    /// Removes and returns the next page of unreferenced needles. `None` once all added needles are
    /// classified.
    pub(crate) async fn next_page(&mut self, storage: &Storage) -> Result<Option<Vec<Needle>>> {
        let fids = self.without_row.iter().map(|suspect| suspect.fid).collect();
        let unqueued = unqueued(&storage.store, fids).await?;
        let suspects = mem::take(&mut self.without_row).into_iter();
        self.unqueued.extend(suspects.filter(|suspect| unqueued.contains(&suspect.fid)));
        let page: Vec<_> = self.unqueued.drain(..self.unqueued.len().min(PAGE_NEEDLES)).collect();
        if page.is_empty() {
            return Ok(None);
        }
        let existing = async |suspect: Suspect| match storage.needles.describe(suspect.fid).await {
            Err(error) if error.is_corruption() => {
                suspect.unreadable.map(|needle| Some(*needle)).ok_or(error)
            }
            found => found,
        };
        filter_map(page, existing).await.map(Some)
    }
}

/// Maps items concurrently and in order, and keeps the results that are `Some`.
pub(crate) async fn filter_map<T, U, F>(items: Vec<T>, map: impl FnMut(T) -> F) -> Result<Vec<U>>
where
    F: Future<Output = Result<Option<U>>>,
{
    let mut results = stream::iter(items).map(map).buffered(CONCURRENT_LOOKUPS);
    let mut kept = Vec::new();
    while let Some(result) = results.try_next().await? {
        kept.extend(result);
    }
    Ok(kept)
}

/// What the versions of one key refer to. A needle that no version owns is known as such only after a
/// scan of all versions, so the needles of a page share one.
#[derive(Default)]
struct KeyScan(tokio::sync::Mutex<Option<References>>);

#[derive(Default)]
struct References {
    needles: HashSet<Fid>,
    /// The ids of the multipart uploads that versions were made from.
    uploads: HashSet<String>,
}

impl KeyScan {
    /// Like [`objects::search`]. It finds nothing at once if an earlier search has seen every
    /// version, and `may_exist` is false for their references.
    async fn search(
        &self,
        store: &Store,
        (path, stamp): (ObjectPath<'_>, u64),
        may_exist: impl Fn(&References) -> bool,
        matches: impl Fn(&Object) -> bool + Sync,
    ) -> Result<Option<Object>> {
        let mut complete = self.0.lock().await;
        if complete.as_ref().is_some_and(|references| !may_exist(references)) {
            return Ok(None);
        }
        let seen = Mutex::new(References::default());
        let note_and_match = |object: &Object| {
            let mut seen = seen.lock();
            seen.needles.extend(object.needles());
            seen.uploads.extend(object.upload.as_ref().map(|upload| upload.id.clone()));
            matches(object)
        };
        let found = objects::search(store, path, stamp, &note_and_match).await?;
        if found.is_none() {
            *complete = Some(seen.into_inner());
        }
        Ok(found.map(|version| version.value))
    }
}

async fn is_referenced(storage: &Storage, scan: &KeyScan, needle: &Needle) -> Result<bool> {
    let Needle { fid, record, .. } = needle;
    let store = &storage.store;
    let is_in = |data: &[Piece]| data.iter().any(|piece| piece.fid == *fid);
    if let Some((upload_id, number)) = &record.part {
        let part = codec::get::<Part>(store.catalog(), keys::part(upload_id, *number)).await?;
        return Ok(part.is_some_and(|part| is_in(&part.value.data))
            || is_in_manifest(storage, scan, record.path(), upload_id, *fid).await?);
    }
    let is_owner = |object: &Object| object.needles().any(|own| own == *fid);
    let may_exist = |references: &References| references.needles.contains(fid);
    let owner = scan.search(store, (record.path(), record.object.stamp), may_exist, is_owner);
    Ok(owner.await?.is_some())
}

/// Whether a manifest of the upload's object lists this fid. An object is read through its
/// manifests, so it needs a part's needles even if the part's row was lost.
async fn is_in_manifest(
    storage: &Storage,
    scan: &KeyScan,
    path: ObjectPath<'_>,
    upload_id: &str,
    fid: Fid,
) -> Result<bool> {
    let may_exist = |references: &References| references.uploads.contains(upload_id);
    let is_owner = |object: &Object| object.is_from_upload(upload_id);
    let owner = scan.search(&storage.store, (path, 0), may_exist, is_owner).await?;
    for piece in owner.map(|owner| owner.data).unwrap_or_default() {
        let manifest = match storage.needles.manifest(piece.fid).await {
            // An outdated catalog has objects that were deleted and collected since.
            Err(_) if !exists(storage, piece.fid).await? => continue,
            manifest => manifest?,
        };
        if manifest.chunks.iter().flatten().any(|chunk| chunk.fid == fid) {
            return Ok(true);
        }
    }
    Ok(false)
}
