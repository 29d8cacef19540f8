//! Deleting many objects and versions for one request, with few commits and at most one anchor.
//!
//! Different keys are handled concurrently, and the deletions of one key in the order of the
//! request. Consecutive deletions of its versions share a commit. No deletion that needs the anchor
//! is reported as done unless it is still in effect after the anchor.

use std::collections::BTreeMap;

use futures_util::{StreamExt, stream};

use super::{
    history::{Preconditions, StoredVersion},
    object_lock::{self, Governance},
    objects::{self, Deleter, Staged},
};
use crate::{
    error::{Error, Result},
    metadata::{
        clock::Time,
        codec::Lookup,
        keys::{self, ObjectPath},
        rows::{Bucket, NULL_VERSION, Object},
        store::Store,
        transaction::Transaction,
    },
};

const CONCURRENT_KEYS: usize = 64;

/// One entry of a bulk deletion.
pub struct Deletion<'a> {
    pub key: &'a str,
    /// The version to delete permanently. Without it, the current version is deleted as by
    /// [`objects::delete`].
    pub version_id: Option<&'a str>,
    pub preconditions: Preconditions,
}

/// The result of one deletion: the id of the delete marker that it added or removed, if any.
pub type Outcome = Result<Option<String>>;

/// A deletion and its position in the request.
type Entry<'a> = (usize, &'a Deletion<'a>);

/// The result of the deletions of one key that shared a commit.
struct Batch<'a> {
    path: ObjectPath<'a>,
    /// Each deletion's position in the request, and its outcome.
    outcomes: Vec<(usize, Outcome)>,
    /// What the anchor must cover, or `None` if these deletions need no anchor.
    to_anchor: Option<Absent>,
}

/// The versions of a key that deletions have removed, or have found to be absent.
struct Absent {
    ids: Vec<String>,
    /// The stamp of the null version, if it was removed. Its id cannot tell it from a later one.
    null_stamp: Option<u64>,
}

impl<'a> Batch<'a> {
    fn new(path: ObjectPath<'a>, outcomes: Vec<(usize, Outcome)>) -> Self {
        Self { path, outcomes, to_anchor: None }
    }
}

/// Applies deletions to a bucket, and returns their outcomes in the same order. Deleting something
/// that does not exist succeeds.
pub async fn delete_all(
    store: &Store,
    bucket: &str,
    deletions: &[Deletion<'_>],
    governance: Governance,
) -> Vec<Outcome> {
    let mut by_key: BTreeMap<&str, Vec<Entry<'_>>> = BTreeMap::new();
    for (position, deletion) in deletions.iter().enumerate() {
        by_key.entry(deletion.key).or_default().push((position, deletion));
    }
    let mut by_key: Vec<_> = by_key.into_iter().collect();
    by_key.sort_by_key(|(_, entries)| entries.first().map(|(position, _)| *position));
    let mut jobs = Vec::new();
    for (key, entries) in &by_key {
        jobs.push(Key { store, path: ObjectPath { bucket, key }, governance }.delete(entries));
    }
    let mut batches = stream::iter(jobs).buffer_unordered(CONCURRENT_KEYS).concat().await;
    anchor(store, &mut batches).await;
    let mut outcomes: Vec<_> = batches.into_iter().flat_map(|batch| batch.outcomes).collect();
    outcomes.sort_by_key(|(position, _)| *position);
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

/// One object key, on which a request's deletions act.
#[derive(Clone, Copy)]
struct Key<'a> {
    store: &'a Store,
    path: ObjectPath<'a>,
    governance: Governance,
}

impl<'a> Key<'a> {
    async fn delete(self, mut entries: &[Entry<'_>]) -> Vec<Batch<'a>> {
        let mut batches = Vec::new();
        let mut limit = objects::removals_per_commit(self.path);
        while !entries.is_empty() {
            let versions = entries.iter().take(limit).take_while(|it| it.1.version_id.is_some());
            let count = versions.count();
            let (next, rest) = entries.split_at(count.max(1));
            // Boxed, so that the thousand waiting futures stay small.
            let result = match next {
                [entry] if count == 0 => Box::pin(self.delete_current(*entry)).await.map(Some),
                _ => Box::pin(self.remove_versions(next)).await,
            };
            match result {
                Ok(Some(batch)) => batches.push(batch),
                Ok(None) => {
                    limit = count / 2;
                    continue;
                }
                Err(error) => {
                    let failed = next.iter().map(|(position, _)| (*position, Err(error.clone())));
                    batches.push(Batch::new(self.path, failed.collect()));
                }
            }
            entries = rest;
        }
        batches
    }

    async fn delete_current(self, (position, deletion): Entry<'_>) -> Result<Batch<'a>> {
        let marker = objects::delete(self.store, self.path, &deletion.preconditions).await?;
        Ok(Batch::new(self.path, vec![(position, Ok(marker.map(|marker| marker.version())))]))
    }

    /// Deletes versions permanently, in one commit. Returns `None`, and deletes nothing, if they
    /// are too many for that.
    async fn remove_versions(self, entries: &[Entry<'_>]) -> Result<Option<Batch<'a>>> {
        let store = self.store;
        let mut txn = store.begin();
        let mut turn = None;
        loop {
            let (bucket, found) = self.look_up(&mut txn, entries).await?;
            let now = store.now().await?;
            let mut removed = Vec::new();
            let mut outcomes = Vec::new();
            for ((position, deletion), version) in entries.iter().zip(&found) {
                let outcome = match version {
                    Ok(Some(version)) => self.admit(deletion, version, &mut removed, now),
                    Ok(None) => Ok(None),
                    Err(error) => Err(error.clone()),
                };
                outcomes.push((*position, outcome));
            }
            let staged = objects::stage_removals(store, &mut txn, &removed, Deleter::Client, now);
            if staged.await? == Staged::TooMany {
                return Ok(None);
            }
            if removed.is_empty() || txn.commit().await? {
                let to_anchor = objects::removal_needs_anchor(&bucket)
                    .then(|| Absent::after(entries, &outcomes, &removed));
                return Ok(Some(Batch { path: self.path, outcomes, to_anchor }));
            }
            store.turns.wait(self.path, &mut turn).await;
        }
    }

    /// Adds a version to `removed`, unless a precondition or object lock forbids its deletion. A
    /// version that is there already counts as absent.
    fn admit<'v>(
        self,
        deletion: &Deletion<'_>,
        version: &'v StoredVersion,
        removed: &mut Vec<&'v StoredVersion>,
        now: Time,
    ) -> Outcome {
        let id = version.value.version();
        if removed.iter().any(|earlier| earlier.value.version() == id) {
            return Ok(None);
        }
        deletion.preconditions.check(Some(version), &self.store.keyring)?;
        object_lock::check_deletable(&version.value.metadata, self.governance, now)?;
        removed.push(version);
        Ok(version.value.is_marker.then_some(id))
    }

    /// Reads the bucket, and the version that each entry names. The commit becomes conditional on
    /// the bucket's row, which decides whether it needs the anchor.
    async fn look_up(
        self,
        txn: &mut Transaction<'_>,
        entries: &[Entry<'_>],
    ) -> Result<(Bucket, Vec<Result<Option<StoredVersion>>>)> {
        let Self { store, path, .. } = self;
        path.validate()?;
        let ids: Vec<&str> = entries.iter().filter_map(|(_, entry)| entry.version_id).collect();
        let valid = ids.iter().filter(|id| objects::check_version_id(id).is_ok());
        let row_keys = valid.map(|id| keys::versions(path) + id);
        let row_keys = row_keys.chain([keys::bucket(path.bucket), keys::object(path)]).collect();
        let rows = read_rows(store, row_keys).await?;
        let [noncurrent @ .., bucket, current] = &rows[..] else {
            return Err(Error::internal("the catalog returned too few rows"));
        };
        txn.require_unchanged(bucket);
        let bucket = bucket.decode::<Bucket>()?.ok_or(Error::NoSuchBucket)?.value;
        let current = current.decode::<Object>()?;
        let is_null_current = current.as_ref().is_some_and(|it| !it.value.is_versioned);
        // A noncurrent null version has its stamp in its row key, so only a search finds it.
        let mut null = Ok(None);
        if ids.contains(&NULL_VERSION) && !is_null_current && bucket.versioning.is_some() {
            null = objects::find_version(store, path, NULL_VERSION).await;
        }
        let find = |id: &str| -> Result<Option<StoredVersion>> {
            objects::check_version_id(id)?;
            let has_id = |version: &StoredVersion| version.value.version() == id;
            if current.as_ref().is_some_and(has_id) {
                return Ok(current.clone());
            }
            if id == NULL_VERSION {
                return null.clone();
            }
            let row_key = keys::versions(path) + id;
            let row = noncurrent.iter().find(|row| row.key == row_key);
            Ok(row.map(Lookup::decode::<Object>).transpose()?.flatten().filter(has_id))
        };
        Ok((bucket, ids.into_iter().map(find).collect()))
    }
}

/// Reads rows from one consistent state of the catalog.
async fn read_rows(store: &Store, keys: Vec<String>) -> Result<Vec<Lookup>> {
    let rows = store.catalog().get(&keys).await?;
    if rows.len() != keys.len() {
        return Err(Error::internal("the catalog returned too few rows"));
    }
    Ok(keys.into_iter().zip(rows).map(|(key, row)| Lookup { key, row }).collect())
}

/// Anchors the catalog if a batch needs that, and turns each success that the anchor may not cover
/// into an unknown outcome. A version that was already absent needs the anchor too, because an
/// earlier attempt may have deleted it and then failed to anchor.
async fn anchor(store: &Store, batches: &mut [Batch<'_>]) {
    let has_success = |batch: &Batch<'_>| batch.outcomes.iter().any(|(_, it)| it.is_ok());
    if !batches.iter().any(|batch| batch.to_anchor.is_some() && has_success(batch)) {
        return;
    }
    let anchored = store.anchor().await;
    let mut jobs = Vec::new();
    for batch in batches {
        jobs.push(confirm(store, batch, anchored.clone()));
    }
    stream::iter(jobs).buffer_unordered(CONCURRENT_KEYS).collect::<()>().await;
}

async fn confirm(store: &Store, batch: &mut Batch<'_>, anchored: Result<()>) {
    let Some(absent) = &batch.to_anchor else { return };
    let confirmed = match anchored {
        Ok(()) => absent.verify(store, batch.path).await,
        failed => failed,
    };
    let Err(error) = confirmed else { return };
    let unknown = Error::OutcomeUnknown(error.into());
    for (_, outcome) in batch.outcomes.iter_mut().filter(|(_, outcome)| outcome.is_ok()) {
        *outcome = Err(unknown.clone());
    }
}

impl Absent {
    fn after(
        entries: &[Entry<'_>],
        outcomes: &[(usize, Outcome)],
        removed: &[&StoredVersion],
    ) -> Self {
        let succeeded = entries.iter().zip(outcomes).filter(|(_, (_, outcome))| outcome.is_ok());
        let ids = succeeded.filter_map(|((_, deletion), _)| deletion.version_id);
        let ids = ids.filter(|id| *id != NULL_VERSION).map(str::to_owned).collect();
        let null = removed.iter().find(|version| !version.value.is_versioned);
        Self { ids, null_stamp: null.map(|null| null.value.stamp) }
    }

    /// Fails if one of the versions exists. The catalog may have been rolled back between their
    /// deletion and the anchor, which then covers a history without that deletion.
    async fn verify(&self, store: &Store, path: ObjectPath<'_>) -> Result<()> {
        #[cfg(debug_assertions)]
        if crate::flaw::Flaw::AnchorWithoutReadBack.is_active() {
            return Ok(());
        }
        let mut row_keys = vec![keys::object(path)];
        row_keys.extend(self.ids.iter().map(|id| keys::versions(path) + id));
        row_keys.extend(self.null_stamp.map(|stamp| keys::version(path, stamp)));
        for row in read_rows(store, row_keys).await? {
            if row.decode::<Object>()?.is_some_and(|version| self.includes(&version.value)) {
                return Err(Error::internal(
                    "the S3 catalog was rolled back during the request: try again",
                ));
            }
        }
        Ok(())
    }

    fn includes(&self, version: &Object) -> bool {
        match version.version_id() {
            Some(id) => self.ids.contains(&id),
            None => self.null_stamp == Some(version.stamp),
        }
    }
}
