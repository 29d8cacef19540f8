//! Finding, editing and deleting object versions: the reads and commits around [`History`]'s transitions.

use std::mem;

use dulse_catalog::Catalog;

use super::{
    history::{History, Preconditions, StoredVersion},
    object_lock::{self, Governance},
};
use crate::{
    error::{Error, Result},
    metadata::{
        bucket::{buckets, lifecycle},
        bucket_scope::BucketId,
        clock::Time,
        codec::{self, Lookup},
        events::{
            kind::Kind,
            outbox::{self, Change},
        },
        keys::{self, ObjectPath},
        rows::{Bucket, NULL_VERSION, Object, ObjectMetadata},
        store::Store,
        transaction::Transaction,
        walk::Walk,
    },
};

/// The maximum number of versions that one commit deletes permanently.
const MAX_REMOVALS: usize = 32;
/// The maximum size of a commit that deletes several versions. It is half of a catalog's limit, so
/// that the commit also fits in a request if JSON has to escape every byte of its keys.
const MAX_REMOVALS_BYTES: usize = 64 << 10;

/// The change for which a key's version history is read, which decides the rows that are needed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Adding a version or a delete marker.
    Put,
    /// Inserting a null version, whatever the bucket's versioning state.
    InsertNull,
    Remove,
}

pub async fn read_history<'a>(
    txn: &mut Transaction<'_>,
    path: ObjectPath<'a>,
    purpose: Purpose,
) -> Result<History<'a>> {
    let rows = look_up_current(txn.catalog, path).await?;
    history_from(txn, path, rows, purpose).await
}

/// The rows of a bucket and of an object key's current version, from one catalog read.
pub type CurrentRows = [Lookup; 2];

pub(crate) async fn look_up_current(
    catalog: &dyn Catalog,
    path: ObjectPath<'_>,
) -> Result<CurrentRows> {
    path.validate()?;
    codec::lookup(catalog, [keys::bucket(path.bucket), keys::object(path)]).await
}

/// Like [`read_history`], but reuses rows that the same request has already read.
pub(crate) async fn history_from<'a>(
    txn: &mut Transaction<'_>,
    path: ObjectPath<'a>,
    rows: CurrentRows,
    purpose: Purpose,
) -> Result<History<'a>> {
    let mut history =
        read_newest(txn, path, rows, if purpose == Purpose::Remove { 2 } else { 1 }).await?;
    if purpose == Purpose::InsertNull
        || (purpose == Purpose::Put && !history.is_versioning_enabled())
    {
        history.null = scan_history(txn, &history, &is_null).await?;
    }
    Ok(history)
}

/// Builds a history from the bucket and the newest `count` versions of a key.
async fn read_newest<'a>(
    txn: &mut Transaction<'_>,
    path: ObjectPath<'a>,
    [bucket, current]: CurrentRows,
    count: usize,
) -> Result<History<'a>> {
    txn.require_unchanged(&bucket);
    txn.require_unchanged(&current);
    let bucket = bucket.decode::<Bucket>()?.ok_or(Error::NoSuchBucket)?.value;
    let current = current.decode()?;
    let noncurrent = match bucket.versioning {
        // Boxed to keep the future of an unversioned read small.
        Some(_) => {
            Box::pin(txn.first(keys::versions(path), count - usize::from(current.is_some())))
                .await?
        }
        None => Vec::new(),
    };
    Ok(History { path, bucket, current, noncurrent, null: None })
}

type Predicate<'a> = dyn Fn(&Object) -> bool + Sync + 'a;

fn is_null(object: &Object) -> bool {
    !object.is_versioned
}

/// Finds the version for which `matches` is true. If the transaction commits, a miss was correct:
/// while the newest row is unchanged, no version is added or moves between the two tables.
async fn scan_history(
    txn: &mut Transaction<'_>,
    history: &History<'_>,
    matches: &Predicate<'_>,
) -> Result<Option<StoredVersion>> {
    let current = history.current.as_ref().filter(|current| matches(&current.value));
    if current.is_some() || history.bucket.versioning.is_none() {
        return Ok(current.cloned());
    }
    scan_noncurrent(txn, history.path, matches).await
}

async fn scan_noncurrent(
    txn: &mut Transaction<'_>,
    path: ObjectPath<'_>,
    matches: &Predicate<'_>,
) -> Result<Option<StoredVersion>> {
    let mut walk = Walk::new(txn.catalog, keys::versions(path));
    while let Some(version) = walk.next().await? {
        if matches(&version.value) {
            txn.require(&version);
            return Ok(Some(version));
        }
    }
    Ok(None)
}

/// Finds the version for which `matches` is true, trying the one with `stamp` first. `None` is
/// reliable even while versions move between tables, and even if the bucket's row is lost.
pub async fn search(
    store: &Store,
    path: ObjectPath<'_>,
    stamp: u64,
    matches: &Predicate<'_>,
) -> Result<Option<StoredVersion>> {
    let mut txn = store.begin();
    loop {
        let keys = [keys::bucket(path.bucket), keys::object(path), keys::version(path, stamp)];
        let [bucket, current, likely] = txn.lookup(keys).await?;
        let mut known = current.decode()?.into_iter().chain(likely.decode()?);
        let found = known.find(|version| matches(&version.value));
        let bucket = bucket.decode::<Bucket>()?;
        if found.is_some() || bucket.is_some_and(|bucket| bucket.value.versioning.is_none()) {
            return Ok(found);
        }
        txn.first::<Object>(keys::versions(path), usize::from(current.row.is_none())).await?;
        let found = scan_noncurrent(&mut txn, path, matches).await?;
        if found.is_some() || txn.commit().await? {
            return Ok(found);
        }
    }
}

/// Returns the version or delete marker with this version id, if it exists.
pub async fn find_version(
    store: &Store,
    path: ObjectPath<'_>,
    id: &str,
) -> Result<Option<StoredVersion>> {
    Ok(lookup_version(store, path, id).await?.1)
}

pub fn check_version_id(id: &str) -> Result<()> {
    // A UUID may be the id that a version had in MinIO, so treat it as well-formed but nonexistent.
    let is_valid = [16, 36].contains(&id.len())
        && id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    if !is_valid && id != NULL_VERSION {
        return Err(Error::InvalidArgument(
            "invalid version id: expected 16 hexadecimal digits or null",
        ));
    }
    Ok(())
}

async fn lookup_version(
    store: &Store,
    path: ObjectPath<'_>,
    id: &str,
) -> Result<(Bucket, Option<StoredVersion>)> {
    path.validate()?;
    check_version_id(id)?;
    let keys = [keys::bucket(path.bucket), keys::object(path), keys::versions(path) + id];
    let [bucket, current, noncurrent] = codec::lookup(store.catalog(), keys).await?;
    let bucket = bucket.decode::<Bucket>()?.ok_or(Error::NoSuchBucket)?.value;
    let mut candidates = current.decode::<Object>()?.into_iter().chain(noncurrent.decode()?);
    match candidates.find(|version| version.value.version() == id) {
        None if id == NULL_VERSION => {
            let found = search(store, path, 0, &is_null).await?;
            // The search has read later catalog states, so check that the bucket, which will
            // authorize the request, is still the same.
            if found.is_some() {
                BucketId::of(&bucket).check(&buckets::find(store, path.bucket).await?)?;
            }
            Ok((bucket, found))
        }
        found => Ok((bucket, found)),
    }
}

/// Returns the version with this id, or else the current version. A delete marker results in an
/// error.
pub async fn find(store: &Store, path: ObjectPath<'_>, id: Option<&str>) -> Result<StoredVersion> {
    Ok(find_with_bucket(store, path, id).await?.version)
}

/// An object version and its bucket, from one catalog read.
pub struct Found {
    pub bucket: Bucket,
    pub version: StoredVersion,
}

pub async fn find_with_bucket(
    store: &Store,
    path: ObjectPath<'_>,
    id: Option<&str>,
) -> Result<Found> {
    let Some(id) = id else {
        let rows = look_up_current(store.catalog(), path).await?;
        let History { bucket, current, noncurrent, .. } =
            read_newest(&mut store.begin(), path, rows, 1).await?;
        let marker = noncurrent.first().filter(|newest| newest.value.is_marker);
        return current.map(|version| Found { bucket, version }).ok_or_else(|| Error::NoSuchKey {
            delete_marker: marker.map(|marker| marker.value.version()),
        });
    };
    let (bucket, version) = Box::pin(lookup_version(store, path, id)).await?;
    match version {
        None => Err(Error::NoSuchVersion),
        Some(version) if version.value.is_marker => Err(Error::DeleteMarker {
            version_id: id.to_owned(),
            stored_ms: version.value.stored_ms(),
        }),
        Some(version) => Ok(Found { bucket, version }),
    }
}

/// Who deletes an object, which determines the kind of its event.
#[derive(Clone, Copy)]
pub enum Deleter {
    Client,
    Lifecycle,
}

impl Deleter {
    fn kind(self, adds_marker: bool) -> Kind {
        match (self, adds_marker) {
            (Self::Client, false) => Kind::Delete,
            (Self::Client, true) => Kind::Marker,
            (Self::Lifecycle, false) => Kind::Expiry,
            (Self::Lifecycle, true) => Kind::ExpiryMarker,
        }
    }
}

/// Adds [`History::delete`] and its event to a transaction.
pub async fn stage_delete(
    store: &Store,
    txn: &mut Transaction<'_>,
    history: &History<'_>,
    deleter: Deleter,
    now: Time,
) -> Result<Option<Object>> {
    let marker = history.delete(&mut txn.writes, now)?;
    if let Some(version) = marker.as_ref().or(history.current.as_ref().map(|row| &row.value)) {
        let change = Change::new(deleter.kind(marker.is_some()), history, version);
        outbox::stage(store, txn, change).await?;
    }
    Ok(marker)
}

/// Deletes the current version, and returns the delete marker if one was added.
pub async fn delete(
    store: &Store,
    path: ObjectPath<'_>,
    preconditions: &Preconditions,
) -> Result<Option<Object>> {
    let mut txn = store.begin();
    let mut turn = None;
    loop {
        let history = read_history(&mut txn, path, Purpose::Put).await?;
        preconditions.check(history.current.as_ref(), &store.keyring)?;
        let marker =
            stage_delete(store, &mut txn, &history, Deleter::Client, store.now().await?).await?;
        if txn.writes.is_empty() || txn.commit().await? {
            return Ok(marker);
        }
        store.turns.wait(path, &mut turn).await;
    }
}

/// Whether a permanent deletion in this bucket must be anchored. With lifecycle rules, it can
/// protect an older version, by making it current or one of those that a rule keeps.
pub(super) fn removal_needs_anchor(bucket: &Bucket) -> bool {
    bucket.versioning.is_some() && bucket.settings.contains_key(lifecycle::SETTING)
}

/// Deletes a version permanently, and returns it if it existed.
pub async fn delete_version(
    store: &Store,
    path: ObjectPath<'_>,
    id: &str,
    preconditions: &Preconditions,
    governance: Governance,
) -> Result<Option<Object>> {
    let mut txn = store.begin();
    let mut turn = None;
    let mut has_anchored = false;
    loop {
        let (bucket, version) = lookup_version(store, path, id).await?;
        let needs_anchor = removal_needs_anchor(&bucket);
        let Some(version) = version else {
            if needs_anchor && !mem::replace(&mut has_anchored, true) {
                // An earlier attempt may have deleted the version without anchoring. Look again
                // afterwards, because a rollback may precede the anchor.
                store.anchor().await?;
                continue;
            }
            return Ok(None);
        };
        if needs_anchor {
            txn = txn.anchored();
        }
        preconditions.check(Some(&version), &store.keyring)?;
        let now = store.now().await?;
        stage_removal(store, &mut txn, &version, governance, Deleter::Client, now).await?;
        if txn.commit().await? {
            return Ok(Some(version.value));
        }
        store.turns.wait(path, &mut turn).await;
    }
}

/// Adds the permanent deletion of a version to a transaction, unless object lock forbids it.
pub async fn stage_removal(
    store: &Store,
    txn: &mut Transaction<'_>,
    version: &StoredVersion,
    governance: Governance,
    deleter: Deleter,
    now: Time,
) -> Result<()> {
    object_lock::check_deletable(&version.value.metadata, governance, now)?;
    stage_removals(store, txn, &[version], deleter, now).await.map(drop)
}

/// Whether a transaction could take the permanent deletions that it was given.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum Staged {
    All,
    /// The versions do not fit in one commit, or their events do not fit in a queue. Discard the
    /// transaction, and try again with fewer. A single version never has this result.
    TooMany,
}

/// Returns how many versions of this key to try to delete in one commit. A commit repeats the key
/// several times for each version, so a long key gets fewer.
pub fn removals_per_commit(path: ObjectPath<'_>) -> usize {
    (MAX_REMOVALS_BYTES / (8 * keys::versions(path).len())).clamp(1, MAX_REMOVALS)
}

/// Adds the permanent deletion of distinct versions of one key to a transaction. The caller must
/// have checked that object lock allows it.
pub async fn stage_removals(
    store: &Store,
    txn: &mut Transaction<'_>,
    versions: &[&StoredVersion],
    deleter: Deleter,
    now: Time,
) -> Result<Staged> {
    let Some(first) = versions.first() else { return Ok(Staged::All) };
    let path = ObjectPath::of_row(&first.key);
    versions.iter().for_each(|version| txn.require(version));
    let [bucket, current] = look_up_current(txn.catalog, path).await?;
    let keeps_current = current.row.is_some() && versions.iter().all(|it| it.key != current.key);
    // Unless the current version stays, read far enough to reach one that does.
    let count = if keeps_current { 1 } else { versions.len() + 1 };
    let mut history = read_newest(txn, path, [bucket, current], count).await?;
    if history.remove(&mut txn.writes, versions, now)? {
        // Do not notify listeners, because `mc mirror --watch --remove` would delete its copy of an
        // object that still exists.
        history.bucket.listeners.clear();
    }
    let is_divisible = versions.len() > 1;
    match outbox::stage_removals(store, txn, deleter.kind(false), &history, versions).await {
        Err(Error::QueueFull) if is_divisible => Ok(Staged::TooMany),
        Ok(()) if is_divisible && txn.bytes() > MAX_REMOVALS_BYTES => Ok(Staged::TooMany),
        staged => staged.map(|()| Staged::All),
    }
}

/// Changes the metadata of a version, and returns the changed version.
pub async fn edit<E: From<Error>>(
    store: &Store,
    path: ObjectPath<'_>,
    id: Option<&str>,
    kind: Kind,
    change: impl Fn(&mut ObjectMetadata) -> Result<(), E>,
) -> Result<Object, E> {
    let change = move |object: &mut Object| {
        let imported = object.origin.is_some().then(|| object.metadata.clone());
        change(&mut object.metadata)?;
        // The version now counts as written here, so no import undoes the edit. Imports leave ACLs alone.
        if kind != Kind::Acl && imported.is_some_and(|before| before != object.metadata) {
            object.origin = None;
        }
        Ok(())
    };
    edit_row(store, path, id, kind, change).await
}

/// Like [`edit`], but `change` gets the whole version and not only its metadata.
pub async fn edit_row<E: From<Error>>(
    store: &Store,
    path: ObjectPath<'_>,
    id: Option<&str>,
    kind: Kind,
    change: impl Fn(&mut Object) -> Result<(), E>,
) -> Result<Object, E> {
    let mut txn = store.begin().anchored();
    let mut turn = None;
    loop {
        let version = find(store, path, id).await?;
        let mut object = version.value.clone();
        change(&mut object)?;
        txn.require(&version);
        if object != version.value {
            txn.writes.put(version.key, &object)?;
            let bucket = txn.get::<Bucket>(keys::bucket(path.bucket)).await?;
            let bucket = &bucket.ok_or(Error::NoSuchBucket)?.value;
            outbox::stage(store, &mut txn, Change { kind, path, bucket, version: &object }).await?;
        }
        if txn.commit().await? {
            return Ok(object);
        }
        store.turns.wait(path, &mut turn).await;
    }
}
